//! A file system that is full: one line says so, readers go on, and producers do when there is space, without a restart.

use std::io::Write as _;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};

use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{BatchBuilder, BatchOptions};
use andiron_protocol::messages::CreateTopicsRequest;
use andiron_protocol::messages::create_topics_request::CreatableTopic;
use bytes::Bytes;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber, span};

use crate::node::{Fixture, START, name_of};
use crate::produce_and_fetch::{count, fetch_request, produce};

/// A small file system, there for as long as this is.
struct Mount<'a>(&'a Path);

impl<'a> Mount<'a> {
    /// None, with the reason on the test's output, where it cannot be mounted.
    fn new(at: &'a Path) -> Option<Self> {
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", "size=16m", "tmpfs"]).arg(at).output();
        match mounted {
            Ok(output) if output.status.success() => Some(Mount(at)),
            Ok(output) => {
                println!("skipped: {}", String::from_utf8_lossy(&output.stderr));
                None
            }
            Err(error) => {
                println!("skipped: mount: {error}");
                None
            }
        }
    }
}

impl Drop for Mount<'_> {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(self.0).status();
    }
}

/// What this thread logs from warnings on.
#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<String>>>);

impl Lines {
    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

struct Text(String);

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        self.0 += &format!("{field}={value:?} ");
    }
}

impl Subscriber for Lines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::WARN
    }

    fn new_span(&self, _span: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _span: &span::Id, _values: &span::Record<'_>) {}

    fn record_follows_from(&self, _span: &span::Id, _follows: &span::Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut text = Text(String::new());
        event.record(&mut text);
        self.0.lock().unwrap().push(text.0);
    }

    fn enter(&self, _span: &span::Id) {}

    fn exit(&self, _span: &span::Id) {}
}

fn large() -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(START, Some(b"key"), Some(&[b'v'; 100_000]));
    builder.build().unwrap()
}

/// Appends until it is refused; how many were taken.
fn fill(f: &mut Fixture) -> i64 {
    for taken in 0.. {
        f.now += 100;
        let answer = produce(f, large());
        if answer.error_code != 0 {
            assert_eq!(ErrorCode::from_code(answer.error_code), Some(ErrorCode::KafkaStorageError));
            return taken;
        }
    }
    unreachable!()
}

fn read(f: &Fixture) -> i64 {
    let mut at = 0;
    loop {
        let answer = f.ask(11, &fetch_request(at, 0, (0, -1)));
        assert_eq!(answer.responses[0].partitions[0].error_code, 0);
        match i64::from(count(&answer)) {
            0 => return at,
            more => at += more,
        }
    }
}

#[test]
fn a_full_file_system_gives_one_line_and_takes_records_again_when_there_is_space() {
    let folder = tempfile::tempdir().unwrap();
    let Some(_mounted) = Mount::new(folder.path()) else { return };
    let filler = folder.path().join("filler");
    let mut f = Fixture::with(&[("log.dirs", &folder.path().join("log").display().to_string())]);
    let lines = Lines::default();
    let _logged = tracing::subscriber::set_default(lines.clone());
    f.metadata(&["orders"]);
    let mut taken = fill(&mut f);
    assert!(taken > 100, "{taken}");
    for _ in 0..100 {
        f.now += 10;
        assert_ne!(produce(&f, large()).error_code, 0);
        f.node.tick(f.now);
        f.node.run_maintenance(f.now);
    }
    assert_eq!(read(&f), taken);
    let said = lines.take();
    assert!(matches!(&said[..], [one] if one.contains("delete topics or records")), "{said:?}");

    // Another process uses up the space reserved for the broker.
    let mut file = std::fs::File::create(&filler).unwrap();
    while file.write(&[1; 4_096]).is_ok() {}
    let create = |f: &Fixture| {
        let new =
            CreatableTopic::default().with_name(name_of("more")).with_num_partitions(1).with_replication_factor(1);
        let request = CreateTopicsRequest::default().with_topics(vec![new]).with_timeout_ms(1_000);
        ErrorCode::from_code(f.ask(7, &request).topics[0].error_code)
    };
    // The last page of the metadata's log may have space for it.
    let created = create(&f);
    assert!(matches!(created, Some(ErrorCode::KafkaStorageError | ErrorCode::None)), "{created:?}");
    for _ in 0..100 {
        f.now += 1_000;
        f.node.tick(f.now);
        f.node.run_maintenance(f.now);
    }
    assert_eq!((read(&f), lines.take()), (taken, Vec::new()));

    drop(file);
    std::fs::remove_file(&filler).unwrap();
    f.now += 1_000;
    let created = create(&f);
    assert!(matches!(created, Some(ErrorCode::None | ErrorCode::TopicAlreadyExists)), "{created:?}");
    f.node.run_maintenance(f.now);
    assert!(folder.path().join("log/more-0").exists(), "its log is opened when there is space");
    // The space is as it was before: too little, or, beside the mark, just enough to go on for a moment.
    taken += fill(&mut f);
    Command::new("mount").args(["-o", "remount,size=24m"]).arg(folder.path()).status().unwrap();
    f.now += 1_000;
    let more = fill(&mut f);
    assert!(more > 50, "{more}");
    taken += more;
    assert_eq!((read(&f), lines.take().len() <= 2), (taken, true), "one line for each time");
    f.restart();
    assert_eq!(read(&f), taken);
}
