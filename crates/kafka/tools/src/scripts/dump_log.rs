//! `kafka-dump-log`: prints the files of a log directory, and the mismatches between a log and its indexes. The output
//! is Apache Kafka's, and it stops at the same place in a corrupt file.

mod batches;
mod decoder;
mod findings;
mod index;
mod log;

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use andiron_storage::inspect;

use crate::args::options::{ParsedArgs, ToolSpec, flag, maybe_value, value};
use crate::clients::schema_records::{self, RecordDecoder};
use crate::failure::{JavaException, ToolExit};
use decoder::{Decoder, Plain};
use findings::Findings;

const STRING_DECODER: &str = "org.apache.kafka.tools.api.StringDecoder";

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-dump-log",
    about: "This tool helps to parse a log file and dump its contents to the console, useful for debugging a seemingly corrupt log segment.",
    flags: &[
        value("files", "file1, file2, ...", "REQUIRED: comma-separated files to dump."),
        flag("print-data-log", "Show keys and values too; every decoder implies it."),
        flag("deep-iteration", "Show every record, not only the batches; implied by --print-data-log."),
        flag("verify-index-only", "Verify indexes against their log without printing them."),
        flag("index-sanity-check", "Only run the index sanity check that a broker runs at startup."),
        value("max-message-size", "bytes", "The largest batch that an index may point to (5242880)."),
        value("max-bytes", "bytes", "Maximum number of bytes to read from each log."),
        maybe_value(
            "value-decoder-class",
            "class",
            "How values are shown: StringDecoder, IntegerDecoder or LongDecoder of org.apache.kafka.tools.api.",
        ),
        maybe_value("key-decoder-class", "class", "As --value-decoder-class, for keys."),
        flag("offsets-decoder", "Show records of __consumer_offsets."),
        flag("transaction-log-decoder", "Show records of __transaction_state."),
        flag("cluster-metadata-decoder", "Show records of the metadata log."),
        flag("remote-log-metadata-decoder", "Not supported; Apache Kafka's own tool reads these records."),
        flag("share-group-state-decoder", "Show records of __share_group_state."),
        flag("skip-record-metadata", "Show keys and values only, and nothing of control records."),
        value(
            "schema-registry",
            "url",
            "Show Avro, Protobuf and JSON Schema records as JSON, by the schemas of this registry.",
        ),
        value("command-config", "file", "A file with the credentials and TLS settings for the registry."),
    ],
    json: false,
};

pub(super) fn run(args: &[String]) -> u8 {
    SPEC.end(execute(args), JavaException::report_uncaught)
}

fn execute(args: &[String]) -> Result<(), ToolExit> {
    let opts = SPEC.parse(args)?;
    SPEC.handle_help_and_version(&opts)?;
    opts.require(&["files"])?;
    let mut out = BufWriter::with_capacity(1 << 16, io::stdout().lock());
    let done = dump(&Options { opts: &opts }, &mut out, &mut io::stderr().lock());
    let flushed = checked_write(out.flush());
    done.and(flushed)?;
    Ok(())
}

/// As in Kafka's tool, an option's value is parsed only when it is needed.
#[derive(Debug)]
struct Options<'a> {
    opts: &'a ParsedArgs,
}

impl Options<'_> {
    fn has(&self, name: &str) -> bool {
        self.opts.has(name)
    }

    fn files(&self) -> Result<Vec<String>, JavaException> {
        let mut files: Vec<String> =
            self.opts.one("files")?.unwrap_or_default().split(',').map(str::to_owned).collect();
        while files.len() > 1 && files.last().is_some_and(String::is_empty) {
            files.pop();
        }
        Ok(files)
    }

    fn print_data_log(&self) -> bool {
        self.opts.any(&[
            "print-data-log",
            "schema-registry",
            "offsets-decoder",
            "transaction-log-decoder",
            "cluster-metadata-decoder",
            "remote-log-metadata-decoder",
            "value-decoder-class",
            "key-decoder-class",
            "share-group-state-decoder",
        ])
    }

    fn max_message_size(&self) -> Result<i32, JavaException> {
        Ok(self.opts.int("max-message-size")?.unwrap_or(5 << 20))
    }

    fn max_bytes(&self) -> Result<i32, JavaException> {
        Ok(self.opts.int("max-bytes")?.unwrap_or(i32::MAX))
    }

    fn registry(&self) -> Result<Option<RecordDecoder>, JavaException> {
        let Some(url) = self.opts.one("schema-registry")? else { return Ok(None) };
        schema_records::decoder(url, &crate::clients::session::command_config(self.opts)?.into_iter().collect())
            .map(Some)
    }

    fn decoder(&self) -> Result<Decoder, JavaException> {
        let topics = [
            ("offsets-decoder", Decoder::Offsets),
            ("transaction-log-decoder", Decoder::TransactionLog),
            ("cluster-metadata-decoder", Decoder::ClusterMetadata),
        ];
        if let Some((_, decoder)) = topics.iter().find(|(name, _)| self.has(name)) {
            return Ok(*decoder);
        }
        if self.has("remote-log-metadata-decoder") {
            let text = "--remote-log-metadata-decoder is not supported; Apache Kafka's own tool reads these records";
            return Err(JavaException::new("java.lang.UnsupportedOperationException", text));
        }
        if self.has("share-group-state-decoder") {
            return Ok(Decoder::ShareGroupState);
        }
        let value = Plain::of_class(self.opts.one("value-decoder-class")?.unwrap_or(STRING_DECODER))?;
        let key = Plain::of_class(self.opts.one("key-decoder-class")?.unwrap_or(STRING_DECODER))?;
        Ok(Decoder::Plain { key, value })
    }
}

/// Dumps each file, and then prints the mismatches to `err`.
fn dump(options: &Options<'_>, out: &mut dyn Write, err: &mut dyn Write) -> Result<(), JavaException> {
    let mut findings = Findings::default();
    for file in &options.files()? {
        let shown = java_path(file);
        checked_write(writeln!(out, "Dumping {shown}"))?;
        let path = Path::new(&shown);
        let name = shown.rsplit('/').next().unwrap_or_default();
        match name.rsplit_once('.').map(|(_, suffix)| suffix) {
            Some("log" | "checkpoint") => log::dump(path, options, out, &mut findings)?,
            Some("index") => index::dump_offsets(path, &shown, options, out, &mut findings)?,
            Some("timeindex") => index::dump_times(path, &shown, options, out, &mut findings)?,
            Some("snapshot") => dump_producers(path, out, err)?,
            Some("txnindex") => dump_aborted(path, out)?,
            _ => checked_write(writeln!(err, "Ignoring unknown file {shown}"))?,
        }
    }
    checked_write(out.flush())?;
    checked_write(findings.print(err))
}

fn dump_producers(path: &Path, out: &mut dyn Write, err: &mut dyn Write) -> Result<(), JavaException> {
    let producers = match inspect::producers(&read(path)?) {
        Ok(producers) => producers,
        Err(fault) => return checked_write(writeln!(err, "{fault}")),
    };
    for (id, producer) in producers {
        let first_offset = match producer.current_txn_first_offset {
            Some(offset) => format!("OptionalLong[{offset}]"),
            None => "OptionalLong.empty".to_owned(),
        };
        checked_write(write!(
            out,
            "producerId: {id} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: {first_offset} lastTimestamp: {}",
            producer.epoch, producer.coordinator_epoch, producer.last_timestamp
        ))?;

        if let Some(batch) = producer.batches.first() {
            checked_write(write!(
                out,
                " firstSequence: {} lastSequence: {} lastOffset: {} offsetDelta: {} timestamp: {}",
                batch.first_sequence(),
                batch.last_sequence,
                batch.last_offset,
                batch.offset_delta,
                batch.timestamp
            ))?;
        }
        checked_write(writeln!(out))?;
    }
    Ok(())
}

fn dump_aborted(path: &Path, out: &mut dyn Write) -> Result<(), JavaException> {
    base_offset(path)?;
    // A missing transaction index has no entries.
    if !path.exists() {
        return Ok(());
    }
    let entries = inspect::aborted_transactions(&read(path)?);
    if let Some((version, _)) = entries.iter().find(|(version, _)| *version > 0) {
        let file = absolute(path);
        let text = format!(
            "Unexpected aborted transaction version {version} in transaction index {}, current version is 0",
            file.display()
        );
        return Err(JavaException::new("org.apache.kafka.common.KafkaException", text));
    }
    for (version, aborted) in entries {
        checked_write(writeln!(
            out,
            "version: {version} producerId: {} firstOffset: {} lastOffset: {} lastStableOffset: {}",
            aborted.producer_id, aborted.first_offset, aborted.last_offset, aborted.last_stable_offset
        ))?;
    }
    Ok(())
}

/// The exception for a file that cannot be opened or read.
fn io_exception(path: &Path, error: &io::Error) -> JavaException {
    let path = path.display().to_string();
    match error.kind() {
        io::ErrorKind::NotFound => JavaException::new("java.nio.file.NoSuchFileException", path),
        io::ErrorKind::PermissionDenied => JavaException::new("java.nio.file.AccessDeniedException", path),
        _ => JavaException::new("java.io.IOException", format!("{path}: {error}")),
    }
}

fn read(path: &Path) -> Result<Vec<u8>, JavaException> {
    std::fs::read(path).map_err(|error| io_exception(path, &error))
}

/// The base offset in the name of a segment's file.
fn base_offset(path: &Path) -> Result<i64, JavaException> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let digits = name.split('.').next().unwrap_or_default();
    digits.parse().map_err(|_| JavaException::number_format(digits))
}

/// Normalises a path as `java.io.File` does: no repeated or trailing slashes.
fn java_path(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if c != '/' || !out.ends_with('/') {
            out.push(c);
        }
    }
    if out.len() > 1 && out.ends_with('/') {
        out.pop();
    }
    out
}

fn absolute(path: &Path) -> PathBuf {
    match std::env::current_dir() {
        Ok(current_dir) if path.is_relative() => current_dir.join(path),
        _ => path.to_path_buf(),
    }
}

/// Turns a write error, such as a closed pipe (`… | head`), into an exception that ends the tool.
fn checked_write(done: io::Result<()>) -> Result<(), JavaException> {
    done.map_err(JavaException::io)
}

#[cfg(test)]
mod tests;
