//! Client metrics: what is requested of a client, when it may ask and push, and what a scrape shows of it.

use andiron_broker::metrics::Exposition;
use andiron_broker::{ListenerType, Session};
use andiron_protocol::compression::Codec;
use andiron_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use andiron_protocol::messages::{
    ApiVersionsRequest, GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
    IncrementalAlterConfigsRequest, PushTelemetryRequest,
};
use andiron_protocol::schema::put_uvarint;
use andiron_protocol::{ErrorCode, Uuid};

use crate::node::{Fixture, text};

const CLIENT: Uuid = Uuid::from_u128(2);
const LABELS: &str = "client_id=\"it\",client_instance_id=\"AAAAAAAAAAAAAAAAAAAAAg\"";

/// Sets the keys of a subscription. An empty value deletes its key.
fn subscribe(f: &Fixture, name: &str, metrics: &str, interval_ms: &str, patterns: &str) {
    let configs = [("metrics", metrics), ("interval.ms", interval_ms), ("match", patterns)].map(|(key, value)| {
        let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
        config.with_config_operation(value.is_empty().into())
    });
    let resource = AlterConfigsResource::default().with_resource_type(16).with_resource_name(text(name));
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(configs.into())]);
    assert_eq!(f.ask(1, &request).responses[0].error_code, 0);
}

fn subscribed() -> Fixture {
    let f = Fixture::new();
    subscribe(&f, "all", "*", "1000", "");
    f
}

fn get(f: &Fixture, id: Uuid) -> GetTelemetrySubscriptionsResponse {
    f.ask(0, &GetTelemetrySubscriptionsRequest::default().with_client_instance_id(id))
}

/// An empty push of a client that has just asked for its subscription.
fn register(f: &Fixture, id: Uuid) -> PushTelemetryRequest {
    PushTelemetryRequest::default().with_client_instance_id(id).with_subscription_id(get(f, id).subscription_id)
}

fn error_of(f: &Fixture, request: &PushTelemetryRequest) -> &'static str {
    ErrorCode::from_code(f.ask(0, request).error_code).unwrap().name()
}

/// Pushes metrics after the interval.
fn push(f: &mut Fixture, request: &PushTelemetryRequest, metrics: &[Vec<u8>]) {
    f.now += 1_000;
    assert_eq!(error_of(f, &request.clone().with_metrics(payload(metrics).into())), "NONE");
}

fn field(number: u32, bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    put_uvarint(number << 3 | 2, &mut out);
    put_uvarint(bytes.len() as u32, &mut out);
    [&out, bytes].concat()
}

fn payload(metrics: &[Vec<u8>]) -> Vec<u8> {
    field(1, &field(2, &metrics.concat()))
}

fn point(attributes: &[(&str, &str)], value: f64) -> Vec<u8> {
    let pair = |(key, text): &(&str, &str)| {
        field(7, &[field(1, key.as_bytes()), field(2, &field(1, text.as_bytes()))].concat())
    };
    field(1, &[attributes.iter().flat_map(pair).collect(), vec![4 << 3 | 1], value.to_le_bytes().to_vec()].concat())
}

/// `kind` is the number of the field: 5 for a gauge, 7 for a sum, 9 for a histogram.
fn metric(name: &str, kind: u32, data: &[u8]) -> Vec<u8> {
    field(2, &[field(kind, data), field(1, name.as_bytes())].concat())
}

fn gauge(name: &str, value: f64) -> Vec<u8> {
    metric(name, 5, &point(&[], value))
}

fn counter(name: &str, is_delta: bool, value: f64) -> Vec<u8> {
    metric(name, 7, &[point(&[], value), vec![2 << 3, 2 - u8::from(is_delta), 3 << 3, 1]].concat())
}

/// The lines of a scrape that begin with `prefix`, without that and the labels of [`CLIENT`].
fn scrape(f: &Fixture, prefix: &str) -> Vec<String> {
    let mut out = Exposition::default();
    f.node.write_metrics(&mut out, f.now);
    out.into_text().lines().filter_map(|line| Some(line.strip_prefix(prefix)?.replace(LABELS, ""))).collect()
}

fn dropped(f: &Fixture) -> Vec<String> {
    let mut lines = scrape(f, "andiron_client_metrics_dropped_points_total");
    lines.retain(|line| !line.ends_with(" 0"));
    lines.iter().map(|line| line.replace("{reason=\"", "").replace("\"}", "")).collect()
}

#[test]
fn the_apis_are_advertised_with_a_subscription_and_served_without_one() {
    let mut f = Fixture::new();
    let advertised = |f: &Fixture| {
        f.ask(0, &ApiVersionsRequest::default()).api_keys.iter().filter(|api| matches!(api.api_key, 71 | 72)).count()
    };
    assert_eq!(advertised(&f), 0);
    subscribe(&f, "all", "*", "1000", "");
    assert_eq!(advertised(&f), 2);
    let request = register(&f, CLIENT);
    push(&mut f, &request, &[gauge("a", 1.0)]);

    subscribe(&f, "all", "", "", "");
    assert_eq!((advertised(&f), error_of(&f, &request)), (0, "UNKNOWN_SUBSCRIPTION_ID"));
    let response = get(&f, CLIENT);
    assert_eq!((response.error_code, response.push_interval_ms, response.requested_metrics), (0, 300_000, vec![]));
    assert_eq!(scrape(&f, "kafka_client_"), [""; 0]);
}

#[test]
fn the_subscriptions_that_match_a_client_are_merged() {
    let f = Fixture::new();
    let selection = |f: &Fixture| {
        let response = get(f, Uuid::nil());
        assert!(!response.client_instance_id.is_nil());
        (
            response.requested_metrics.iter().map(|prefix| &**prefix).collect::<Vec<_>>().join(","),
            response.push_interval_ms,
        )
    };
    subscribe(&f, "slow", "a,b", "3600000", "client_software_name=unknown");
    subscribe(&f, "part", "x", "100", "client_id=i");
    subscribe(&f, "one-of-two", "y", "100", "client_id=it,client_source_port=1");
    assert_eq!(selection(&f), ("a,b".to_owned(), 300_000));
    subscribe(&f, "both", "c,b", "2000", r"client_id = i\w,client_source_address=127\..*,client_source_port=50000");
    assert_eq!(selection(&f), ("a,b,c".to_owned(), 2_000));
    subscribe(&f, "all", "d,*", "", "client_id=replaced,client_id=it");
    assert_eq!(selection(&f), ("*".to_owned(), 2_000));
}

#[test]
fn early_and_invalid_requests_get_kafkas_errors() {
    let mut f = Fixture::with(&[("telemetry.max.bytes", "100")]);
    subscribe(&f, "all", "*", "1000", "");
    let request = register(&f, CLIENT);
    assert_eq!(get(&f, CLIENT).error_code, ErrorCode::ThrottlingQuotaExceeded.code());
    assert_eq!([error_of(&f, &request), error_of(&f, &request)], ["NONE", "THROTTLING_QUOTA_EXCEEDED"]);

    let mut bomb = Vec::new();
    Codec::Zstd.compress(None, &payload(&vec![gauge("a", 1.0); 10]), &mut bomb).unwrap();
    let with =
        |codec, metrics: &[u8]| request.clone().with_compression_type(codec).with_metrics(metrics.to_vec().into());
    for (request, error, may_ask) in [
        (request.clone().with_subscription_id(1), "UNKNOWN_SUBSCRIPTION_ID", true),
        (with(5, b""), "UNSUPPORTED_COMPRESSION_TYPE", true),
        (with(0, &[0; 101]), "TELEMETRY_TOO_LARGE", false),
        (with(4, &bomb), "INVALID_RECORD", false),
        (with(1, b"no gzip"), "INVALID_RECORD", false),
        (with(0, &[payload(&[gauge("a", 1.0)]), vec![10, 1]].concat()), "INVALID_RECORD", false),
        (request.clone().with_client_instance_id(Uuid::from_u128(1)), "INVALID_REQUEST", true),
    ] {
        f.now += 1_000;
        assert_eq!((error_of(&f, &request), get(&f, CLIENT).error_code == 0), (error, may_ask));
    }
    assert_eq!(scrape(&f, "kafka_client_"), [""; 0]);
    assert_eq!(scrape(&f, "andiron_client_metrics_refused_pushes_total{error=\"INVALID_RECORD\"} "), ["3"]);

    let last = request.clone().with_terminating(true);
    assert_eq!([&request, &last, &last].map(|request| error_of(&f, request)), ["NONE", "NONE", "INVALID_REQUEST"]);
}

#[test]
fn deltas_are_added_up_and_other_values_replaced_in_every_codec() {
    let mut f = subscribed();
    let request = register(&f, CLIENT);
    let metrics = [counter("org.apache.kafka.sent", true, 2.0), counter("all.total", false, 7.0), gauge("size", 1e300)];
    for codec in Codec::ALL {
        let mut compressed = Vec::new();
        codec.compress(None, &payload(&metrics), &mut compressed).unwrap();
        f.now += 1_000;
        let request = request.clone().with_compression_type(codec.id() as i8).with_metrics(compressed.into());
        assert_eq!(error_of(&f, &request), "NONE");
    }
    assert_eq!(scrape(&f, "kafka_client_"), ["all_total{} 7.0", "sent_total{} 10.0", "size{} 1e300"]);
    assert_eq!(scrape(&f, "# TYPE kafka_client_"), ["all_total counter", "sent_total counter", "size gauge"]);

    push(&mut f, &request, &[gauge("size", f64::NAN)]);
    assert_eq!(scrape(&f, "kafka_client_"), ["sent_total{} 10.0"]);
}

#[test]
fn names_are_made_valid_and_what_cannot_be_shown_is_counted() {
    let mut f = Fixture::new();
    subscribe(&f, "some", "a", "1000", "");
    let attributes = [("client.id", "x\"\\\n"), ("__name__", "y"), ("Node-Id", "1"), ("empty", ""), ("", "z")];
    let metrics = [
        metric("a{é} 1\n", 5, &point(&attributes, 1.0)),
        gauge("a.b", 1.0),
        gauge("a-b", 1.0),
        gauge(&"a".repeat(1_000), 1.0),
        metric("a.wide", 5, &point(&[("k", "v"); 21], 1.0)),
        metric("a.histogram", 9, &field(1, b"")),
        gauge("other", 1.0),
    ];
    let request = register(&f, CLIENT);
    push(&mut f, &request, &metrics);

    let odd = r#"a____1_{,exported_="z",exported___name__="y",exported_client_id="x\"\\\n",node_id="1"} 1.0"#;
    assert_eq!(scrape(&f, "kafka_client_"), [odd, "a_b{} 1.0"]);
    assert_eq!(dropped(&f), ["unsubscribed 1", "unsupported 1", "duplicate 1", "too_long 2"]);
}

#[test]
fn series_and_their_bytes_are_bounded_until_clients_expire() {
    let mut f = subscribed();
    // A name of 943 characters makes a series of 1,014 bytes.
    for (width, clients, kept) in [(4, 11, 50_000), (943, 17, (16 << 20) / 1_014)] {
        let metrics: Vec<_> =
            (0..if width == 4 { 5_001 } else { 1_000 }).map(|n| gauge(&format!("{n:0width$}"), 1.0)).collect();
        for client in 0..clients {
            let request = register(&f, Uuid::from_u128(2 + client));
            push(&mut f, &request, &metrics);
        }
        assert_eq!(scrape(&f, "andiron_client_metrics_series "), [kept.to_string()]);
        f.now += 60_000;
        assert_eq!(scrape(&f, "andiron_client_metrics_")[..2], ["instances 0", "series 0"]);
    }
    assert_eq!(dropped(&f), ["client_limit 11", "broker_limit 5455"]);

    (0..16_400).for_each(|_| drop(get(&f, Uuid::nil())));
    assert_eq!(scrape(&f, "andiron_client_metrics_instances "), ["16384"]);
}

#[test]
fn series_outlive_their_connection_by_a_minute() {
    let mut f = Fixture::new();
    subscribe(&f, "all", "*", "", "");
    let request = register(&f, CLIENT);
    push(&mut f, &request, &[gauge("a", 1.0)]);
    let disconnect = |session: &Session| {
        f.node.admit(ListenerType::Broker, "PLAINTEXT", session.ip, f.now);
        f.node.disconnected(session);
    };
    disconnect(&Session::new("127.0.0.1:50001".parse().unwrap(), "PLAINTEXT", ListenerType::Broker));
    assert_eq!(scrape(&f, "andiron_client_metrics_instances "), ["1"]);

    disconnect(&f.session);
    f.now += 59_000;
    assert_eq!(scrape(&f, "andiron_client_metrics_")[..2], ["instances 0", "series 1"]);
    f.now += 1_000;
    assert_eq!(scrape(&f, "kafka_client_"), [""; 0]);
}
