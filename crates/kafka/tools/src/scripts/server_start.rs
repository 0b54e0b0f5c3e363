//! `kafka-server-start`: `andiron serve` with the name and arguments of Kafka's script.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::Server;
use crate::args::options::{ParsedArgs, ToolSpec, flag, value};
use crate::print::{print_error, print_line, write};

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-server-start",
    about: "Starts a broker: kafka-server-start [-daemon] server.properties [--override property=value]*",
    json: false,
    flags: &[
        flag("daemon", "Run in the background; what the broker prints goes to logs/kafkaServer.out (or $LOG_DIR)."),
        value("override", "property=value", "Set a property over the file; may be repeated."),
        value("log-format", "text|json", "Format of the log (default: text)."),
    ],
};

/// Tells a background server that its parent waits on the pipe that is its standard input.
const STARTED_BY: &str = "ANDIRON_STARTED_BY_DAEMON_OPTION";
/// How much of the output is shown when the server fails to start.
const TAIL_BYTES: usize = 4_096;

pub(super) fn run(args: &[String], server: &dyn Server) -> u8 {
    if args.is_empty() {
        let program = std::env::args().next().unwrap_or_default();
        let script = if super::find(&program).is_some() { program } else { format!("{program} {}", SPEC.tool) };
        print_line(format_args!("USAGE: {script} [-daemon] server.properties [--override property=value]*"));
        return 1;
    }

    let opts = match SPEC.parse(args) {
        Ok(opts) => opts,
        Err(exception) => return SPEC.end(Err(exception.into()), |exception| SPEC.usage(exception.text())),
    };
    if let Err(exit) = SPEC.handle_help_and_version(&opts) {
        return SPEC.end(Err(exit), crate::failure::JavaException::report);
    }

    let [file] = opts.rest() else {
        let superfluous = opts.rest().get(1..).unwrap_or_default().join(",");
        return SPEC.usage(&match superfluous.as_str() {
            "" => "The server.properties is missing".to_owned(),
            extra => format!("Found non argument parameters: {extra}"),
        });
    };
    let served = if opts.has("daemon") {
        start_in_background(file, &opts)
    } else {
        let log_format = opts.all("log-format").last().map(String::as_str);
        server.serve(file, opts.all("override"), log_format, report_ready).map(|()| 0)
    };
    match served {
        Ok(code) => code,
        Err(error) => {
            print_error(format_args!("andiron: {error:#}"));
            1
        }
    }
}

/// Tells the process that started this server with `-daemon` that the listeners are open.
fn report_ready() {
    if std::env::var_os(STARTED_BY).is_some() {
        let sent = std::io::stdin().as_fd().try_clone_to_owned().and_then(|pipe| File::from(pipe).write_all(b"."));
        if let Err(error) = sent {
            tracing::debug!(%error, "the process that started this server is gone");
        }
    }
}

/// Starts this program as a child, and waits until its listeners are open or it has exited.
fn start_in_background(file: &str, opts: &ParsedArgs) -> anyhow::Result<u8> {
    use anyhow::Context as _;
    let folder = log_folder();
    std::fs::create_dir_all(&folder).with_context(|| format!("cannot make {}", folder.display()))?;
    let output = folder.join("kafkaServer.out");
    let output_file = File::create(&output).with_context(|| format!("cannot write {}", output.display()))?;
    let (mut from_server, to_parent) = std::io::pipe()?;

    let mut command = Command::new(std::env::current_exe()?);
    command.args([SPEC.tool, file]);
    for pair in opts.all("override") {
        command.args(["--override", pair]);
    }
    for format in opts.all("log-format") {
        command.args(["--log-format", format]);
    }

    // In its own process group, the server does not get this terminal's Ctrl-C.
    command.process_group(0).env(STARTED_BY, std::process::id().to_string());
    let mut server = command.stdin(to_parent).stderr(output_file.try_clone()?).stdout(output_file).spawn()?;
    // Close this process's copy of the pipe's write end, which the command holds.
    drop(command);
    if from_server.read(&mut [0])? == 1 {
        print_error(format_args!(
            "The broker runs in the background (process {}) and prints to {}",
            server.id(),
            output.display()
        ));
        return Ok(0);
    }

    let status = server.wait()?;
    print_error(format_args!("The broker did not start ({status}); {} ends with:", output.display()));
    let text = std::fs::read(&output)?;
    write(String::from_utf8_lossy(&text[text.len().saturating_sub(TAIL_BYTES)..]));
    Ok(1)
}

/// `$LOG_DIR`, or else `logs` beside the script's folder, as in Kafka. If the program was not called by the script's
/// path, `logs` in the current folder.
fn log_folder() -> PathBuf {
    if let Some(folder) = std::env::var_os("LOG_DIR").filter(|folder| !folder.is_empty()) {
        return folder.into();
    }
    let program = std::env::args().next().unwrap_or_default();
    match Path::new(&program).parent() {
        Some(scripts) if super::find(&program).is_some() && program.contains('/') => scripts.join("../logs"),
        _ => "logs".into(),
    }
}
