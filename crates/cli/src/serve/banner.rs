//! What `serve` prints once its listeners are open. Scripts read the lines `NAME listens on HOST:PORT`.

use andiron_metadata::config::{BrokerConfig, SecurityProtocol};
use andiron_server::{Address, Running, SPARK_CONNECT, SPARK_CONNECT_TLS, SPARK_CONNECT_TOKEN, Token, WORKER};
use andiron_tools::print::print_line;

use super::Data;

pub(super) fn print(nodes: &[Running], data: &Data) {
    let addresses = || nodes.iter().flat_map(|node| &node.addresses);
    print_listeners(addresses().chain(nodes.iter().flat_map(|node| &node.monitoring.addresses)));
    let dirs: Vec<String> = data.dirs.iter().map(|dir| dir.display().to_string()).collect();
    print_line(format_args!("Data folder: {}{}", dirs.join(", "), if data.is_new { " (new)" } else { "" }));

    for url in &nodes[0].monitoring.console_urls {
        print_line(format_args!("Console: {url}"));
    }

    let settings = &nodes[0].node().config().settings;
    if settings.has_secure_listener() || settings.has_authorizer() {
        print_security(settings);
    }
    print_engine(&nodes[0].addresses, settings);
}

pub(super) fn print_listeners<'a>(addresses: impl Iterator<Item = &'a Address>) {
    for address in addresses {
        print_line(format_args!("{} listens on {}:{}", address.listener, address.host, address.port));
    }
}

/// Says who can run code on the node.
pub(super) fn print_engine(addresses: &[Address], settings: &BrokerConfig) {
    if addresses.iter().any(|address| address.listener == WORKER) {
        let has_tls = settings.all_given().keys().any(|key| key.starts_with("andiron.worker.ssl."));
        let reach = if has_tls { "nodes with a trusted certificate" } else { "programs of this machine only" };
        print_line(format_args!("The worker port serves {reach}, and runs their code"));
    }
    if let Some(spark) = addresses.iter().find(|address| address.listener == SPARK_CONNECT) {
        print_spark_connect(spark, settings);
    }
}

/// A listener's name says nothing about its protocol.
fn print_security(settings: &BrokerConfig) {
    let describe = |name: &String| {
        format!("{name} uses {}", settings.protocol(name).unwrap_or(SecurityProtocol::Plaintext).name())
    };
    let listeners: Vec<String> = settings.listeners_in_use().iter().map(describe).collect();
    let acls = if settings.has_authorizer() { "enforced" } else { "not enforced" };
    print_line(format_args!("Security: {}; ACLs are {acls}", listeners.join(", ")));
}

fn print_spark_connect(spark: &Address, settings: &BrokerConfig) {
    let reach = if Token::configured(settings.given(SPARK_CONNECT_TOKEN)).is_ok_and(|token| token.is_some()) {
        "clients with the token, and lets them run Python on this machine"
    } else if spark.is_loopback() {
        "programs of this machine only"
    } else {
        "everyone who reaches this address, and lets them run Python on this machine"
    };
    let address = settings.get("spark.connect.grpc.binding.address").unwrap_or_default();
    print_line(format_args!("Spark Connect serves {reach} (spark.connect.grpc.binding.address={address})"));

    if settings.bool(SPARK_CONNECT_TLS) {
        print_line(format_args!("export SPARK_REMOTE='{}/;use_ssl=true'", spark.spark_remote()));
    } else {
        print_line(format_args!("export SPARK_REMOTE={}", spark.spark_remote()));
    }
}
