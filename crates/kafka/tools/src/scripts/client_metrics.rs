//! `kafka-client-metrics` (`org.apache.kafka.tools.ClientMetricsCommand`).

use andiron_client::Admin;
use andiron_client::admin::{ConfigEntry, ConfigKind, ConfigResource};
use andiron_java::hash::{hash_order, string_hash};
use andiron_protocol::{KafkaUuid as _, Uuid};
use serde_json::json;

use crate::args::options::{ParsedArgs, ToolSpec, flag, value};
use crate::clients::session::{admin, block_on, command_config, with};
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, log_error, print_line};

const LOGGER: &str = "org.apache.kafka.tools.ClientMetricsCommand";

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-client-metrics",
    about: "This tool helps to manipulate and describe client metrics configurations.",
    json: true,
    flags: &[
        value("bootstrap-server", "host:port,...", "Brokers to connect to. Required."),
        value("command-config", "file", "Properties for the admin client."),
        flag("list", "List the subscriptions."),
        flag("describe", "Show the settings of one subscription, or of all."),
        flag("alter", "Create or change a subscription. An empty value resets a setting."),
        flag("delete", "Delete a subscription."),
        value("name", "name", "The subscription."),
        flag("generate-name", "Make up a name for the new subscription."),
        value("metrics", "prefix,...", "The beginnings of the names of the wanted metrics; * for all."),
        value("interval", "ms", "How often clients send them."),
        value(
            "match",
            "selector=regex,...",
            "Which clients: by client_id, client_instance_id, client_software_name, client_software_version, client_source_address, client_source_port.",
        ),
    ],
};

pub(super) fn run(args: &[String]) -> u8 {
    let (opts, properties) = match prepare(args) {
        Ok(prepared) => prepared,
        Err(exit) => return SPEC.end(Err(exit), JavaException::report),
    };
    let outcome = admin(properties).and_then(|admin| block_on(act(&opts, &admin))?);
    SPEC.end(outcome.map_err(ToolExit::from), |exception| {
        print_line(format_args!("Error while executing client metrics command : {}", exception.text()));
        log_error(LOGGER, format_args!("{}\n", exception.trace()));
        1
    })
}

fn prepare(args: &[String]) -> Result<(ParsedArgs, Vec<(String, String)>), ToolExit> {
    let opts = SPEC.parse_or_usage(args)?;
    SPEC.handle_help_and_version(&opts)?;
    if opts.count(&["alter", "delete", "describe", "list"]) != 1 {
        let message = "Command must include exactly one action: --alter, --delete, --describe or --list.";
        return Err(ToolExit::Usage(message.to_owned()));
    }
    let invalid = |message: &str| Err(JavaException::illegal_argument(message).into());
    let Some(servers) = opts.one("bootstrap-server")? else { return invalid("--bootstrap-server must be specified.") };
    opts.forbid("list", &["name"])?;
    for action in ["delete", "describe", "list"] {
        opts.forbid(action, &["generate-name", "interval", "match", "metrics"])?;
    }
    if opts.has("alter") && opts.count(&["name", "generate-name"]) != 1 {
        return invalid("One of --name or --generate-name must be specified with --alter.");
    }
    if opts.one("interval")?.is_some_and(|text| !text.is_empty() && text.parse::<i32>().is_err()) {
        return invalid("Invalid interval value. Enter an integer, or leave empty to reset.");
    }
    if opts.has("delete") && !opts.has("name") {
        return invalid("A client metrics resource name must be specified with --delete.");
    }
    let properties = with(command_config(&opts)?, "bootstrap.servers", servers);
    Ok((opts, properties))
}

async fn act(opts: &ParsedArgs, admin: &Admin) -> Result<(), JavaException> {
    let name = opts.one("name")?;
    if opts.any(&["list", "describe"]) {
        return show(opts, admin, name).await;
    }
    let name = name.map_or_else(|| Uuid::new_v4().to_kafka(), str::to_owned);
    let (changes, done): (Vec<(String, Option<String>)>, _) = if opts.has("delete") {
        (settings(admin, &name).await?.into_iter().map(|entry| (entry.name, None)).collect(), "Deleted")
    } else {
        let settings = [("interval", "interval.ms"), ("metrics", "metrics"), ("match", "match")];
        let changes = settings.into_iter().filter(|(option, _)| opts.has(option)).map(|(option, setting)| {
            let values = opts.all(option).iter().flat_map(|text| text.split(',')).filter(|value| !value.is_empty());
            (setting.to_owned(), Some(Vec::from_iter(values).join(",")).filter(|text| !text.is_empty()))
        });
        (changes.collect(), "Altered")
    };
    admin.alter_configs(&resource(&name), &changes).await??;
    print_line(format_args!("{done} client metrics config for {name}."));
    Ok(())
}

async fn show(opts: &ParsedArgs, admin: &Admin, wanted: Option<&str>) -> Result<(), JavaException> {
    let mut names = admin.list_config_resources(ConfigKind::ClientMetrics).await?;
    names.retain(|name| wanted.is_none_or(|wanted| name == wanted));
    if opts.json() {
        let mut rows = Rows::default();
        for name in &names {
            let configs = settings(admin, name).await?.into_iter().map(|entry| (entry.name, json!(entry.value)));
            rows.row([("name", json!(name)), ("configs", configs.collect())]);
        }
        rows.print();
    } else if opts.has("list") {
        print_line(names.join("\n"));
    } else if let (Some(name), []) = (wanted, &names[..]) {
        print_line(format_args!("The client metric resource {name} doesn't exist and doesn't have dynamic config."));
    } else {
        for name in &names {
            print_line(format_args!("Client metrics configs for {name} are:"));
            for entry in settings(admin, name).await? {
                print_line(format_args!("  {}={}", entry.name, entry.value.as_deref().unwrap_or("null")));
            }
        }
    }
    Ok(())
}

fn resource(name: &str) -> ConfigResource {
    ConfigResource { kind: ConfigKind::ClientMetrics, name: name.to_owned() }
}

async fn settings(admin: &Admin, name: &str) -> Result<Vec<ConfigEntry>, JavaException> {
    let entries = admin.describe_configs(&[resource(name)], false).await?.pop().transpose()?;
    Ok(hash_order(entries.unwrap_or_default(), |entry| string_hash(&entry.name)))
}
