//! The schema registry of a function's options, with the parsed schemas that came from it.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, LazyLock, OnceLock};

use andiron_client::schema_registry::{Reference, RegistryClient, RegistryError, Schema, SchemaId, context_of, frame};
use andiron_registry::protobuf::SourceFile;
use andiron_registry::{avro, json_schema, protobuf};
use parking_lot::Mutex;

use super::{DecodeError, Input, Read};
use crate::{Exception, Options, SparkError};

/// Registries whose schemas are cached, before all are forgotten.
const REGISTRIES_MAX: usize = 64;

/// The registries in use, by their keys: the schema of an id never changes.
static REGISTRIES: LazyLock<Mutex<HashMap<String, Arc<SchemaRegistry>>>> = LazyLock::new(Mutex::default);

/// The schema of a record, or why its id is a fault of the record.
pub(crate) type Lookup<T> = Result<Arc<T>, String>;

type Cache<T> = Mutex<HashMap<i32, Lookup<T>>>;

/// One context of a registry.
#[derive(Debug)]
pub(crate) struct SchemaRegistry {
    client: RegistryClient,
    key: String,
    context: String,
    avro: Cache<avro::DataSchema>,
    protobuf: Cache<protobuf::data::Schema>,
    json: Cache<json_schema::DataSchema>,
}

/// A parsed schema of one language.
pub(crate) trait Language: Sized {
    /// Its `schemaType`.
    const KIND: &str;

    fn from_text(text: &str, references: &[(String, String)]) -> Result<Self, String>;

    fn cache(registry: &SchemaRegistry) -> &Cache<Self>;
}

impl Language for avro::DataSchema {
    const KIND: &str = "AVRO";

    fn from_text(text: &str, references: &[(String, String)]) -> Result<Self, String> {
        Self::parse(text, references)
    }

    fn cache(registry: &SchemaRegistry) -> &Cache<Self> {
        &registry.avro
    }
}

impl Language for protobuf::data::Schema {
    const KIND: &str = "PROTOBUF";

    fn from_text(text: &str, references: &[(String, String)]) -> Result<Self, String> {
        Self::parse(text, references).map_err(|error| error.to_string())
    }

    fn cache(registry: &SchemaRegistry) -> &Cache<Self> {
        &registry.protobuf
    }
}

impl Language for json_schema::DataSchema {
    const KIND: &str = "JSON";

    fn from_text(text: &str, references: &[(String, String)]) -> Result<Self, String> {
        Self::parse(text, references)
    }

    fn cache(registry: &SchemaRegistry) -> &Cache<Self> {
        &registry.json
    }
}

impl From<RegistryError> for SparkError {
    fn from(error: RegistryError) -> Self {
        SparkError::plain(Exception::Spark, error.to_string())
    }
}

fn setting<'a>(options: &'a Options, name: &str) -> Option<&'a str> {
    ["schema.registry.", "confluent.schema.registry.", ""]
        .into_iter()
        .find_map(|prefix| options.get(&format!("{prefix}{name}")))
}

/// An option of the registry, with or without the prefixes under which it is known.
pub(crate) fn option<'a>(options: &'a Options, name: &str) -> Option<&'a str> {
    setting(options, name).filter(|value| !value.is_empty())
}

fn flag(options: &Options, name: &str) -> Result<Option<bool>, SparkError> {
    Options::new(option(options, name).map(|value| (name, value))).bool(name)
}

impl SchemaRegistry {
    /// The registry that the options name, if they do.
    pub(crate) fn of(options: &Options) -> Result<Option<Arc<Self>>, SparkError> {
        let Some(urls) = option(options, "url") else { return Ok(None) };
        let mut hasher = DefaultHasher::new();
        for (key, value) in options.iter() {
            let key = key.to_lowercase();
            if key.contains("auth.") || key.contains("ssl.") {
                (key, value).hash(&mut hasher);
            }
        }
        urls.hash(&mut hasher);
        // Without user and password.
        let shown: Vec<&str> = urls.split(',').map(|url| url.rsplit('@').next().unwrap_or_default().trim()).collect();
        let context = context_of(option(options, "subject").unwrap_or_default()).to_owned();
        let key = format!("{} {context} {:x}", shown.join(","), hasher.finish());
        if let Some(known) = REGISTRIES.lock().get(&key) {
            return Ok(Some(Arc::clone(known)));
        }
        let client = RegistryClient::new(urls, |name| setting(options, name).map(str::to_owned))
            .map_err(|why| SparkError::illegal_argument(format!("option `schema.registry.url`: {why}")))?;
        let (avro, protobuf, json) = Default::default();
        let registry = Arc::new(Self { client, key: key.clone(), context, avro, protobuf, json });
        let mut known = REGISTRIES.lock();
        if known.len() >= REGISTRIES_MAX {
            known.clear();
        }
        known.insert(key, Arc::clone(&registry));
        Ok(Some(registry))
    }

    /// What tells it from others, without its secrets.
    pub(crate) fn key(&self) -> String {
        self.key.clone()
    }

    fn parse<T: Language>(&self, id: i32, schema: &Schema) -> Result<Lookup<T>, SparkError> {
        if schema.kind != T::KIND {
            return Ok(Err(format!("the schema with the id {id} is of the type {}, not {}", schema.kind, T::KIND)));
        }
        let parsed = T::from_text(&schema.text, &self.client.resolve(&self.context, schema)?);
        let unusable =
            |why| SparkError::plain(Exception::Spark, format!("the schema with the id {id} cannot be used: {why}"));
        Ok(Ok(Arc::new(parsed.map_err(unusable)?)))
    }

    fn by_id<T: Language>(&self, id: i32) -> Result<Lookup<T>, SparkError> {
        if let Some(known) = T::cache(self).lock().get(&id) {
            return Ok(known.clone());
        }
        let Some(schema) = self.client.by_id(SchemaId::Number(id), &self.context)? else {
            return Ok(Err(format!("the schema registry does not know the schema id {id}")));
        };
        let parsed = self.parse(id, &schema)?;
        T::cache(self).lock().insert(id, parsed.clone());
        Ok(parsed)
    }

    /// The latest schema of a subject, with its id.
    pub(crate) fn latest<T: Language>(&self, subject: &str) -> Result<(i32, Arc<T>), SparkError> {
        let latest = self.client.version(subject, -1)?;
        let other_type = |why| SparkError::plain(Exception::Analysis, format!("the subject {subject}: {why}"));
        Ok((latest.id, self.parse(latest.id, &latest.schema)?.map_err(other_type)?))
    }
}

/// The id with which a record of Confluent's serializers begins.
#[inline]
pub(crate) fn framed_id(input: &mut Input<'_>) -> Read<i32> {
    match input.array::<5>() {
        Ok([0, id @ ..]) => Ok(i32::from_be_bytes(id)),
        Ok([first, ..]) => {
            Err(DecodeError::new(format!("the record begins with {first}, not with 0 and the id of its schema")))
        }
        Err(_) => Err(DecodeError::new("the record is too short to begin with the id of its schema")),
    }
}

/// What a decoder made of the schemas in one batch, of which there are few.
pub(crate) struct BatchSchemas<'a, P> {
    registry: &'a SchemaRegistry,
    prepared: Vec<(i32, P)>,
    /// A registry that fails is no fault of a record: it ends the query in every mode.
    failure: Option<SparkError>,
}

impl<'a, P> BatchSchemas<'a, P> {
    pub(crate) fn new(registry: &'a SchemaRegistry) -> Self {
        Self { registry, prepared: Vec::new(), failure: None }
    }

    /// What `prepare` made of the schema with this id.
    #[inline]
    pub(crate) fn get<T: Language>(&mut self, id: i32, prepare: impl FnOnce(Arc<T>) -> Read<P>) -> Read<&P> {
        let index = self.prepared.iter().position(|(known, _)| *known == id).unwrap_or(self.prepared.len());
        if index == self.prepared.len() {
            let prepared = prepare(self.fetch(id)?)?;
            self.prepared.push((id, prepared));
        }
        Ok(&self.prepared[index].1)
    }

    #[cold]
    fn fetch<T: Language>(&mut self, id: i32) -> Read<Arc<T>> {
        if self.failure.is_none() {
            match self.registry.by_id(id) {
                Ok(lookup) => return lookup.map_err(DecodeError::new),
                Err(error) => self.failure = Some(error),
            }
        }
        Err(DecodeError::new("the schema registry failed"))
    }

    /// The result of the batch, unless the registry failed.
    pub(crate) fn finish<T>(self, result: Result<T, SparkError>) -> Result<T, SparkError> {
        self.failure.map_or(result, Err)
    }
}

/// The subject of the records that a function writes.
pub(crate) struct Subject {
    registry: Arc<SchemaRegistry>,
    name: String,
    /// Whether a schema that is not there yet is added.
    registers: bool,
    /// Whether the subject's latest schema is used, not one that is derived from the columns.
    pub(crate) uses_latest: bool,
    /// Set with the first rows, so that a plan that never runs registers nothing.
    id: OnceLock<i32>,
}

impl Subject {
    /// The subject that the options name, if they name a registry.
    pub(crate) fn of(options: &Options, function: &str) -> Result<Option<Self>, SparkError> {
        let Some(registry) = SchemaRegistry::of(options)? else { return Ok(None) };
        let Some(name) = option(options, "subject") else {
            return Err(SparkError::illegal_argument(format!(
                "{function} with `schema.registry.url` needs the option `schema.registry.subject`, such as `orders-value`"
            )));
        };
        Ok(Some(Self {
            registry,
            name: name.to_owned(),
            registers: flag(options, "auto.register.schemas")?.unwrap_or(true),
            uses_latest: flag(options, "use.latest.version")?.unwrap_or(false),
            id: OnceLock::new(),
        }))
    }

    /// What tells it from others.
    pub(crate) fn key(&self) -> String {
        format!("{} {} {} {:?}", self.registry.key, self.name, self.registers, self.id.get())
    }

    /// The latest schema, whose id the records then carry.
    pub(crate) fn pin_latest<T: Language>(&mut self) -> Result<Arc<T>, SparkError> {
        let (id, schema) = self.registry.latest(&self.name)?;
        self.id = OnceLock::from(id);
        Ok(schema)
    }

    /// What the records begin with. Unless a schema is pinned, the first call registers `schema` or looks it up.
    pub(crate) fn prefix(&self, schema: impl FnOnce() -> Result<Schema, SparkError>) -> Result<Vec<u8>, SparkError> {
        let id = match self.id.get() {
            Some(id) => *id,
            None if self.registers => self.registry.client.register(&self.name, &schema()?, false)?,
            None => self.registry.client.look_up(&self.name, &schema()?, false)?.id,
        };
        Ok(frame(*self.id.get_or_init(|| id), &[]))
    }

    /// The last of some Protobuf files as a schema. The others are registered under their paths, as Confluent's serializers do.
    pub(crate) fn with_imports(&self, files: &[SourceFile]) -> Result<Schema, SparkError> {
        let (main, imports) =
            files.split_last().ok_or_else(|| SparkError::internal("a Protobuf schema without files"))?;
        let schema_of = |file: &SourceFile, done: &[Reference]| Schema {
            references: file
                .imports
                .iter()
                .filter_map(|path| done.iter().find(|of| of.name == *path))
                .cloned()
                .collect(),
            ..Schema::new("PROTOBUF", &file.text)
        };
        let (client, mut done) = (&self.registry.client, Vec::new());
        for file in imports {
            let (subject, schema) = (format!("{}{}", self.registry.context, file.path), schema_of(file, &done));
            if self.registers {
                client.register(&subject, &schema, false)?;
            }
            let version = client.look_up(&subject, &schema, false)?.version;
            done.push(Reference { name: file.path.clone(), subject: file.path.clone(), version });
        }
        Ok(schema_of(main, &done))
    }
}
