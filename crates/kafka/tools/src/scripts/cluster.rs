//! `kafka-cluster` (`org.apache.kafka.tools.ClusterTool`).

use andiron_client::{Admin, AdminError};
use andiron_protocol::error::ErrorCode;
use serde_json::json;

use crate::args::arguments::{Arg, Arguments, Command, Kind, Parser, arg, switch};
use crate::clients::session::{admin, block_on, bootstrap_of, load_optional};
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, pad, print_json, print_line};

const SERVER: Arg = arg(&["--bootstrap-server", "-b"], "Brokers to connect to.").group("where");
const CONTROLLER: Arg = arg(&["--bootstrap-controller", "-C"], "Controllers to connect to.").group("where");
const CONFIG: Arg = arg(&["--config"], "Deprecated: --command-config.");
const COMMAND_CONFIG: Arg = arg(&["--command-config", "-c"], "Properties for the admin client.");

pub(super) const PARSER: Parser = Parser {
    tool: "kafka-cluster",
    prog: "kafka-cluster",
    about: "Show the cluster id, endpoints and API versions, or unregister a node.",
    args: &[],
    required_groups: &["where"],
    commands: &[
        Command {
            name: "cluster-id",
            about: "Print the cluster's id.",
            args: &[SERVER, CONTROLLER, CONFIG, COMMAND_CONFIG],
        },
        Command {
            name: "unregister",
            about: "Unregister a broker.",
            args: &[
                SERVER,
                CONTROLLER,
                CONFIG,
                COMMAND_CONFIG,
                arg(&["--id", "-i"], "The broker's id.").kind(Kind::Int).required(),
            ],
        },
        Command {
            name: "unregister-controller",
            about: "Unregister a controller that is no voter.",
            args: &[
                SERVER,
                CONTROLLER,
                CONFIG,
                COMMAND_CONFIG,
                arg(&["--id", "-i"], "The controller's id.").kind(Kind::Int).required(),
            ],
        },
        Command {
            name: "list-endpoints",
            about: "List the endpoints of the nodes.",
            args: &[
                SERVER,
                CONTROLLER,
                CONFIG,
                COMMAND_CONFIG,
                switch(&["--include-fenced-brokers"], "Include fenced brokers."),
            ],
        },
        Command {
            name: "api-versions",
            about: "Print the API versions of the nodes.",
            args: &[SERVER, CONTROLLER, CONFIG, COMMAND_CONFIG],
        },
    ],
    json: true,
};

pub(super) fn run(args: &[String]) -> u8 {
    let arguments = match PARSER.parse_or_exit(args, 1) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };
    match act(&arguments) {
        Ok(()) => 0,
        Err(ToolExit::Exception(exception)) => exception.report(),
        Err(ToolExit::Exit(code)) => code,
        Err(ToolExit::Usage(message)) => {
            PARSER.print_error(&message);
            1
        }
    }
}

fn act(arguments: &Arguments) -> Result<(), ToolExit> {
    let (old, new) = (arguments.text("--config"), arguments.text("--command-config"));
    if old.is_some() && new.is_some() {
        return Err(JavaException::new(
            "net.sourceforge.argparse4j.inf.ArgumentParserException",
            "--config and --command-config cannot be specified together.",
        )
        .into());
    }

    if old.is_some() {
        print_line(
            "Option --config has been deprecated and will be removed in a future version. Use --command-config instead.",
        );
    }
    let properties = load_optional(old.or(new))?;
    let (server, controller) = (arguments.text("--bootstrap-server"), arguments.text("--bootstrap-controller"));
    let admin = admin(bootstrap_of(properties, server, controller).map_err(ToolExit::Usage)?)?;
    block_on(async {
        match arguments.command {
            Some("api-versions") => api_versions(arguments, &admin).await,
            Some("unregister" | "unregister-controller") => unregister(arguments, &admin).await,
            Some("list-endpoints") => endpoints(arguments, &admin).await,
            _ => cluster_id(arguments, &admin).await,
        }
    })?
}

async fn cluster_id(arguments: &Arguments, admin: &Admin) -> Result<(), ToolExit> {
    let cluster = admin.describe_cluster(false).await.map_err(JavaException::execution)?;
    if arguments.json() {
        print_json(&json!({"clusterId": cluster.cluster_id}));
    } else {
        print_line(format_args!("Cluster ID: {}", cluster.cluster_id));
    }
    Ok(())
}

async fn unregister(arguments: &Arguments, admin: &Admin) -> Result<(), ToolExit> {
    let id: i32 = arguments.number("--id").unwrap_or_default();
    let (kind, outcome) = match arguments.command {
        Some("unregister") => ("Broker", admin.unregister_broker(id).await),
        _ => ("Controller", admin.unregister_controller(id).await),
    };
    match outcome {
        Ok(Ok(())) => print_line(format_args!("{kind} {id} is no longer registered.")),
        Ok(Err((ErrorCode::UnsupportedVersion, _))) | Err(AdminError::Unsupported { .. }) => {
            let kind = kind.to_lowercase();
            print_line(format_args!("The target cluster does not support the {kind} unregistration API."));
        }
        Ok(Err(refusal)) => return Err(JavaException::execution(refusal).into()),
        Err(error) => return Err(JavaException::execution(error).into()),
    }
    Ok(())
}

async fn api_versions(arguments: &Arguments, admin: &Admin) -> Result<(), ToolExit> {
    let of_controllers = arguments.has("--bootstrap-controller");
    let mut nodes = Vec::new();
    for (node, _) in admin.describe_nodes(of_controllers, false).await.map_err(JavaException::execution)?.brokers {
        let versions = admin.node_versions(&node).await;
        nodes.push((node, versions));
    }
    nodes.sort_by_key(|(node, _)| node.id);
    super::broker_api_versions::print(nodes, arguments.json());
    Ok(())
}

async fn endpoints(arguments: &Arguments, admin: &Admin) -> Result<(), ToolExit> {
    let include_fenced = arguments.has("--include-fenced-brokers");
    let lists_controllers = arguments.text("--bootstrap-controller").is_some();
    if include_fenced && lists_controllers {
        return Err(JavaException::illegal_argument(
            "The option --include-fenced-brokers is only supported with --bootstrap-server option",
        )
        .into());
    }

    let cluster = admin.describe_nodes(lists_controllers, include_fenced).await.map_err(JavaException::execution)?;
    let kind = if lists_controllers { "controller" } else { "broker" };
    let state = |fenced: bool| if fenced { "fenced" } else { "unfenced" };
    if arguments.json() {
        let mut rows = Rows::default();
        for (node, is_fenced) in &cluster.brokers {
            rows.row([
                ("id", json!(node.id)),
                ("host", json!(node.address.host)),
                ("port", json!(node.address.port)),
                ("rack", json!(node.rack)),
                ("state", if lists_controllers { json!(null) } else { json!(state(*is_fenced)) }),
                ("endpointType", json!(kind)),
            ]);
        }
        rows.print();
        return Ok(());
    }

    let host_width = cluster.brokers.iter().map(|(node, _)| node.address.host.len()).max().unwrap_or(100);
    let rack_width =
        cluster.brokers.iter().filter_map(|(node, _)| node.rack.as_ref().map(String::len)).max().unwrap_or(10);
    let line = |cells: [&str; 6]| {
        let widths = [10, host_width, 10, rack_width, 10, 15];
        let kept = cells.iter().zip(widths).enumerate().filter(|(column, _)| !(lists_controllers && *column == 4));
        print_line(kept.map(|(_, (cell, width))| pad(cell, width)).collect::<Vec<String>>().join(" "));
    };
    line(["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"]);

    for (node, is_fenced) in &cluster.brokers {
        let (id, port) = (node.id.to_string(), node.address.port.to_string());
        let rack = node.rack.as_deref().unwrap_or("null");
        line([&id, &node.address.host, &port, rack, state(*is_fenced), kind]);
    }
    Ok(())
}
