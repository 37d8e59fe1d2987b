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
      How many outcomes are unknown, by operation and reason. Address and token of the admin API
      come from the policy files and ONCEGATE_ADMIN__TOKEN, or from --admin and --token-file.
  oncegate keys list --config policies/ --operation create-payment --since 2h --all
      Their records, the oldest first.
  oncegate keys reconcile --config policies/ executed.csv
      What the upstream's list of executed keys would resolve. --apply --by ana does it.
  oncegate keys get --config policies/ --operation create-payment --scope k1 --key 8e03978e-40d5
      The identity and the record of a key that a customer reports. `--key -` reads it from
      standard input. For a key that a plugin derives, `oncegate explain` prints the identity.
  oncegate keys resolve --config policies/ IDENTITY never-happened --by ana --note 'not in the ledger'
      The request never ran: the key is free, and the next retry runs.
  oncegate keys resolve --config policies/ IDENTITY completed --status 201 \\
      --header 'Content-Type: application/json' --body @answer.json --by ana
      The request ran, and this is its response. Without --status, the response stays unknown.
  oncegate keys erase --config policies/ --scope k1
      How many stored responses one caller has. --apply --by ana erases them.
  oncegate keys tail --config policies/
      How requests end, one line each, until Ctrl-C.

Exit codes: 0 done; 1 not reached, or the store failed; 2 invalid; 3 no such record, or it has
changed in the meantime.";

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
