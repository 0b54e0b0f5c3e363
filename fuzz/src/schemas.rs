//! The schema registry, asked through its API. The first byte of an input says in which language its schemas are; they follow,
//! with a byte 0xff between them, which no text has.

use andiron_registry::rest::{HttpAnswer, HttpRequest, Next, route};
use andiron_registry::{Record, Registry};
use andiron_replication::machine::{ReplicatedMachine, Ticket};

use crate::memory::{Allowance, within};

const LANGUAGES: [&str; 3] = ["AVRO", "JSON", "PROTOBUF"];
const SEPARATOR: u8 = 0xff;
const SCHEMAS_MAX: usize = 4;

/// What each byte of an input may take: a type in a table of types for every schema that is compared.
const BYTES_PER_BYTE: usize = 64 << 10;
/// Google's types, and a pattern that is being compiled.
const SMALL_BYTES: usize = 32 << 20;

struct Server {
    replicated: ReplicatedMachine<Registry>,
    log: Vec<Record>,
}

impl Server {
    fn reading(log: Vec<Record>) -> Server {
        let mut machine = Registry::default();
        for record in &log {
            machine.apply(record).unwrap_or_else(|why| panic!("{record:?} is not read again: {why}"));
        }
        Server { replicated: ReplicatedMachine::new(machine, log.len() as i64), log }
    }

    fn ask(&mut self, method: &str, path: &str, query: &str, body: &str) -> HttpAnswer {
        let request = HttpRequest { method, path, query, body: body.as_bytes(), ..HttpRequest::default() };
        let (change, media) = match route(&request, self.replicated.view(), "cluster") {
            Next::Answer(answer) => return answer,
            Next::Change(change, media) => (change, media),
        };
        let log = &mut self.log;
        let outcome = self.replicated.request(0, Ticket(1), change, |records| {
            log.extend_from_slice(records);
            Ok((log.len() - records.len()) as i64)
        });
        let committed = self.replicated.committed(self.log.len() as i64);
        match outcome.replies.into_iter().chain(committed).next() {
            Some((_, answer)) => media.answer(answer),
            None => panic!("{method} {path} is not answered"),
        }
    }
}

/// A text as JSON has it.
fn quoted(text: &str) -> String {
    let mut quoted = "\"".to_owned();
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            c if c < ' ' => quoted.push_str(&format!("\\u{:04x}", c as u32)),
            c => quoted.push(c),
        }
    }
    quoted + "\""
}

/// Registers and compares the schemas.
pub fn schemas(data: &[u8]) {
    let total = SMALL_BYTES + BYTES_PER_BYTE * data.len();
    within(Allowance { single: SMALL_BYTES, total }, || run(data));
}

fn run(data: &[u8]) {
    let Some((language, data)) = data.split_first() else { return };
    let language = LANGUAGES[usize::from(*language) % LANGUAGES.len()];
    let mut server = Server::reading(Vec::new());
    server.ask("PUT", "/config", "", r#"{"compatibility":"NONE"}"#);
    for text in data.split(|byte| *byte == SEPARATOR).take(SCHEMAS_MAX) {
        let Ok(text) = std::str::from_utf8(text) else { continue };
        let body = format!(r#"{{"schemaType":"{language}","schema":{}}}"#, quoted(text));
        server.ask("POST", "/compatibility/subjects/s/versions", "verbose=true", &body);
        let given = server.ask("POST", "/subjects/s/versions", "", &body);
        if given.status != 200 {
            assert!(given.status == 422 || given.status == 400, "{body}: {given:?}");
            continue;
        }
        let again = server.ask("POST", "/subjects/s/versions", "", &body);
        assert_eq!(again.body, given.body, "another id for {body}");
        let itself = server.ask("POST", "/compatibility/subjects/s/versions/latest", "verbose=true", &body);
        assert!(itself.body.contains("\"is_compatible\":true"), "{body} does not read its own data: {}", itself.body);
        server.ask("POST", "/subjects/normal/versions", "normalize=true", &body);
    }
    if cfg!(feature = "planted") {
        server.log.truncate(2);
    }
    let told = |server: &mut Server| server.ask("GET", "/schemas", "deleted=true", "");
    let mut restarted = Server::reading(server.log.clone());
    assert_eq!(told(&mut restarted), told(&mut server), "the log says otherwise");
}
