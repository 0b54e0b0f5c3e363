//! The options and session settings of a write.

use andiron_plan::spec::StructType;
use andiron_values::conf::Conf;
use andiron_values::options::OptionalText;
use andiron_values::{Options, SparkError, option_table};
use bson::{Bson, Document};

use super::MongoDb;
use super::deployment::Deployment;
use super::encode::{ConvertJson, Encoder, Nulls};
use super::extended_json;
use super::uri::{Uri, uri_options};
use crate::limits::COMMAND_DOCUMENTS_MAX;
use crate::settings::{Settings as _, invalid};

option_table! {
    mod mongodb {
        "database" as DATABASE: Text;
        "collection" as COLLECTION: Text;
        "maxBatchSize" as MAX_BATCH_SIZE: Integer(512);
        "truncateMode" as TRUNCATE_MODE: Text("drop");
        "comment" as COMMENT: Text;
        "writeConcern.w" as WRITE_CONCERN_W: Text;
        "writeConcern.journal" as WRITE_CONCERN_JOURNAL: Flag;
        "writeConcern.wTimeoutMS" as WRITE_CONCERN_W_TIMEOUT_MS: Integer;
        "mongoClientFactory": Only("com.mongodb.spark.sql.connector.connection.DefaultMongoClientFactory");
        "ordered" as ORDERED: Flag(true);
        "upsertDocument" as UPSERT_DOCUMENT: Flag(true);
        "ignoreDuplicatesOnInsert" as IGNORE_DUPLICATES_ON_INSERT: Flag(false);
    }

    mod version_10 {
        "connection.uri" as CONNECTION_URI: Text("mongodb://localhost");
        "operationType" as OPERATION_TYPE: Text("replace");
        "idFieldList" as ID_FIELD_LIST: Text("_id");
        "convertJson" as CONVERT_JSON: Text("false");
        "ignoreNullValues" as IGNORE_NULL_VALUES: Flag(false);
    }

    mod version_3 {
        "uri" as URI: Text;
        "forceInsert" as FORCE_INSERT: Flag(false);
        "replaceDocument" as REPLACE_DOCUMENT: Flag(true);
        "shardKey" as SHARD_KEY: Text("{_id: 1}");
        "extendedBsonTypes" as EXTENDED_BSON_TYPES: Flag(true);
    }
}

/// What is done with a row that has all id fields. Other rows are inserted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Insert,
    Replace,
    Update,
}

pub(super) struct Output {
    pub(super) deployment: Deployment,
    pub(super) database: String,
    pub(super) collection: String,
    pub(super) encoder: Encoder,
    pub(super) operation: Operation,
    pub(super) id_fields: Vec<String>,
    pub(super) upserts: bool,
    pub(super) is_ordered: bool,
    pub(super) ignores_duplicates: bool,
    /// Whether an overwrite drops the collection with its indexes, or only deletes its documents.
    pub(super) drops: bool,
    pub(super) batch_documents_max: usize,
    pub(super) write_concern: Document,
    /// Whether a command that a failover interrupts is sent again.
    pub(super) retries_writes: bool,
    pub(super) comment: Option<String>,
}

impl Output {
    pub(super) fn new(
        version: MongoDb,
        conf: &Conf,
        options: &Options,
        columns: &StructType,
    ) -> Result<Self, SparkError> {
        let (settings, uri) = merged(version, conf, options)?;
        settings.check("MongoDB", mongodb::TABLE)?;
        let required = |option: OptionalText| {
            let name = settings.value(option).filter(|name| !name.is_empty()).map(str::to_owned);
            name.ok_or_else(|| SparkError::illegal_argument(match version {
                MongoDb::V3 => format!("Missing {option} name. Set via the 'spark.mongodb.output.uri' or 'spark.mongodb.output.{option}' property"),
                MongoDb::V10 => format!("Missing configuration for: {option}"),
            }))
        };
        let database = required(mongodb::DATABASE)?;
        let collection = required(mongodb::COLLECTION)?;

        let (operation, id_fields, encoder) = match version {
            MongoDb::V3 => of_version_3(&settings)?,
            MongoDb::V10 => of_version_10(&settings)?,
        };
        encoder.check(columns)?;
        let is_ordered = settings.value(mongodb::ORDERED)?;
        let may_ignore = operation == Operation::Insert && !is_ordered;
        let write_concern = write_concern(&settings, &uri.options)?;
        let is_acknowledged = write_concern.get("w") != Some(&Bson::Int32(0));
        Ok(Self {
            database,
            collection,
            encoder,
            operation,
            id_fields,
            upserts: settings.value(mongodb::UPSERT_DOCUMENT)?,
            is_ordered,
            ignores_duplicates: settings.value(mongodb::IGNORE_DUPLICATES_ON_INSERT)? && may_ignore,
            drops: settings.choice(mongodb::TRUNCATE_MODE, &[("drop", true), ("truncate", false)])?,
            batch_documents_max: settings.count(mongodb::MAX_BATCH_SIZE, 1)?.min(COMMAND_DOCUMENTS_MAX),
            write_concern,
            retries_writes: uri.options.value(uri_options::RETRY_WRITES)? && is_acknowledged,
            comment: settings.value(mongodb::COMMENT).map(str::to_owned),
            deployment: Deployment::new(uri)?,
        })
    }
}

/// The settings without their prefixes. Options override the session, a longer prefix overrides a shorter one, and at
/// each level `database` and `collection` override the names in the connection string.
fn merged(version: MongoDb, conf: &Conf, options: &Options) -> Result<(Options, Uri), SparkError> {
    let session = Options::new(conf.all());
    let (uri_key, levels): (_, &[(&Options, &[&str])]) = match version {
        MongoDb::V3 => {
            (version_3::URI.key, &[(&session, &["spark.mongodb.output."]), (options, &["", "spark.mongodb.output."])])
        }
        MongoDb::V10 => (
            version_10::CONNECTION_URI.key,
            &[
                (&session, &["spark.mongodb."]),
                (&session, &["spark.mongodb.write."]),
                (options, &["spark.mongodb."]),
                (options, &["", "spark.mongodb.write."]),
            ],
        ),
    };

    let mut settings = Options::default();
    let mut uri = None;
    for (source, prefixes) in levels {
        let level = Options::new(prefixes.iter().flat_map(|prefix| {
            source
                .iter()
                .filter_map(move |(key, value)| Some((key.to_lowercase().strip_prefix(prefix)?.to_owned(), value)))
        }));
        if let Some(text) = level.get(uri_key) {
            let Uri { database, collection, .. } = uri.insert(Uri::parse(text)?);
            database.iter().for_each(|name| settings.set(mongodb::DATABASE.key, name));
            collection.iter().for_each(|name| settings.set(mongodb::COLLECTION.key, name));
        }
        level.iter().for_each(|(key, value)| settings.set(key, value));
    }

    match (uri, version) {
        (Some(uri), _) => Ok((settings, uri)),
        (None, MongoDb::V10) => Ok((settings, Uri::parse(version_10::CONNECTION_URI.default)?)),
        (None, MongoDb::V3) => Err(SparkError::illegal_argument("Missing 'uri' property from options")),
    }
}

fn of_version_10(settings: &Options) -> Result<(Operation, Vec<String>, Encoder), SparkError> {
    use ConvertJson::{Any, Never, ObjectOrArray};
    let operations = [("replace", Operation::Replace), ("insert", Operation::Insert), ("update", Operation::Update)];
    let conversions = [
        ("false", Never),
        ("any", Any),
        ("true", Any),
        ("objectOrArrayOnly", ObjectOrArray),
        ("object_or_array_only", ObjectOrArray),
    ];

    let id_fields = settings.list(version_10::ID_FIELD_LIST);
    if id_fields.is_empty() {
        return Err(invalid(version_10::ID_FIELD_LIST.key, "", "a list of fields"));
    }
    let nulls = if settings.value(version_10::IGNORE_NULL_VALUES)? { Nulls::Omitted } else { Nulls::Kept };
    let encoder =
        Encoder { nulls, json: settings.choice(version_10::CONVERT_JSON, &conversions)?, has_extended_types: false };
    Ok((settings.choice(version_10::OPERATION_TYPE, &operations)?, id_fields, encoder))
}

fn of_version_3(settings: &Options) -> Result<(Operation, Vec<String>, Encoder), SparkError> {
    let operation = match (settings.value(version_3::FORCE_INSERT)?, settings.value(version_3::REPLACE_DOCUMENT)?) {
        (true, _) => Operation::Insert,
        (_, false) => Operation::Update,
        _ => Operation::Replace,
    };
    let shard_key = settings.value(version_3::SHARD_KEY);
    let id_fields = match extended_json::parse(shard_key)? {
        Some(Bson::Document(key)) if !key.is_empty() => key.keys().cloned().collect(),
        _ => return Err(invalid(version_3::SHARD_KEY.key, shard_key, "a JSON object with fields")),
    };
    let has_extended_types = settings.value(version_3::EXTENDED_BSON_TYPES)?;
    Ok((operation, id_fields, Encoder { nulls: Nulls::OmittedInStructs, json: ConvertJson::Never, has_extended_types }))
}

fn write_concern(settings: &Options, uri: &Options) -> Result<Document, SparkError> {
    let mut concern = Document::new();
    if let Some(replicas) = settings.value(mongodb::WRITE_CONCERN_W).or(uri.value(uri_options::W)) {
        concern.insert("w", replicas.parse().map_or_else(|_| replicas.into(), Bson::Int32));
    }
    if let Some(journal) = settings.value(mongodb::WRITE_CONCERN_JOURNAL)?.or(uri.value(uri_options::JOURNAL)?) {
        concern.insert("j", journal);
    }
    if let Some(ms) = settings.value(mongodb::WRITE_CONCERN_W_TIMEOUT_MS)?.or(uri.value(uri_options::W_TIMEOUT_MS)?) {
        concern.insert("wtimeout", ms);
    }
    Ok(concern)
}
