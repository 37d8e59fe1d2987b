//! `oncegate keys`: counts, lists, shows, resolves, erases and forgets records through the admin API.
//!
//! It never prompts, so scripts can run it. It prints each change to standard output.

mod arguments;
mod erase;
mod export;
mod get;
mod list;
mod many;
mod progress;
mod reconcile;
mod resolve;
mod tail;
mod unknown;

use clap::{Args, Subcommand};

use super::admin_client::AdminClient;
use super::failure::Failure;

pub(super) const EXAMPLES: &str = "\
Examples:
  oncegate keys unknown --config policies/
      Counts the unknown outcomes by operation and reason. The address and token of the admin API
      come from the policy files and ONCEGATE_ADMIN__TOKEN, or from --admin and --token-file.
  oncegate keys list --config policies/ --operation create-payment --since 2h --all
      Lists the records with an unknown outcome, the oldest first.
  oncegate keys reconcile --config policies/ executed.csv
      Shows which records the upstream's list of executed keys would resolve. Add --apply --by ana
      to resolve them.
  oncegate keys get --config policies/ --operation create-payment --scope k1 --key 8e03978e-40d5
      Shows the identity and record of a key that a customer reports. `--key -` reads the key from
      standard input. For a key that a plugin derives, `oncegate explain` prints the identity.
  oncegate keys resolve --config policies/ IDENTITY never-happened --by ana --note 'not in the ledger'
      States that the request never ran. The key is freed, and the next retry runs.
  oncegate keys resolve --config policies/ IDENTITY completed --status 201 \\
      --header 'Content-Type: application/json' --body @answer.json --by ana
      States that the request ran, and stores its response. Without --status, no response is stored.
  oncegate keys erase --config policies/ --scope k1
      Counts the stored responses of one caller. Add --apply --by ana to erase them.
  oncegate keys tail --config policies/
      Prints one line with the outcome of each request, until you press Ctrl-C.

Exit codes:
  0  The command succeeded.
  1  The gateway could not be reached, or the store failed.
  2  The input is invalid.
  3  The record does not exist, or has changed in the meantime.";

#[derive(Args)]
pub(super) struct Keys {
    #[command(subcommand)]
    command: KeysCommand,
}

#[derive(Subcommand)]
enum KeysCommand {
    /// Count the unknown outcomes by operation and reason, and show which expires first.
    Unknown(AdminClient),
    /// List records, by default those with an unknown outcome.
    List(list::List),
    /// Show one record, without bodies: by its identity, or by the key that the client sent.
    Get(get::Get),
    /// Resolve an unknown outcome: state whether the request ran.
    Resolve(resolve::Resolve),
    /// Resolve unknown outcomes with a file of the keys that the upstream has executed.
    #[command(after_help = reconcile::EXAMPLES)]
    Reconcile(reconcile::Reconcile),
    /// Erase the stored responses of one caller. Their operations stay done, and do not run again.
    #[command(after_help = erase::EXAMPLES)]
    Erase(erase::Erase),
    /// Remove a record, whatever its state: the next request with its key runs.
    Forget(resolve::Forget),
    /// Print the outcome of each request as it finishes.
    Tail(tail::Tail),
}

pub(super) async fn run(keys: Keys) -> Result<(), Failure> {
    match keys.command {
        KeysCommand::Unknown(admin) => unknown::run(admin).await,
        KeysCommand::List(list) => list.run().await,
        KeysCommand::Get(get) => get.run().await,
        KeysCommand::Resolve(resolve) => resolve.run().await,
        KeysCommand::Reconcile(reconcile) => reconcile.run().await,
        KeysCommand::Erase(erase) => erase.run().await,
        KeysCommand::Forget(forget) => forget.run().await,
        KeysCommand::Tail(tail) => tail.run().await,
    }
}
