//! Tests of the REST API, on a registry with an in-memory log.

mod deletion;
mod registering;
mod settings;

use andiron_replication::machine::{ReplicatedMachine, Ticket};
use andiron_schemas::json::Json;

use super::{HttpAnswer, HttpRequest, Next, route};
use crate::machine::Registry;
use crate::record::Record;

/// A registry with an in-memory log.
struct Server {
    replicated: ReplicatedMachine<Registry>,
    log: Vec<Record>,
}

impl Server {
    fn new() -> Server {
        Server { replicated: ReplicatedMachine::new(Registry::default(), 0), log: Vec::new() }
    }

    /// A new registry that has replayed the same log.
    fn restarted(&self) -> Server {
        let mut machine = Registry::default();
        self.log.iter().for_each(|record| machine.apply(record).unwrap());
        Server { replicated: ReplicatedMachine::new(machine, self.log.len() as i64), log: self.log.clone() }
    }

    fn send(&mut self, request: &HttpRequest<'_>) -> HttpAnswer {
        match route(request, self.replicated.view(), "cluster") {
            Next::Answer(answer) => answer,
            Next::Change(change, media) => {
                let log = &mut self.log;
                let outcome = self.replicated.request(1_000, Ticket(1), change, |records| {
                    log.extend_from_slice(records);
                    Ok((log.len() - records.len()) as i64)
                });
                let committed = self.replicated.committed(self.log.len() as i64);
                let (_, answer) = outcome.replies.into_iter().chain(committed).next().unwrap();
                media.answer(answer)
            }
        }
    }

    /// Sends a request and returns the status and body of the response.
    fn call(&mut self, method: &str, path: &str, body: &str) -> (u16, String) {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let answer = self.send(&HttpRequest { method, path, query, body: body.as_bytes(), ..HttpRequest::default() });
        (answer.status, answer.body)
    }

    fn get(&mut self, path: &str) -> String {
        let (status, body) = self.call("GET", path, "");
        assert_eq!(status, 200, "GET {path}: {body}");
        body
    }

    /// Registers an Avro schema and returns its id.
    fn register(&mut self, subject: &str, schema: &str) -> i64 {
        let (status, body) = self.call("POST", &format!("/subjects/{subject}/versions"), &request(schema, ""));
        assert_eq!(status, 200, "{schema}: {body}");
        Json::parse(&body).unwrap().get("id").and_then(Json::as_int).unwrap()
    }

    fn error(&mut self, method: &str, path: &str, body: &str) -> (i64, String) {
        let (status, body) = self.call(method, path, body);
        let json = Json::parse(&body).unwrap();
        let code: i64 =
            json.get("error_code").and_then(Json::as_int).unwrap_or_else(|| panic!("{method} {path}: {body}"));
        let expected = if code >= 1000 { code / 100 } else { code };
        assert_eq!(i64::from(status), expected, "{body}");
        (code, json.get("message").and_then(Json::as_str).unwrap().to_owned())
    }
}

/// The body of a request about a schema.
fn request(schema: &str, more: &str) -> String {
    let mut body = "{\"schema\":".to_owned();
    andiron_schemas::json::write_string(schema, &mut body);
    body + more + "}"
}

fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)
}

const A: &str = r#"{"name":"a","type":"int"}"#;

#[test]
fn the_media_type_is_negotiated() {
    let mut server = Server::new();
    let request = |accept| HttpRequest { method: "GET", path: "/subjects", accept, ..HttpRequest::default() };
    for (accept, expected) in [
        (None, "application/vnd.schemaregistry.v1+json"),
        (Some("*/*"), "application/vnd.schemaregistry.v1+json"),
        (Some("application/json"), "application/json"),
        (Some("application/vnd.schemaregistry+json, application/json; q=0.9"), "application/vnd.schemaregistry+json"),
        (
            Some(
                "application/vnd.schemaregistry.v1+json, application/vnd.schemaregistry+json; q=0.9, application/json; q=0.5",
            ),
            "application/vnd.schemaregistry.v1+json",
        ),
    ] {
        let answer = server.send(&request(accept));
        assert_eq!((answer.status, answer.content_type, answer.body.as_str()), (200, expected, "[]"));
    }

    assert_eq!(server.send(&request(Some("text/html"))).status, 406);
    let text = HttpRequest {
        method: "POST",
        path: "/subjects/a/versions",
        content_type: Some("text/plain"),
        ..HttpRequest::default()
    };
    assert_eq!(server.send(&text).status, 415);
}

#[test]
fn unknown_paths_methods_and_bodies_are_refused() {
    let mut server = Server::new();
    assert_eq!(server.error("GET", "/nothing", ""), (404, "HTTP 404 Not Found".to_owned()));
    assert_eq!(server.error("GET", "/associations/resources/-/t?resourceType=topic", "").0, 404);
    assert_eq!(server.error("DELETE", "/subjects", ""), (405, "HTTP 405 Method Not Allowed".to_owned()));
    assert_eq!(server.error("POST", "/subjects/a/versions", "{").0, 400);
    assert_eq!(server.error("POST", "/subjects/a/versions", "[]").0, 400);
    assert_eq!(server.error("GET", "/schemas/ids/x", "").0, 404);
    let large = vec![b' '; crate::limits::BODY_BYTES_MAX + 1];
    let request = HttpRequest { method: "POST", path: "/subjects/a/versions", body: &large, ..HttpRequest::default() };
    assert!(server.send(&request).body.contains("42209"));
}

#[test]
fn metadata_endpoints_describe_the_server() {
    let mut server = Server::new();
    assert_eq!(server.get("/"), "{}");
    assert_eq!(server.call("POST", "/", ""), (200, "{}".to_owned()));
    assert_eq!(server.get("/schemas/types"), r#"["JSON","PROTOBUF","AVRO"]"#);
    assert_eq!(
        server.get("/v1/metadata/id"),
        r#"{"scope":{"path":[],"clusters":{"kafka-cluster":"cluster","schema-registry-cluster":"schema-registry"}}}"#
    );
    assert!(server.get("/v1/metadata/version").contains("\"version\":\"8.3.1\""));
}
