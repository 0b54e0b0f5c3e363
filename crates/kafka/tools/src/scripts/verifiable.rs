//! `kafka-verifiable-producer` and `kafka-verifiable-consumer` print their events as JSON, one object per line. Each
//! begins with its timestamp and name.

mod consumer;
mod producer;

use andiron_protocol::schema::Json;

use crate::clock::now_ms;
use crate::print::print_line;
pub(super) use consumer::{PARSER as CONSUMER, run as run_consumer};
pub(super) use producer::{PARSER as PRODUCER, run as run_producer};

/// Prints an event.
fn event(name: &str, fields: Vec<(&str, Json)>) {
    let mut members = vec![("timestamp", Json::Whole(now_ms())), ("name", Json::text(name))];
    members.extend(fields);
    print_line(object(members));
}

fn object(members: Vec<(&str, Json)>) -> Json {
    Json::Object(members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
}

fn text(value: Option<&str>) -> Json {
    value.map_or(Json::Null, Json::text)
}
