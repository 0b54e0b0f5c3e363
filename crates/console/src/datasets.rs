//! Finds topics and tables in Spark's descriptions of sources and sinks.

use andiron_client::TopicPartition;

use crate::host::{Dataset, Kind};

impl Dataset {
    fn new(kind: Kind, name: &str) -> Dataset {
        Dataset { kind, name: name.to_owned(), rows_per_second: None, offsets: Vec::new() }
    }

    /// A topic that was read up to these offsets of its partitions.
    pub fn topic(name: &str, offsets: impl IntoIterator<Item = (i32, i64)>) -> Dataset {
        let offsets = offsets.into_iter().map(|(partition, offset)| (TopicPartition::new(name, partition), offset));
        Dataset { offsets: offsets.collect(), ..Dataset::new(Kind::Topic, name) }
    }

    /// The topics to which a source subscribes by name, or else the source itself.
    pub fn of_source(description: &str) -> Vec<Dataset> {
        match description.strip_prefix("KafkaV2[Subscribe[") {
            Some(names) => names.trim_end_matches(']').split(", ").map(|name| Dataset::topic(name, [])).collect(),
            None => vec![described(description)],
        }
    }

    pub fn of_sink(description: &str, topic: Option<&str>) -> Dataset {
        topic.map_or_else(|| described(description), |topic| Dataset::topic(topic, []))
    }
}

/// A description is the name of a class, perhaps with a path, a name or options in brackets.
fn described(description: &str) -> Dataset {
    let (class, rest) = description.split_once(['[', '(']).unwrap_or((description, ""));
    let argument = rest.strip_suffix([']', ')']).unwrap_or(rest);
    match class.rsplit(['.', '$', '@']).find(|part| !part.is_empty()).unwrap_or(class) {
        "DeltaSource" | "DeltaSink" | "FileStreamSource" | "FileSink" => Dataset::new(Kind::Table, &location(argument)),
        "IcebergSource" | "IcebergSink" if argument.contains('/') => Dataset::new(Kind::Table, &location(argument)),
        "IcebergSource" | "IcebergSink" => Dataset::new(Kind::Table, &argument.replace('`', "")),
        "CassandraTable" | "MongoTable" => Dataset::new(Kind::Table, argument),
        class => Dataset::new(Kind::Other, class),
    }
}

/// One spelling for the reader and the writer of a table. The engine process has this process' working directory.
fn location(text: &str) -> String {
    let path = text.trim_start_matches("file://").trim_start_matches("file:").trim_end_matches('/');
    let absolute = std::path::absolute(path).ok().filter(|_| !path.contains("://"));
    absolute.map_or_else(|| path.to_owned(), |absolute| absolute.display().to_string())
}
