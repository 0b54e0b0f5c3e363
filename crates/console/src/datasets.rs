//! The topics and tables that the console shows for the sources and sinks of queries.

use andiron_client::TopicPartition;
use andiron_jobs::endpoint::Endpoint;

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

    /// At least one. `description` is the text of progress reports, which labels an endpoint without a name.
    pub fn of(endpoint: &Endpoint, description: &str) -> Vec<Dataset> {
        match (endpoint, endpoint.locations()) {
            (Endpoint::Topics { names, .. }, _) if !names.is_empty() => {
                names.iter().map(|name| Dataset::topic(name, [])).collect()
            }
            (Endpoint::Table { name: Some(name), .. } | Endpoint::Database { table: Some(name) }, _) => {
                vec![Dataset::new(Kind::Table, name)]
            }
            (_, [folder, ..]) => vec![Dataset::new(Kind::Table, &location(folder))],
            (_, []) => vec![Dataset::new(Kind::Other, label(description))],
        }
    }
}

/// The name of the class, without its package and the options in brackets.
fn label(description: &str) -> &str {
    let (class, _) = description.split_once(['[', '(']).unwrap_or((description, ""));
    class.rsplit(['.', '$', '@']).find(|part| !part.is_empty()).unwrap_or(class)
}

/// One spelling for the reader and the writer of a table. The engine process has this process' working directory.
fn location(text: &str) -> String {
    let path = text.trim_start_matches("file://").trim_start_matches("file:").trim_end_matches('/');
    let absolute = std::path::absolute(path).ok().filter(|_| !path.contains("://"));
    absolute.map_or_else(|| path.to_owned(), |absolute| absolute.display().to_string())
}
