//! The format of the file sink's log, and the files that a reader finds through it.
#![allow(clippy::disallowed_methods, reason = "tests prepare and inspect files")]

use super::compact_log::encode;
use super::*;

#[test]
fn an_entry_is_a_version_and_a_line_per_file() {
    let file = SinkFile {
        path: "file:///out/part-0.parquet".to_owned(),
        size: 7,
        is_dir: false,
        modification_time: 5,
        block_replication: 1,
        block_size: 33_554_432,
        action: "add".to_owned(),
    };
    let text = "v1\n{\"path\":\"file:///out/part-0.parquet\",\"size\":7,\"isDir\":false,\"modificationTime\":5,\"blockReplication\":1,\"blockSize\":33554432,\"action\":\"add\"}";
    assert_eq!(encode(std::slice::from_ref(&file)), text);
    assert_eq!(decode::<SinkFile>(text).unwrap(), [file]);
    assert!(decode::<SinkFile>("v2\n").is_err());
}

#[test]
fn a_reader_starts_at_the_last_compacted_entry() {
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(committed_files(folder.path()).unwrap(), None);
    let log = folder.path().join(METADATA_FOLDER);
    std::fs::create_dir(&log).unwrap();
    let entry = |name: &str, files: &[&str]| {
        let files: Vec<SinkFile> = files.iter().map(|f| sink_file(&PathBuf::from(f).into(), 1)).collect();
        std::fs::write(log.join(name), encode(&files)).unwrap();
    };
    entry("8", &["/o/a"]);
    entry("9.compact", &["/o/a", "/o/b"]);
    entry("10", &["/o/c"]);
    std::fs::write(log.join(".10.crc"), "x").unwrap();
    let files = committed_files(folder.path()).unwrap().unwrap();
    assert_eq!(files, [PathBuf::from("/o/a"), PathBuf::from("/o/b"), PathBuf::from("/o/c")]);
}

#[test]
fn paths_are_escaped_as_in_a_uri_and_older_entries_are_found_too() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join(METADATA_FOLDER);
    std::fs::create_dir(&log).unwrap();
    let names = ["a b%20ü.parquet", "c d%25.parquet"].map(|name| folder.path().join(name));
    names.iter().for_each(|name| std::fs::write(name, "x").unwrap());
    let escaped = sink_file(&names[0].clone().into(), 1);
    assert!(escaped.path.ends_with("/a%20b%2520ü.parquet"), "{}", escaped.path);
    let plain = SinkFile { path: format!("file://{}", names[1].display()), ..escaped.clone() };
    std::fs::write(log.join("0"), encode(&[escaped, plain])).unwrap();
    assert_eq!(committed_files(folder.path()).unwrap().unwrap(), names);
}
