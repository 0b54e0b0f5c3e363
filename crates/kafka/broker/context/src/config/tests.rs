//! What a node refuses to be started with, and where it says clients are to connect.

use super::BrokerConfig;

fn config(overrides: &[(&str, &str)]) -> Result<BrokerConfig, String> {
    let overrides = overrides.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    BrokerConfig::from_properties(None, overrides).map_err(|e| e.to_string())
}

#[test]
fn invalid_settings_are_refused_by_name() {
    for (key, value, word) in [
        (
            "listeners",
            "SSL://localhost:0,CONTROLLER://localhost:0",
            "No security protocol defined for listener CONTROLLER",
        ),
        (
            "listeners",
            "OUTSIDE://localhost:0,CONTROLLER://localhost:0",
            "No security protocol defined for listener OUTSIDE",
        ),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:TLS,CONTROLLER:SSL",
            "No security protocol defined for listener PLAINTEXT",
        ),
        ("controller.quorum.bootstrap.servers", "c1", "expected host:port"),
        ("listeners", "nonsense", "nonsense"),
        ("num.partitions", "many", "num.partitions"),
    ] {
        let refused = config(&[(key, value)]).unwrap_err();
        assert!(refused.contains(word), "{key}={value}: {refused}");
    }
}

#[test]
fn a_broker_does_not_speak_plaintext_to_a_controller_listener_that_is_mapped_otherwise() {
    let map = ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,Controller : sasl_ssl");
    let config = config(&[("process.roles", "broker"), ("listeners", "PLAINTEXT://localhost:0"), map]).unwrap();
    assert_eq!(config.protocol(&config.quorum_listener()), super::SecurityProtocol::SaslSsl);
}

#[test]
fn listener_names_count_in_any_letter_case() {
    let listeners = ("listeners", "plaintext://localhost:1,Controller://localhost:2");
    let config = config(&[listeners, ("advertised.listeners", "PLAINTEXT://outside:3")]).unwrap();
    assert_eq!(config.advertised("plaintext"), ("outside".to_owned(), 3));
    assert!(config.is_controller_listener("Controller"));
}

#[test]
fn assignors_are_named_by_class_too_and_unknown_ones_are_warned_of() {
    let classes = "org.apache.kafka.coordinator.group.assignor.RangeAssignor,com.example.Own";
    let config = config(&[("group.consumer.assignors", classes)]).unwrap();
    assert_eq!(config.group_config().consumer_assignors, [super::Assignor::Range]);
    assert!(matches!(&config.warnings[..], [warning] if warning.starts_with("com.example.Own")));
}

#[test]
fn without_a_file_everything_is_on_loopback() {
    let config = config(&[]).unwrap();
    assert_eq!((config.node_id, config.listeners.len(), config.fsync), (1, 2, true));
    assert_eq!(config.advertised("PLAINTEXT"), ("localhost".to_owned(), 9092));
    assert!(config.is_controller_listener("CONTROLLER"));
}

#[test]
fn an_unconfigured_send_buffer_is_the_larger_one() {
    for (given, bytes) in [(None, Some(524_288)), (Some("102400"), Some(102_400)), (Some("-1"), None)] {
        let given: Vec<_> = given.iter().map(|bytes| ("socket.send.buffer.bytes", *bytes)).collect();
        assert_eq!(config(&given).unwrap().send_buffer_bytes(), bytes, "{given:?}");
    }
}

#[test]
fn port_0_is_advertised_as_the_port_that_was_found() {
    let mut config = config(&[("listeners", "PLAINTEXT://0.0.0.0:0,CONTROLLER://localhost:0")]).unwrap();
    config.resolve(&[("PLAINTEXT".to_owned(), 4711), ("CONTROLLER".to_owned(), 4712)], "here");
    assert_eq!(config.advertised("PLAINTEXT"), ("here".to_owned(), 4711));
    assert_eq!(config.advertised("CONTROLLER"), ("localhost".to_owned(), 4712));
}

#[test]
fn a_node_has_peers_if_its_file_names_another_controller() {
    for (id, listener, quorum, has_peers) in [
        (1, ":9093", "bootstrap.servers=localhost:9093", false),
        (1, ":19093", "bootstrap.servers=localhost:9093", false),
        (2, "c2:9093", "bootstrap.servers=c2:9093", false),
        (2, ":9093", "voters=2@c2:9093", false),
        (2, ":9095", "bootstrap.servers=localhost:9093", true),
        (2, ":9093", "bootstrap.servers=c1:9093", true),
        (1, "c1:9093", "bootstrap.servers=c1:9093,c2:9093", true),
        (1, ":9093", "voters=1@c1:9093,2@c2:9093", true),
    ] {
        let file = format!(
            "process.roles=broker,controller\nnode.id={id}\ncontroller.listener.names=CONTROLLER\n\
             listeners=PLAINTEXT://:9092,CONTROLLER://{listener}\ncontroller.quorum.{quorum}"
        );
        assert_eq!(BrokerConfig::from_properties(Some(&file), Vec::new()).unwrap().has_peers(), has_peers, "{file}");
    }
}
