//! Tests of the foreachBatch worker protocol, with a stub package in place of PySpark.

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

use bytes::Bytes;

use super::worker::{BatchWorker, Launcher, WorkerSetup};

/// Implements the protocol of PySpark's worker. The "pickled function" is Python source code.
const STAND_IN: &str = r#"
import os, socket, struct, sys, traceback
s = socket.create_connection(("127.0.0.1", int(os.environ["PYTHON_WORKER_FACTORY_PORT"])))
f = s.makefile("rwb", 65536)
def i32(): return struct.unpack("!i", f.read(4))[0]
def text(): return f.read(i32()).decode()
def put(b): f.write(struct.pack("!i", len(b)) + b)
put(os.environ["PYTHON_WORKER_FACTORY_SECRET"].encode()); f.flush()
assert text() == "ok"
f.write(struct.pack("!i", os.getpid())); f.flush()
version, session, command = text(), text(), f.read(i32()).decode()
if version != "3.11":
    f.write(struct.pack("!i", -2)); put(b"Python versions differ"); f.flush(); sys.exit(1)
f.write(struct.pack("!i", 0)); f.flush()
while True:
    frame = text()
    batch = struct.unpack("!q", f.read(8))[0]
    copy = text() if VERSION >= (4, 3) else None
    try:
        exec(command)
    except Exception:
        if VERSION < (4, 0): raise
        f.write(struct.pack("!i", -2)); put(traceback.format_exc().encode()); f.flush(); sys.exit(1)
    f.write(struct.pack("!i", 0)); f.flush()
"#;

fn install(folder: &Path, version: &str) -> OsString {
    let package = folder.join("pyspark/sql/connect/streaming/worker");
    std::fs::create_dir_all(&package).unwrap();
    for parent in package.ancestors().take(5) {
        std::fs::write(parent.join("__init__.py"), "").unwrap();
    }
    std::fs::write(folder.join("pyspark/version.py"), format!("__version__: str = \"{version}\"\n")).unwrap();

    let numbers: Vec<&str> = version.split('.').take(2).collect();
    let stand_in = format!("VERSION = ({}, {})\n{STAND_IN}", numbers[0], numbers[1]);
    std::fs::write(package.join("foreach_batch_worker.py"), stand_in).unwrap();

    // A wrapper of the interpreter that finds the stub before any installed PySpark.
    let script = folder.join("python.sh");
    std::fs::write(&script, format!("#!/bin/sh\nPYTHONPATH={} exec python3 \"$@\"\n", folder.display())).unwrap();
    // A file cannot run while it is open for writing, as it may be in the child that another test has just forked.
    let python = folder.join("python");
    assert!(Command::new("install").args(["-m", "755"]).args([&script, &python]).status().unwrap().success());
    python.into()
}

fn setup(command: &str, python_version: &str) -> WorkerSetup {
    WorkerSetup {
        launcher: Launcher::default(),
        connect_url: "sc://localhost:1".to_owned(),
        user: "me".to_owned(),
        session_id: "the-session".to_owned(),
        python_version: python_version.to_owned(),
        command: Bytes::copy_from_slice(command.as_bytes()),
    }
}

#[tokio::test]
async fn batches_are_sent_in_the_protocol_of_the_installed_pyspark() {
    for (version, copies) in [("3.5.9", false), ("4.2.0", false), ("4.3.0", true), ("5.0.0.dev1", true)] {
        let folder = tempfile::tempdir().unwrap();
        let python = install(folder.path(), version);
        let seen = folder.path().join("seen");
        let body = format!(
            "open({:?}, 'a').write(f'{{session}} {{frame}} {{batch}} {{copy}} {{os.environ[\"SPARK_CONNECT_LOCAL_URL\"]}}\\n')",
            seen.display().to_string()
        );

        let mut worker = BatchWorker::start_with(python, setup(&body, "3.11")).await.unwrap();
        assert_eq!(worker.wants_session_copy(), copies, "{version}");
        assert!(worker.pid() > 0);
        for batch in [0, 1] {
            worker.call("frame", batch, copies.then_some("a-copy")).await.unwrap();
        }

        let copy = if copies { "a-copy" } else { "None" };
        let url = "sc://localhost:1/;user_id=me";
        let expected = format!("the-session frame 0 {copy} {url}\nthe-session frame 1 {copy} {url}\n");
        assert_eq!(std::fs::read_to_string(&seen).unwrap(), expected, "{version}");
        worker.kill().await;
    }
}

#[tokio::test]
async fn exceptions_have_their_traceback_in_pyspark_3_and_4() {
    for version in ["3.5.9", "4.1.0"] {
        let folder = tempfile::tempdir().unwrap();
        let python = install(folder.path(), version);
        let mut worker =
            BatchWorker::start_with(python, setup("raise ValueError('no such order')", "3.11")).await.unwrap();
        let message = worker.call("frame", 0, None).await.unwrap_err().to_string();
        assert!(message.starts_with("Found error inside foreachBatch Python process: Traceback"), "{message}");
        assert!(message.ends_with("ValueError: no such order"), "{message}");
    }
}

#[tokio::test]
async fn crashes_and_failed_starts_are_reported() {
    let folder = tempfile::tempdir().unwrap();
    let python = install(folder.path(), "4.1.0");
    let mut worker = BatchWorker::start_with(python.clone(), setup("os._exit(7)", "3.11")).await.unwrap();
    let message = worker.call("frame", 0, None).await.unwrap_err().to_string();
    assert!(message.starts_with("Python worker exited unexpectedly (crashed)") && message.contains('7'), "{message}");
    let message = BatchWorker::start_with(python, setup("", "3.99")).await.err().unwrap().to_string();
    assert!(message.contains("Python versions differ"), "{message}");
    let message = BatchWorker::start_with("/no/python".into(), setup("", "3.11")).await.err().unwrap().to_string();
    assert!(message.contains("PYSPARK_PYTHON"), "{message}");
}
