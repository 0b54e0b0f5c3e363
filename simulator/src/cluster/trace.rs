//! The readable trace of a run: faults, messages, changes of state and the nodes' own log lines. It is per thread and off
//! by default, and it does not influence the run.

use std::cell::{Cell, RefCell};
use std::fmt::{Arguments, Debug, Write as _};
use std::io::Write as _;

use andiron_protocol::batch::Batches;
use andiron_protocol::frame;
use andiron_protocol::kafka::protocol::Decodable as _;
use andiron_protocol::messages::{ApiKey, RequestKind, ResponseHeader, ResponseKind};
use anyhow::Result;
use bytes::Bytes;
use tracing::subscriber::Interest;
use tracing::{Event, Metadata, Subscriber, field, span};

enum Sink {
    Stdout,
    Buffer(String),
}

thread_local! {
    static SINK: RefCell<Option<Sink>> = const { RefCell::new(None) };
    static TIME: Cell<i64> = const { Cell::new(0) };
    static NODE: Cell<Option<i32>> = const { Cell::new(None) };
}

/// Adds a line. The arguments are evaluated only if the trace is on.
macro_rules! trace {
    ($($argument:tt)*) => {
        if $crate::cluster::trace::is_on() {
            $crate::cluster::trace::write(format_args!($($argument)*));
        }
    };
}
pub(super) use trace;

/// Prints the trace of this thread's runs.
pub fn print() {
    begin(Sink::Stdout);
}

/// Returns the result and the trace of `run`.
pub fn record<T>(run: impl FnOnce() -> T) -> (T, String) {
    begin(Sink::Buffer(String::new()));
    let result = run();
    match SINK.take() {
        Some(Sink::Buffer(lines)) => (result, lines),
        _ => (result, String::new()),
    }
}

fn begin(sink: Sink) {
    // Fails if an earlier trace has installed it.
    let _ = tracing::subscriber::set_global_default(NodeLog);
    SINK.set(Some(sink));
}

pub(super) fn is_on() -> bool {
    SINK.with_borrow(Option::is_some)
}

pub(super) fn set_time(now: i64) {
    TIME.set(now);
}

/// Attributes the log lines of `work` to a node. Other log lines are dropped.
pub(super) fn on_node<T>(id: i32, work: impl FnOnce() -> T) -> T {
    NODE.set(Some(id));
    let result = work();
    NODE.set(None);
    result
}

pub(super) fn write(text: Arguments<'_>) {
    let line = format!("{:>6} {text}\n", TIME.get());
    SINK.with_borrow_mut(|sink| match sink {
        Some(Sink::Buffer(lines)) => lines.push_str(&line),
        // The reader has closed the pipe.
        Some(Sink::Stdout) if std::io::stdout().write_all(line.as_bytes()).is_err() => std::process::exit(1),
        _ => {}
    });
}

pub(super) fn describe_request(api: ApiKey, frame: &Bytes) -> String {
    let decode = || -> Result<String> {
        let (header, mut body) = frame::read(frame.clone())?;
        let mut request = RequestKind::decode(api, &mut body, header.version)?;
        if let RequestKind::Produce(produce) = &mut request {
            let partitions = produce.topic_data.iter_mut().flat_map(|topic| &mut topic.partition_data);
            partitions.for_each(|partition| summarize(&mut partition.records));
        }
        Ok(condense(&request))
    };
    decode().unwrap_or_else(|error| format!("{api:?}({error})"))
}

pub(super) fn describe_response(api: ApiKey, version: i16, frame: &Bytes) -> String {
    let decode = || -> Result<String> {
        let mut body = frame.clone();
        ResponseHeader::decode(&mut body, api.response_header_version(version))?;
        let mut response = ResponseKind::decode(api, &mut body, version)?;
        if let ResponseKind::Fetch(fetch) = &mut response {
            let partitions = fetch.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
            partitions.for_each(|partition| summarize(&mut partition.records));
        }
        if let ResponseKind::ShareFetch(fetch) = &mut response {
            let partitions = fetch.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
            partitions.for_each(|partition| summarize(&mut partition.records));
        }
        Ok(condense(&response))
    };
    decode().unwrap_or_else(|error| format!("{api:?}({error})"))
}

/// Replaces record batches with their offsets, leader epochs and producers (id/epoch/sequence).
fn summarize(records: &mut Option<Bytes>) {
    let mut text = String::new();
    for batch in Batches::new(records.as_deref().unwrap_or_default()).map_while(Result::ok) {
        let header = batch.header;
        let _ = write!(text, "<{}..{}@{}", header.base_offset, header.next_offset(), header.partition_leader_epoch);
        if header.has_producer_id() {
            let _ = write!(text, " by {}/{}/{}", header.producer_id, header.producer_epoch, header.base_sequence);
        }
        text.push('>');
    }
    *records = Some(text.into());
}

/// The debug text of a message without type names and without fields that are empty or -1.
fn condense(message: &dyn Debug) -> String {
    const UNSET: [&str; 10] =
        ["-1", "None", "[]", "{}", "\"\"", "Some(\"\")", "Some(b\"\")", "Some([])", "false", NIL_UUID];
    const NIL_UUID: &str = "00000000-0000-0000-0000-000000000000";
    let without_name = |text: &str| text.trim_end_matches(|c: char| c.is_alphanumeric() || c == '_').len();
    let mut text = String::new();
    for word in format!("{message:?}").split(' ') {
        if word == "{" || word.starts_with('}') {
            text.truncate(text.trim_end_matches([' ', ',']).len());
        }
        if word == "{" {
            text.truncate(without_name(&text));
            text.push('{');
            continue;
        }
        text.push_str(word);
        let field = text.trim_end_matches(',').rsplit_once(": ");
        let is_zero = |name: &str| name.ends_with("error_code") || name.ends_with("throttle_time_ms");
        match field.filter(|(name, value)| UNSET.contains(value) || (*value == "0" && is_zero(name))) {
            Some((name, _)) => text.truncate(without_name(name)),
            None => text.push(' '),
        }
    }
    text.trim_end().to_owned()
}

/// Copies the log lines of the nodes into the trace.
struct NodeLog;

impl Subscriber for NodeLog {
    fn register_callsite(&self, _metadata: &'static Metadata<'static>) -> Interest {
        Interest::sometimes()
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // The progress lines of log recovery depend on the real time.
        let is_reproducible = metadata.target() != "andiron_broker::node::recovery";
        is_on() && is_reproducible && metadata.is_event() && *metadata.level() <= tracing::Level::DEBUG
    }

    fn event(&self, event: &Event<'_>) {
        let Some(id) = NODE.get() else { return };
        let mut text = String::new();
        event.record(&mut |field: &field::Field, value: &dyn Debug| {
            let _ = match field.name() {
                "message" => write!(text, " {value:?}"),
                name => write!(text, " {name}={value:?}"),
            };
        });
        trace!("node{id} {}{text}", event.metadata().level());
    }

    fn new_span(&self, _span: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _span: &span::Id, _values: &span::Record<'_>) {}

    fn record_follows_from(&self, _span: &span::Id, _follows: &span::Id) {}

    fn enter(&self, _span: &span::Id) {}

    fn exit(&self, _span: &span::Id) {}
}
