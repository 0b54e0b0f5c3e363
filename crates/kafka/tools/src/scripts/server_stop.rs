//! `kafka-server-stop`: stops the servers that this user started with `kafka-server-start`. Like Kafka's script, it
//! searches the running processes.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, geteuid, kill_process};

use crate::args::options::{ParsedArgs, ToolSpec, value};
use crate::failure;
use crate::input::properties;
use crate::print::{print_error, print_line};

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-server-stop",
    about: "Stops the brokers of this user that were started by kafka-server-start.",
    json: false,
    flags: &[
        value("node-id", "id", "Stop only the broker with this node.id."),
        value("process-role", "roles", "Stop only brokers whose process.roles are these."),
    ],
};

pub(super) fn run(args: &[String]) -> u8 {
    let stopped = SPEC.parse(args).map_err(failure::ToolExit::from).and_then(|opts| {
        if !args.is_empty() {
            SPEC.handle_help_and_version(&opts)?;
        }
        stop(&opts)
    });
    SPEC.end(stopped, |exception| SPEC.usage(exception.text()))
}

fn stop(opts: &ParsedArgs) -> Result<(), failure::ToolExit> {
    let (node, roles) = (opts.one("node-id")?, opts.one("process-role")?);
    if node.is_some() && roles.is_some() {
        print_line("When both node-id and process-role are provided, the value for node-id will take precedence");
    }
    let all = servers();
    if all.is_empty() {
        print_line("No kafka server to stop");
        return Err(failure::ToolExit::Exit(1));
    }

    let wanted = |server: &&Server| match (node, roles) {
        (Some(id), _) => server.setting("node.id").as_deref() == Some(id),
        (None, Some(roles)) => server.setting("process.roles").as_deref() == Some(roles),
        (None, None) => true,
    };
    let wanted: Vec<&Server> = all.iter().filter(wanted).collect();
    if wanted.is_empty() {
        print_error("None of the running brokers is meant");
    }

    let mut code = 0;
    for server in wanted {
        if let Err(error) = kill_process(server.process, Signal::TERM) {
            print_error(format_args!("cannot stop process {}: {error}", server.process.as_raw_nonzero()));
            code = 1;
        }
    }
    if code == 0 { Ok(()) } else { Err(failure::ToolExit::Exit(code)) }
}

/// A process that runs `kafka-server-start`.
struct Server {
    process: Pid,
    /// The arguments after the script's name.
    args: Vec<String>,
    /// The working directory.
    folder: PathBuf,
}

impl Server {
    /// Looks a setting up in the overrides, then in the properties file.
    fn setting(&self, key: &str) -> Option<String> {
        let opts = super::server_start::SPEC.parse(&self.args).ok()?;
        let mut overrides = opts.all("override").iter().filter_map(|pair| pair.split_once('='));
        if let Some((_, value)) = overrides.rfind(|(known, _)| known.trim() == key) {
            return Some(value.trim().to_owned());
        }
        let file = std::fs::read(self.folder.join(opts.rest().first()?)).ok()?;
        properties::parse(&file).ok()?.into_iter().find(|(known, _)| known == key).map(|(_, value)| value)
    }
}

/// Finds this user's servers. The executable must have this program's name, which excludes, for example, an editor that
/// has the script open.
fn servers() -> Vec<Server> {
    let Ok(processes) = std::fs::read_dir("/proc") else { return Vec::new() };
    let this_program = std::env::current_exe().ok();
    let server = |process: PathBuf| {
        let number = process.file_name()?.to_str()?.parse().ok()?;
        let is_this_users = std::fs::metadata(&process).ok()?.uid() == geteuid().as_raw();
        if !is_this_users
            || program(&std::fs::read_link(process.join("exe")).ok()?) != program(this_program.as_deref()?)
        {
            return None;
        }
        let line = std::fs::read(process.join("cmdline")).ok()?;
        let line = String::from_utf8_lossy(&line);
        let mut args: Vec<String> = line.split_terminator('\0').map(str::to_owned).collect();
        let is_start =
            |word: &String| super::find(word).is_some_and(|tool| tool.name == super::server_start::SPEC.tool);
        let name = args.iter().take(2).position(is_start)?;
        let args = args.split_off(name + 1);
        // A process with `-daemon` only starts the server.
        let is_starter = args.iter().any(|word| word.trim_start_matches('-') == "daemon");
        let folder = std::fs::read_link(process.join("cwd")).ok()?;
        (!is_starter).then_some(Server { process: Pid::from_raw(number)?, args, folder })
    };
    processes.flatten().filter_map(|entry| server(entry.path())).collect()
}

/// The file name of an executable, even if the file was replaced after the process started.
fn program(file: &Path) -> Option<String> {
    let name = file.file_name()?.to_str()?;
    Some(name.strip_suffix(" (deleted)").unwrap_or(name).to_owned())
}
