//! The `andiron` binary: every subcommand has a file of its own; this one only picks it.

mod advice;
#[cfg(feature = "spark")]
mod check;
mod cluster;
mod data_folder;
mod dead_letters;
mod from_env;
mod health;
mod init;
#[cfg(feature = "spark")]
mod jobs;
mod logging;
#[cfg(feature = "spark")]
mod mirror;
#[cfg(feature = "spark")]
mod other_cluster;
#[cfg(feature = "spark")]
mod queries;
mod run;
mod serve;
mod spark_submit;
#[cfg(feature = "spark")]
mod sql;
mod status;
#[cfg(feature = "spark")]
mod submit;
mod takeover;

use andiron_tools::commands::{completions, links, overview, schema};
use andiron_tools::scripts;
use clap::{Parser, Subcommand};

use serve::scripts::ThisServer;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Kafka's log and Spark's streams in one program
#[derive(Debug, Parser)]
#[command(name = "andiron", version, arg_required_else_help = true, after_help = overview::overview())]
struct Andiron {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Init(init::Init),
    Run(Box<run::Run>),
    Serve(serve::Serve),
    #[cfg(feature = "spark")]
    Submit(Box<submit::Submit>),
    #[cfg(feature = "spark")]
    Jobs(jobs::Jobs),
    #[cfg(feature = "spark")]
    Sql(sql::Sql),
    Status(status::Status),
    Cluster(cluster::Cluster),
    Health(health::Health),
    #[cfg(feature = "spark")]
    Check(check::Check),
    #[cfg(feature = "spark")]
    Queries(queries::Queries),
    #[cfg(feature = "spark")]
    Mirror(Box<mirror::Mirror>),
    DeadLetters(dead_letters::DeadLetters),
    Schema(schema::SchemaTool),
    Tools(links::Links),
    Completions(completions::Completions),
    /// Any of Kafka's shell tools by its name: kafka-topics, kafka-configs, kafka-consumer-groups, ...
    #[command(external_subcommand)]
    Tool(Vec<String>),
}

fn main() -> std::process::ExitCode {
    let words: Vec<String> = match std::env::args_os().map(std::ffi::OsString::into_string).collect() {
        Ok(words) => words,
        Err(word) => {
            eprintln!("error: the argument {} is not UTF-8", word.display());
            return std::process::ExitCode::from(2);
        }
    };
    // A tool's name is the program's own or the first word; what follows is the tool's alone.
    let named = words.split_first().and_then(|(program, rest)| tool(program, rest));
    if let Some(code) = named {
        return code;
    }
    #[cfg(feature = "spark")]
    if matches!(words.as_slice(), [_, command] if command == andiron_server::ENGINE_COMMAND) {
        return engine();
    }
    if let [_, help, name] = words.as_slice()
        && help == "help"
        && overview::help(name)
    {
        return std::process::ExitCode::SUCCESS;
    }
    let command = parse_or_exit();
    let format = if let Command::Serve(serve) = &command { serve.log_format } else { logging::Format::Text };
    let log = logging::begin(format);
    let done = match command {
        Command::Init(init) => init.run(),
        Command::Run(run) => {
            if !run.verbose {
                log.only_warnings();
            }
            run.run()
        }
        Command::Serve(serve) => serve.with_image_defaults().run(log, || {}).map(|()| std::process::ExitCode::SUCCESS),
        #[cfg(feature = "spark")]
        Command::Sql(sql) => sql.run(),
        #[cfg(feature = "spark")]
        Command::Submit(submit) => submit.run(),
        #[cfg(feature = "spark")]
        Command::Jobs(jobs) => jobs.run(),
        Command::Status(status) => status.run(),
        Command::Cluster(cluster) => cluster.run(),
        Command::Health(health) => health.run(),
        #[cfg(feature = "spark")]
        Command::Check(check) => check.run(),
        #[cfg(feature = "spark")]
        Command::Queries(queries) => queries.run(),
        #[cfg(feature = "spark")]
        Command::Mirror(mirror) => mirror.run(),
        Command::DeadLetters(letters) => letters.run(),
        Command::Schema(schema) => Ok(schema.run()),
        Command::Tools(links) => links.run(),
        Command::Completions(completions) => completions.run(),
        Command::Tool(words) => Err(unknown(words.first().map_or("", String::as_str))),
    };
    match done {
        Ok(code) => code,
        Err(error) => {
            if format == logging::Format::Json && tracing::enabled!(tracing::Level::ERROR) {
                tracing::error!(error = sentence(&error), "failed to start");
            } else {
                eprintln!("andiron: {}", sentence(&error));
            }
            std::process::ExitCode::FAILURE
        }
    }
}

/// `--version` names the commit on standard error, because scripts take the last word of standard output for the version.
fn parse_or_exit() -> Command {
    let message = match Andiron::try_parse() {
        Ok(parsed) => return parsed.command,
        Err(message) => message,
    };
    let _ = message.print();
    if message.kind() == clap::error::ErrorKind::DisplayVersion
        && let Some(commit) = option_env!("ANDIRON_COMMIT").filter(|commit| !commit.is_empty())
    {
        andiron_tools::print::print_error(format_args!("commit {commit}"));
    }
    std::process::exit(message.exit_code())
}

/// The child process in which `serve` and `run` run queries.
#[cfg(feature = "spark")]
fn engine() -> std::process::ExitCode {
    match andiron_server::run_engine(logging::begin_in_engine, run::BRIDGE) {
        Ok(()) => std::process::ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("andiron: cannot run the engine process, which only `serve` and `run` start: {error}");
            std::process::ExitCode::FAILURE
        }
    }
}

/// Kafka's tools log as log4j does; of our own layers only what is asked for is shown.
fn tool(program: &str, rest: &[String]) -> Option<std::process::ExitCode> {
    if scripts::is_client(program, rest) {
        match std::env::var("ANDIRON_LOG") {
            Ok(filter) => {
                let filter = logging::parse_filter(&filter);
                tracing_subscriber::fmt()
                    .with_env_filter(filter)
                    .with_writer(std::io::stderr)
                    .with_ansi(logging::colours())
                    .init();
            }
            Err(_) => andiron_tools::log_network(),
        }
    }
    let first = || rest.split_first().and_then(|(name, args)| scripts::run(name, args, &ThisServer));
    scripts::run(program, rest, &ThisServer).or_else(first)
}

fn unknown(name: &str) -> anyhow::Error {
    if name.starts_with("zookeeper-") {
        return anyhow::anyhow!(
            "no command {name}: neither Kafka 4 nor Andiron needs ZooKeeper; `andiron serve` is all"
        );
    }
    if name.ends_with(".py") {
        return anyhow::anyhow!("no command {name}; did you mean `andiron run {name}`?");
    }
    let own = <Andiron as clap::CommandFactory>::command();
    let own: Vec<&str> = own.get_subcommands().map(|command| command.get_name()).collect();
    match scripts::closest(name, &own) {
        Some(near) => anyhow::anyhow!("no command {name}; did you mean {near}?"),
        None => anyhow::anyhow!("no command {name}; see andiron --help"),
    }
}

/// The error and what is behind it, each cause once: many an error repeats its cause in its own words.
fn sentence(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if text.is_empty() {
            text = cause;
        } else if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}
