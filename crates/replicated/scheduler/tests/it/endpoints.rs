//! The endpoints of stored queries, also of those that earlier and later releases have stored.

use andiron_jobs::endpoint::{Endpoint, Endpoints};
use andiron_jobs::job::Query;
use serde_json::{Value, json};

fn stored(fields: Value) -> Query {
    let mut query = serde_json::to_value(Query::default()).unwrap();
    query.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    serde_json::from_value(query).unwrap()
}

#[test]
fn a_query_without_endpoints_has_those_of_its_descriptions() {
    let sources = [
        "KafkaV2[Subscribe[orders, refunds]]",
        "KafkaV2[Assign[orders-0]]",
        "DeltaSource[file:/lake/a[1]]",
        "FileStreamSource[s3a://lake/in]",
        "IcebergSource[lake.db.`t`]",
        "RateStreamV2[rowsPerSecond=1, rampUpTimeSeconds=0, numPartitions=2",
        "TextSocketV2[host: localhost, port: 9]",
    ];
    let query = stored(json!({"sources": sources, "sink": "KafkaTable", "sinkTopic": "totals"}));
    let sources = vec![
        Endpoint::Topics { names: vec!["orders".into(), "refunds".into()], is_assigned: false },
        Endpoint::Topics { names: Vec::new(), is_assigned: true },
        Endpoint::table_at("delta", "file:/lake/a[1]"),
        Endpoint::Folder { location: "s3a://lake/in".into() },
        Endpoint::Table { format: "iceberg".into(), name: Some("lake.db.t".into()), locations: Vec::new() },
        Endpoint::Generated,
        Endpoint::Other,
    ];
    assert_eq!(query.endpoints(), Endpoints { sources, sink: Endpoint::topic(Some("totals")) });
}

#[test]
fn stored_endpoints_take_the_place_of_descriptions() {
    let sources = json!([{"type": "topics", "names": ["orders"], "isAssigned": true}, {"type": "queue", "url": "x"}]);
    let sink = json!({"type": "table", "format": "iceberg", "name": "lake.db.t", "locations": ["/lake/db/t", "/data"]});
    let endpoints = stored(json!({"sink": "lake.db.t", "endpoints": {"sources": sources, "sink": sink}})).endpoints();

    let topics = Endpoint::Topics { names: vec!["orders".into()], is_assigned: true };
    assert_eq!(endpoints.sources, [topics, Endpoint::Other]);
    assert_eq!(Vec::from_iter(endpoints.locations()), ["/lake/db/t", "/data"]);
    assert_eq!(serde_json::to_value(endpoints.sink).unwrap(), sink);
}
