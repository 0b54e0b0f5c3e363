//! What a stranger sends to a port, on the whole way until a handler sees it: the size in front, the header, the walk that
//! bounds every length, and the decoder, of every API that is offered and in every version of it.

use andiron_jobs::coordinator::{Call, JobCoordinator};
use andiron_jobs::record::Record;
use andiron_protocol::api;
use andiron_protocol::frame;
use andiron_protocol::guard;
use andiron_protocol::limits::REQUEST_BYTES_MIN;
use andiron_protocol::messages::{ApiKey, RequestKind};
use andiron_replication::machine::{StateMachine as _, Ticket};
use bytes::Bytes;

use crate::memory::{Allowance, within};

/// The default of `socket.request.max.bytes`.
const REQUEST_BYTES_MAX: usize = 100 << 20;

/// A decoded request is larger than its frame, because an element of two bytes becomes a structure; but the guard has seen
/// every element, so that it is larger by a factor and not by what a length claims. The leanest is a topic of Metadata: an
/// empty name and no tagged fields are two bytes, and 104 in memory.
const SINGLE_FACTOR: usize = 64;
/// All that a request is decoded into. An unknown tagged field makes a node of a tree, some 500 bytes, out of five.
const TOTAL_FACTOR: usize = 160;
/// What is said of a frame that is refused.
const SAID_BYTES: usize = 2 << 10;

/// The API key of a request that a broker forwards to the coordinator of jobs, and the bytes before its JSON.
const JOBS_KEY: [u8; 2] = 32_002_i16.to_be_bytes();
const JOBS_HEADER_BYTES: usize = 12;

fn allowance(frame: usize) -> Allowance {
    Allowance { single: SINGLE_FACTOR * frame + SAID_BYTES, total: TOTAL_FACTOR * frame + SAID_BYTES }
}

/// Reads `data` as what arrives on a connection.
pub fn frame(data: &[u8]) {
    let Some((prefix, rest)) = data.split_first_chunk::<4>() else { return };
    let Ok(announced) = frame::length(*prefix, REQUEST_BYTES_MAX) else { return };
    assert!((REQUEST_BYTES_MIN..=REQUEST_BYTES_MAX).contains(&announced));
    // The listener would wait for the rest of the frame; here it is truncated.
    let frame = Bytes::copy_from_slice(&rest[..announced.min(rest.len())]);
    if frame.starts_with(&JOBS_KEY) {
        return jobs(frame.get(JOBS_HEADER_BYTES..).unwrap_or_default());
    }
    let allowed = allowance(frame.len());
    let Ok((header, body)) = within(allowed, || frame::read(frame)) else { return };
    assert!(body.len() <= rest.len());
    let Some(offered) = api::find(api::BROKER, header.key).or_else(|| api::find(api::CONTROLLER, header.key)) else {
        return;
    };
    for version in offered.min..=offered.max {
        within(allowed, || decode(offered.key, version, body.clone()));
    }
}

/// Gives each line to a coordinator as a request. Whatever it stores must be read back unchanged.
fn jobs(lines: &[u8]) {
    let (mut coordinator, mut offset) = (JobCoordinator::default(), 0);
    for (second, line) in (0..).zip(lines.split(|byte| *byte == b'\n')) {
        let Ok(request) = serde_json::from_slice(line) else { continue };
        for record in coordinator.handle(1_000 * second, Ticket(1), Call { request, is_replicated: true }).records {
            let read = record.encode().and_then(|(key, value)| Record::decode(&key, value.as_deref()));
            assert_eq!(read.ok().flatten().as_ref(), Some(&record));
            coordinator.replay(offset, &record);
            offset += 1;
        }
    }
}

/// The two steps of `frame::decode`, of whichever request it is.
fn decode(key: ApiKey, version: i16, mut body: Bytes) {
    let walked = match guard::check(key, version, &body) {
        Ok(walked) => walked,
        Err(_) if cfg!(feature = "planted") => 0,
        Err(_) => return,
    };
    let before = body.len();
    if RequestKind::decode(key, &mut body, version).is_ok() && !cfg!(feature = "planted") {
        assert_eq!(
            before - body.len(),
            walked,
            "{key:?} version {version}: the guard has walked another way than the decoder"
        );
    }
}
