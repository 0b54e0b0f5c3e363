//! What a streaming query reads and writes. Placement, rewinds and the console decide by it, and never by the text of a
//! progress report. It is stored as JSON, so variants and fields may be added but not renamed.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Endpoint {
    /// Topics of Kafka. There are no names if a pattern or a column chooses them.
    Topics {
        names: Vec<String>,
        /// Whether the query reads only some of their partitions.
        is_assigned: bool,
    },
    Table {
        /// The name of its connector.
        format: String,
        /// Its full name in a catalog of that format.
        name: Option<String>,
        /// Its own folder, and then any other that gets its files. None until a REST catalog has created the table.
        locations: Vec<String>,
    },
    /// Plain files.
    Folder { location: String },
    /// A table or collection of a database server.
    Database { table: Option<String> },
    /// Rows that follow from their offsets.
    Generated,
    /// The function of `foreachBatch`.
    Function,
    /// Has no files that the engine knows of, such as a socket or a data source in Python. A variant of a later release is
    /// read as this one.
    #[serde(other)]
    Other,
}

impl Endpoint {
    /// The topic of a sink; none if a column names it.
    pub fn topic(name: Option<&str>) -> Self {
        Self::Topics { names: Vec::from_iter(name.map(str::to_owned)), is_assigned: false }
    }

    /// A table that has no other name than its path.
    pub fn table_at(format: &str, location: &str) -> Self {
        Self::Table { format: format.to_owned(), name: None, locations: vec![location.to_owned()] }
    }

    /// The paths and URLs of its files.
    pub fn locations(&self) -> &[String] {
        match self {
            Self::Table { locations, .. } => locations,
            Self::Folder { location } => std::slice::from_ref(location),
            Self::Topics { .. } | Self::Database { .. } | Self::Generated | Self::Function | Self::Other => &[],
        }
    }

    /// Its folder, if it is a table of this format.
    pub fn table_location(&self, wanted: &str) -> Option<&str> {
        match self {
            Self::Table { format, locations, .. } if format == wanted => locations.first().map(String::as_str),
            _ => None,
        }
    }

    /// Its name, if it is a single topic.
    pub fn topic_name(&self) -> Option<&str> {
        match self {
            Self::Topics { names, .. } if names.len() == 1 => Some(&names[0]),
            _ => None,
        }
    }

    /// For the records of releases that stored only the text of progress reports: a class, perhaps with an argument in
    /// brackets. No text of a later connector belongs here.
    pub fn of_description(text: &str) -> Self {
        let (class, rest) = text.split_once(['[', '(']).unwrap_or((text, ""));
        let argument = rest.strip_suffix([']', ')']).unwrap_or(rest);
        match class {
            "KafkaV2" => {
                let listed = argument.strip_prefix("Subscribe[").and_then(|names| names.strip_suffix(']'));
                let names = listed.into_iter().flat_map(|names| names.split(", ")).map(str::to_owned);
                Self::Topics { names: names.collect(), is_assigned: argument.starts_with("Assign[") }
            }
            "DeltaSource" | "DeltaSink" => Self::table_at("delta", argument),
            "IcebergSource" | "IcebergSink" if argument.contains('/') => Self::table_at("iceberg", argument),
            "IcebergSource" | "IcebergSink" => Self::Table {
                format: "iceberg".to_owned(),
                name: Some(argument.replace('`', "")),
                locations: Vec::new(),
            },
            "FileStreamSource" | "FileSink" => Self::Folder { location: argument.to_owned() },
            "CassandraTable" | "MongoTable" => Self::Database { table: Some(argument.to_owned()) },
            "RateStreamV2" | "RatePerMicroBatchStream" => Self::Generated,
            "ForeachBatchSink" => Self::Function,
            _ => Self::Other,
        }
    }
}

/// The endpoints of one query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoints {
    pub sources: Vec<Endpoint>,
    pub sink: Endpoint,
}

impl Endpoints {
    /// See [`Endpoint::of_description`]. The text of a Kafka sink does not have its topic.
    pub fn of_descriptions(sources: &[String], sink: &str, sink_topic: Option<&str>) -> Self {
        Self {
            sources: sources.iter().map(|text| Endpoint::of_description(text)).collect(),
            sink: if sink_topic.is_some() { Endpoint::topic(sink_topic) } else { Endpoint::of_description(sink) },
        }
    }

    pub fn locations(&self) -> impl Iterator<Item = &String> {
        self.sources.iter().chain([&self.sink]).flat_map(Endpoint::locations)
    }
}
