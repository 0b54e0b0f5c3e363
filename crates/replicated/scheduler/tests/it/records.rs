//! `testdata/records.txt` has records as the first release wrote them: key, a tab, and the value unless it is a tombstone.
//! Every later release must read them. Add lines for new fields, and change none.

use andiron_jobs::api::{Request, Response, State};
use andiron_jobs::record::Record;
use serde_json::{Value, json};

use crate::stage::{Encoded, Stage, load};

fn fixture() -> Vec<Encoded> {
    let record = |line: &str| {
        let (key, value) = line.split_once('\t').map_or((line, None), |(key, value)| (key, Some(value)));
        (key.into(), value.map(Vec::from))
    };
    include_str!("../../testdata/records.txt").lines().map(record).collect()
}

/// Whether `new` is `old`, apart from added fields.
fn extends(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            old.iter().all(|(key, old)| new.get(key).is_some_and(|new| extends(new, old)))
        }
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| extends(new, old))
        }
        _ => new == old,
    }
}

#[test]
fn stored_records_keep_their_keys_and_values() {
    let json = |value: Option<Vec<u8>>| value.map_or(Value::Null, |value| serde_json::from_slice(&value).unwrap());
    for (key, value) in fixture() {
        let (new_key, new_value) = Record::decode(&key, value.as_deref()).unwrap().unwrap().encode().unwrap();
        // Compaction compares the bytes of keys.
        assert_eq!(String::from_utf8(new_key), String::from_utf8(key));
        let (new, old) = (json(new_value), json(value));
        assert!(extends(&new, &old), "{old} has become {new}");
    }
}

#[test]
fn a_coordinator_starts_from_stored_records() {
    let mut stage = Stage::default();
    stage.coordinator = load(&fixture(), true, 0);
    let states: Vec<_> = stage.list().into_iter().map(|job| job.state).collect();
    assert_eq!(states, [State::Waiting, State::Starting, State::Done]);
    let log = stage.call(Request::Log { name: "script".to_owned(), from: 0 });
    assert!(matches!(log, Ok(Response::Log { lines, next: 8 }) if lines.len() == 1));
}

#[test]
fn types_and_fields_of_later_releases_are_skipped() {
    assert_eq!(Record::decode(br#"{"type":"schedule","job":"a"}"#, Some(b"1")).unwrap(), None);
    let value = br#"{"epoch":1,"runLines":0,"lines":[],"level":"info"}"#;
    assert!(Record::decode(br#"{"type":"log","job":"a","first":0}"#, Some(value)).unwrap().is_some());
}

#[test]
fn a_client_of_the_previous_release_may_submit_jobs_with_options() {
    let sent = json!({"require": {"level": 1}});
    let request: Request = serde_json::from_value(sent.clone()).unwrap();
    assert_eq!(serde_json::to_value(&request).unwrap(), sent, "the node passes it on to the coordinator");
    assert_eq!(Stage::default().call(request), Ok(Response::Accepted));
}

#[test]
fn a_heartbeat_has_the_fields_that_a_coordinator_of_the_previous_release_needs() {
    let sent = serde_json::to_value(Stage::default().heartbeat(1)).unwrap();
    assert_eq!(sent["heartbeat"]["level"], 1);
    assert_eq!(sent["heartbeat"]["sharedPaths"], json!([]), "without the field the node would share every folder");
}

#[test]
fn damaged_records_are_errors_or_do_no_harm() {
    let mut refused = 0;
    for (key, value) in fixture() {
        let value = value.unwrap_or_default();
        for (at, byte) in (0..value.len()).flat_map(|at| [(at, b'9'), (at, b'-')]) {
            let mut damaged = value.clone();
            damaged[at] = byte;
            match Record::decode(&key, Some(&damaged)) {
                Ok(_) => drop(load(&[(key.clone(), Some(damaged))], true, 0)),
                Err(_) => refused += 1,
            }
        }
    }
    assert!(refused > 1_000);
}
