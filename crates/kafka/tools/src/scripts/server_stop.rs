//! `kafka-server-stop`: ends the servers that this user started by `kafka-server-start`. As Kafka's script it finds them among
//! the running processes.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, geteuid, kill_process};

use crate::args::options::{ParsedArgs, ToolSpec, value};
use crate::failure;
use crate::input::properties;
use crate::print::{complain, say};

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
    let stopped = SPEC.parse(args).map_err(failure::ToolExit::from).and_then(|given| {
        if !args.is_empty() {
            SPEC.begin(&given)?;
        }
        stop(&given)
    });
    SPEC.end(stopped, |thrown| SPEC.usage(thrown.text()))
}

fn stop(given: &ParsedArgs) -> Result<(), failure::ToolExit> {
    let (node, roles) = (given.one("node-id")?, given.one("process-role")?);
    if node.is_some() && roles.is_some() {
        say("When both node-id and process-role are provided, the value for node-id will take precedence");
    }
    let all = servers();
    if all.is_empty() {
        say("No kafka server to stop");
        return Err(failure::ToolExit::Exit(1));
    }
    let wanted = |server: &&Server| match (node, roles) {
        (Some(id), _) => server.setting("node.id").as_deref() == Some(id),
        (None, Some(roles)) => server.setting("process.roles").as_deref() == Some(roles),
        (None, None) => true,
    };
    let wanted: Vec<&Server> = all.iter().filter(wanted).collect();
    if wanted.is_empty() {
        complain("None of the running brokers is meant");
    }
    let mut code = 0;
    for server in wanted {
        if let Err(error) = kill_process(server.process, Signal::TERM) {
            complain(format_args!("cannot stop process {}: {error}", server.process.as_raw_nonzero()));
            code = 1;
        }
    }
    if code == 0 { Ok(()) } else { Err(failure::ToolExit::Exit(code)) }
}

/// A process that runs `kafka-server-start`.
struct Server {
    process: Pid,
    /// Its words behind the name of the script.
    words: Vec<String>,
    /// The folder in which it was started.
    folder: PathBuf,
}

impl Server {
    /// A setting of its command line or its file.
    fn setting(&self, key: &str) -> Option<String> {
        let given = super::server_start::SPEC.parse(&self.words).ok()?;
        let mut over = given.all("override").iter().filter_map(|pair| pair.split_once('='));
        if let Some((_, value)) = over.rfind(|(known, _)| known.trim() == key) {
            return Some(value.trim().to_owned());
        }
        let file = std::fs::read(self.folder.join(given.rest().first()?)).ok()?;
        properties::parse(&file).ok()?.into_iter().find(|(known, _)| known == key).map(|(_, value)| value)
    }
}

/// The servers of this user. The program's own file must have the name of this one: an editor of the script is no server.
fn servers() -> Vec<Server> {
    let Ok(processes) = std::fs::read_dir("/proc") else { return Vec::new() };
    let own = std::env::current_exe().ok();
    let server = |process: PathBuf| {
        let number = process.file_name()?.to_str()?.parse().ok()?;
        let is_own = std::fs::metadata(&process).ok()?.uid() == geteuid().as_raw();
        if !is_own || program(&std::fs::read_link(process.join("exe")).ok()?) != program(own.as_deref()?) {
            return None;
        }
        let line = std::fs::read(process.join("cmdline")).ok()?;
        let line = String::from_utf8_lossy(&line);
        let mut words: Vec<String> = line.split_terminator('\0').map(str::to_owned).collect();
        let is_start =
            |word: &String| super::find(word).is_some_and(|tool| tool.name == super::server_start::SPEC.tool);
        let name = words.iter().take(2).position(is_start)?;
        let words = words.split_off(name + 1);
        // With this option it is the one that starts the server.
        let is_starter = words.iter().any(|word| word.trim_start_matches('-') == "daemon");
        let folder = std::fs::read_link(process.join("cwd")).ok()?;
        (!is_starter).then_some(Server { process: Pid::from_raw(number)?, words, folder })
    };
    processes.flatten().filter_map(|entry| server(entry.path())).collect()
}

/// The name of a program's file, also of one that was replaced since the process began.
fn program(file: &Path) -> Option<String> {
    let name = file.file_name()?.to_str()?;
    Some(name.strip_suffix(" (deleted)").unwrap_or(name).to_owned())
}
