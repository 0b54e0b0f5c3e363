//! `andiron dead-letters`: adds the options of the connection to the subcommands of `andiron_tools`.

use std::process::ExitCode;

use andiron_tools::commands::dead_letters::Command;
use clap::Args;

use crate::status::Server;

/// Show the records that streaming queries could not decode, or send them back
#[derive(Debug, Args)]
pub(crate) struct DeadLetters {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    server: Server,
}

impl DeadLetters {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        self.command.run(&|| self.server.admin())
    }
}
