//! `kafka-metadata-quorum` (`org.apache.kafka.tools.MetadataQuorumCommand`).

use andiron_client::admin::{NodeListener, Quorum, QuorumReplica, Refusal};
use andiron_client::{Admin, AdminError};
use andiron_protocol::KafkaUuid as _;
use andiron_protocol::Uuid;
use andiron_protocol::error::{ErrorCode, exceptions};
use serde_json::{Value, json};

use crate::args::arguments::{Arguments, Command, Kind, Parser, arg, switch};
use crate::clients::session::{admin, block_on, bootstrap_of, load_properties};
use crate::failure::{JavaException, TERSE, ToolExit};
use crate::print::{Rows, print_error, print_json, print_line, tab_table};

type Properties = Vec<(String, String)>;

pub(super) const PARSER: Parser = Parser {
    tool: "kafka-metadata-quorum",
    prog: "kafka-metadata-quorum",
    about: "Describe the metadata quorum: voters, leader and replication lag.",
    args: &[
        arg(&["--bootstrap-server"], "Brokers to connect to.").group("where"),
        arg(&["--bootstrap-controller"], "Controllers to connect to.").group("where"),
        arg(&["--command-config"], "Properties for the admin client; with add-controller those of the controller too."),
    ],
    required_groups: &["where"],
    commands: &[
        Command {
            name: "describe",
            about: "Show the quorum.",
            args: &[
                switch(&["--status"], "Show a summary."),
                switch(&["--replication"], "Show the state of each replica."),
                switch(&["--human-readable"], "Print timestamps as elapsed time."),
            ],
        },
        Command {
            name: "add-controller",
            about: "Make a controller a voter.",
            args: &[switch(&["--dry-run"], "Print the change without applying it.")],
        },
        Command {
            name: "remove-controller",
            about: "Make a voter an observer.",
            args: &[
                arg(&["--controller-id", "-i"], "The controller's id.").kind(Kind::Int).required(),
                arg(&["--controller-directory-id", "-d"], "The id of its metadata directory.").required(),
                switch(&["--dry-run"], "Print the change without applying it."),
                switch(&["--unregister"], "Unregister the controller afterwards."),
            ],
        },
    ],
    json: true,
};

pub(super) fn run(args: &[String]) -> u8 {
    let arguments = match PARSER.parse_or_exit(args, 0) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };
    match act(&arguments) {
        Ok(()) => 0,
        Err(ToolExit::Exit(code)) => code,
        Err(ToolExit::Exception(exception)) if exception.class == TERSE => {
            print_error(exception.text());
            1
        }
        Err(ToolExit::Exception(exception)) => exception.report(),
        Err(ToolExit::Usage(message)) => {
            PARSER.print_error(&message);
            1
        }
    }
}

fn act(arguments: &Arguments) -> Result<(), ToolExit> {
    let properties = match arguments.text("--command-config") {
        None => Vec::new(),
        Some(file) if !std::path::Path::new(file).exists() => {
            return Err(JavaException::terse(format!("Properties file {file} does not exist.")).into());
        }
        Some(file) => load_properties(file)?,
    };
    let (server, controller) = (arguments.text("--bootstrap-server"), arguments.text("--bootstrap-controller"));
    let admin = admin(bootstrap_of(properties.clone(), server, controller).map_err(ToolExit::Usage)?)?;

    match arguments.command {
        Some("add-controller") => {
            if arguments.text("--command-config").is_none() {
                return Err(JavaException::terse(
                    "You must supply the configuration file of the controller you are adding when using add-controller.",
                )
                .into());
            }
            block_on(add(arguments, &admin, &properties))?
        }
        Some("remove-controller") => block_on(remove(arguments, &admin))?,
        _ => {
            let (status, replication) = (arguments.has("--status"), arguments.has("--replication"));
            if status && replication {
                return Err(JavaException::terse(
                    "Only one of --status or --replication should be specified with describe sub-command",
                )
                .into());
            }
            if replication {
                return block_on(replicas(arguments, &admin))?;
            }
            if !status {
                return Err(JavaException::terse(
                    "One of --status or --replication must be specified with describe sub-command",
                )
                .into());
            }
            if arguments.has("--human-readable") {
                return Err(JavaException::terse(
                    "The option --human-readable is only supported along with --replication",
                )
                .into());
            }
            block_on(self::status(arguments, &admin))?
        }
    }
}

fn leader(quorum: &Quorum) -> Result<&QuorumReplica, JavaException> {
    let none = || JavaException::new("java.util.NoSuchElementException", "No value present");
    quorum.voters.iter().find(|voter| voter.node == quorum.leader).ok_or_else(none)
}

async fn status(arguments: &Arguments, admin: &Admin) -> Result<(), ToolExit> {
    let asks_controllers = arguments.has("--bootstrap-controller");
    let cluster = admin.describe_nodes(asks_controllers, false).await;
    let cluster = cluster.map_err(JavaException::execution)?;
    let quorum = admin.describe_quorum().await.map_err(JavaException::execution)?;
    let leader = leader(&quorum)?;
    let slowest = quorum.voters.iter().min_by_key(|voter| voter.log_end_offset).unwrap_or(leader);
    let lag = leader.log_end_offset - slowest.log_end_offset;
    let has_caught_up = |replica: &QuorumReplica| replica.last_caught_up_ms >= 0;
    let lag_ms = if leader.node == slowest.node {
        0
    } else if has_caught_up(leader) && has_caught_up(slowest) {
        leader.last_caught_up_ms - slowest.last_caught_up_ms
    } else {
        -1
    };

    if arguments.json() {
        let replicas = |all: &[QuorumReplica]| -> Vec<Value> {
            all.iter().map(|replica| json!({"id": replica.node, "directoryId": replica.directory.to_kafka()})).collect()
        };
        print_json(
            &json!({"clusterId": cluster.cluster_id, "leaderId": quorum.leader, "leaderEpoch": quorum.leader_epoch,
            "highWatermark": quorum.high_watermark, "maxFollowerLag": lag, "maxFollowerLagTimeMs": lag_ms,
            "currentVoters": replicas(&quorum.voters), "currentObservers": replicas(&quorum.observers)}),
        );
        return Ok(());
    }

    let replicas = |all: &[QuorumReplica]| {
        let texts: Vec<String> = all.iter().map(|replica| node(&quorum, replica)).collect();
        format!("[{}]", texts.join(", "))
    };
    print_line(format_args!("ClusterId:              {}", cluster.cluster_id));
    print_line(format_args!("LeaderId:               {}", quorum.leader));
    print_line(format_args!("LeaderEpoch:            {}", quorum.leader_epoch));
    print_line(format_args!("HighWatermark:          {}", quorum.high_watermark));
    print_line(format_args!("MaxFollowerLag:         {lag}"));
    print_line(format_args!("MaxFollowerLagTimeMs:   {lag_ms}"));
    print_line(format_args!("CurrentVoters:          {}", replicas(&quorum.voters)));
    print_line(format_args!("CurrentObservers:       {}", replicas(&quorum.observers)));
    Ok(())
}

fn node(quorum: &Quorum, replica: &QuorumReplica) -> String {
    let mut text = format!("{{\"id\": {}", replica.node);
    if !replica.directory.is_nil() {
        text.push_str(&format!(", \"directoryId\": \"{}\"", replica.directory.to_kafka()));
    }
    let known = quorum.nodes.iter().find(|(node, _)| *node == replica.node);
    if let Some((_, listeners)) = known.filter(|(_, listeners)| !listeners.is_empty()) {
        let each = |(name, host, port): &(String, String, u16)| format!("\"{}\"", endpoint(name, host, *port));
        let endpoints: Vec<String> = listeners.iter().map(each).collect();
        text.push_str(&format!(", \"endpoints\": [{}]", endpoints.join(", ")));
    }
    text + "}"
}

fn endpoint(name: &str, host: &str, port: u16) -> String {
    if host.contains(':') { format!("{name}://[{host}]:{port}") } else { format!("{name}://{host}:{port}") }
}

async fn replicas(arguments: &Arguments, admin: &Admin) -> Result<(), ToolExit> {
    let quorum = admin.describe_quorum().await.map_err(JavaException::execution)?;
    let leader = leader(&quorum)?;
    let followers = quorum.voters.iter().filter(|voter| voter.node != quorum.leader);
    let all = std::iter::once((leader, "Leader"))
        .chain(followers.map(|replica| (replica, "Follower")))
        .chain(quorum.observers.iter().map(|replica| (replica, "Observer")));
    let now = crate::clock::now_ms();
    let time = |at: i64, label: &str| -> Result<String, JavaException> {
        if at < 0 || !arguments.has("--human-readable") {
            return Ok(at.max(-1).to_string());
        }
        if at == 0 || at > now {
            let message = format!(
                "Error while computing relative time, possible drift in system clock.\nCurrent timestamp is {now}, {label} timestamp is {at}"
            );
            return Err(JavaException::new("org.apache.kafka.common.KafkaException", message));
        }
        Ok(format!("{} ms ago", now - at))
    };
    let mut table = Vec::new();
    let mut rows = Rows::default();
    for (replica, status) in all {
        let lag = leader.log_end_offset - replica.log_end_offset;
        rows.row([
            ("nodeId", json!(replica.node)),
            ("directoryId", json!(replica.directory.to_kafka())),
            ("logEndOffset", json!(replica.log_end_offset)),
            ("lag", json!(lag)),
            ("lastFetchTimestamp", json!(replica.last_fetch_ms)),
            ("lastCaughtUpTimestamp", json!(replica.last_caught_up_ms)),
            ("status", json!(status)),
        ]);
        table.push(vec![
            replica.node.to_string(),
            replica.directory.to_kafka(),
            replica.log_end_offset.to_string(),
            lag.to_string(),
            time(replica.last_fetch_ms, "last fetch")?,
            time(replica.last_caught_up_ms, "last caught up")?,
            status.to_owned(),
        ]);
    }

    if arguments.json() {
        rows.print();
    } else {
        let headers =
            ["NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status"];
        tab_table(&headers, &table);
    }
    Ok(())
}

async fn remove(arguments: &Arguments, admin: &Admin) -> Result<(), ToolExit> {
    let id: i32 = arguments.number("--controller-id").unwrap_or_default();
    if id < 0 {
        return Err(JavaException::terse(format!("Invalid negative --controller-id: {id}")).into());
    }
    let text = arguments.text("--controller-directory-id").unwrap_or_default();
    let directory = super::topics::topic_id(text).map_err(|exception| {
        JavaException::terse(format!("Failed to parse --controller-directory-id: {}", exception.text()))
    })?;
    let (is_dry_run, unregisters) = (arguments.has("--dry-run"), arguments.has("--unregister"));
    let flat = |outcome: Result<Result<(), Refusal>, AdminError>| outcome?.map_err(JavaException::from);
    let with_remedy = |action: &str, cause: JavaException| {
        JavaException::terse(format!(
            "Failed to {action} {id}: {}. To unregister the controller from the cluster, run `kafka-cluster.sh unregister-controller --id {id}`.",
            cause.text()
        ))
    };
    if !is_dry_run && let Err(cause) = flat(admin.remove_voter(id, directory).await) {
        let no_voter = [ErrorCode::UnsupportedVersion, ErrorCode::VoterNotFound].map(exceptions::class);
        let has_remedy = unregisters && no_voter.contains(&cause.class);
        return Err(
            if has_remedy { with_remedy("remove KRaft voter", cause) } else { cause.in_execution_exception() }.into()
        );
    }
    let verb = if is_dry_run { "DRY RUN of removing" } else { "Removed" };
    print_line(format_args!("{verb} KRaft controller {id} with directory id {}", directory.to_kafka()));

    if unregisters {
        if !is_dry_run {
            flat(admin.unregister_controller(id).await).map_err(|cause| with_remedy("unregister controller", cause))?;
        }
        let verb = if is_dry_run { "DRY RUN of unregistering" } else { "Unregistered" };
        print_line(format_args!("{verb} KRaft controller {id}"));
    }
    Ok(())
}

fn get<'a>(properties: &'a Properties, name: &str) -> Option<&'a str> {
    properties.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
}

fn controller(properties: &Properties) -> Result<(i32, Uuid, Vec<NodeListener>), JavaException> {
    let hint = "Is this a valid controller configuration file?";
    let id = get(properties, "node.id")
        .ok_or_else(|| JavaException::terse(format!("node.id not found in configuration file. {hint}")))?;
    let id: i32 = id.parse().map_err(|_| JavaException::number_format(id))?;
    if id < 0 {
        return Err(JavaException::terse(format!("node.id was negative in configuration file. {hint}")));
    }
    if !get(properties, "process.roles").unwrap_or_default().contains("controller") {
        return Err(JavaException::terse(format!(
            "process.roles did not contain 'controller' in configuration file. {hint}"
        )));
    }

    let first = |dirs: &str| dirs.trim().split(',').next().unwrap_or_default().to_owned();
    let dir = get(properties, "metadata.log.dir").map(str::to_owned).or_else(|| get(properties, "log.dirs").map(first));
    let dir =
        dir.ok_or_else(|| JavaException::terse(format!("Neither metadata.log.dir nor log.dirs were found. {hint}")))?;
    let meta = load_properties(&format!("{dir}/meta.properties"))
        .map_err(|_| JavaException::terse(format!("Unable to read meta.properties from {dir}")))?;
    let directory = get(&meta, "directory.id").and_then(Uuid::from_kafka);
    let directory = directory.ok_or_else(|| JavaException::terse(format!("No directory id found in {dir}")))?;

    let mut listeners = Vec::new();
    for name in ["listeners", "advertised.listeners"] {
        for entry in get(properties, name).unwrap_or_default().split(',').map(str::trim) {
            if let Some((name, rest)) = entry.split_once("://")
                && let Some((host, port)) = rest.rsplit_once(':')
            {
                let name = name.to_ascii_uppercase();
                listeners.retain(|(known, ..): &(String, String, u16)| *known != name);
                let host = host.trim_start_matches('[').trim_end_matches(']');
                let host = if host.is_empty() { "localhost" } else { host };
                listeners.push((name, host.to_owned(), port.parse().unwrap_or(0)));
            }
        }
    }

    let names = get(properties, "controller.listener.names")
        .ok_or_else(|| JavaException::terse(format!("controller.listener.names was not found. {hint}")))?;
    let mut endpoints = Vec::new();
    for name in names.split(',').map(str::to_ascii_uppercase) {
        let found = listeners.iter().find(|(known, ..)| *known == name).cloned();
        endpoints.push(found.ok_or_else(|| {
            JavaException::terse(format!("Cannot find information about controller listener name: {name}"))
        })?);
    }
    Ok((id, directory, endpoints))
}

async fn add(arguments: &Arguments, admin: &Admin, properties: &Properties) -> Result<(), ToolExit> {
    let (id, directory, endpoints) = controller(properties)?;
    let is_dry_run = arguments.has("--dry-run");
    if !is_dry_run {
        let outcome = admin.add_voter(id, directory, &endpoints).await;
        let outcome = outcome.map_err(JavaException::execution)?;
        outcome.map_err(JavaException::execution)?;
    }
    let verb = if is_dry_run { "DRY RUN of adding" } else { "Added" };
    let endpoints: Vec<String> = endpoints.iter().map(|(name, host, port)| endpoint(name, host, *port)).collect();
    let directory = directory.to_kafka();
    print_line(format_args!(
        "{verb} controller {id} with directory id {directory} and endpoints: {}",
        endpoints.join(", ")
    ));
    Ok(())
}
