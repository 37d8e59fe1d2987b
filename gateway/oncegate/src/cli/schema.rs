//! `oncegate schema`: the JSON Schema of policy files, for editors.

use std::io::Write;

use oncegate_config::terminal::output;

use super::failure::Failure;

pub(super) const EXAMPLES: &str = "\
Examples:
  oncegate schema > schema.json
      The first line of a policy then names the file:
      #:schema ./schema.json                           in TOML (Taplo, Even Better TOML)
      # yaml-language-server: $schema=./schema.json    in YAML";

pub(super) fn run() -> Result<(), Failure> {
    output().write_all(oncegate_policy::document::schema().as_bytes())?;
    Ok(())
}
