//! A schema registry as Confluent's, asked for the schemas of records and told those of new ones.

use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use andiron_client::Secret;
use andiron_client::http::{Credentials, HttpServer};
use andiron_registry::avro::DataSchema;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::{Exception, Options, SparkError};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// How long an id that the registry did not know is believed to be none.
const ABSENT_FOR: Duration = Duration::from_secs(5);

/// Ids that were not known, and registries, before the oldest are forgotten.
const ABSENT_MAX: usize = 10_000;
const REGISTRIES_MAX: usize = 64;

/// Schemas that one schema refers to, directly and through others.
const REFERENCES_MAX: usize = 1_000;

/// The registries that were asked, by what tells them apart: their schemas never change.
static KNOWN: LazyLock<Mutex<HashMap<String, Arc<SchemaRegistry>>>> = LazyLock::new(Mutex::default);

/// A registry and the schemas that it gave.
#[derive(Debug)]
pub(crate) struct SchemaRegistry {
    servers: Vec<HttpServer>,
    key: String,
    avro: Mutex<HashMap<i32, Arc<DataSchema>>>,
    protobuf: Mutex<HashMap<i32, Arc<Vec<Vec<u8>>>>>,
    absent: Mutex<HashMap<i32, Instant>>,
}

/// A schema as the registry has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Registered {
    pub(crate) text: String,
    pub(crate) kind: String,
    pub(crate) id: i32,
    references: Vec<(String, String, i64)>,
}

/// An option of the registry, with or without the prefixes under which it is known.
pub(crate) fn option<'a>(options: &'a Options, name: &str) -> Option<&'a str> {
    ["schema.registry.", "confluent.schema.registry.", ""]
        .into_iter()
        .find_map(|prefix| options.get(&format!("{prefix}{name}")))
        .filter(|value| !value.is_empty())
}

/// Runs a request to its end, also where no request may wait: on a thread of its own.
fn wait<T: Send>(request: impl Future<Output = T> + Send) -> Result<T, SparkError> {
    let run = || {
        std::thread::scope(|scope| {
            let thread = scope.spawn(|| {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
                Ok::<T, std::io::Error>(runtime.block_on(request))
            });
            thread
                .join()
                .map_err(|_| SparkError::internal("a request to the schema registry"))?
                .map_err(SparkError::from)
        })
    };
    // The registry may be served by the very threads that would wait here.
    let flavor = tokio::runtime::Handle::try_current().map(|handle| handle.runtime_flavor());
    if matches!(flavor, Ok(tokio::runtime::RuntimeFlavor::MultiThread)) {
        return tokio::task::block_in_place(run);
    }
    run()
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
        let key = format!("{} {:x}", shown.join(","), hasher.finish());
        if let Some(known) = KNOWN.lock().get(&key) {
            return Ok(Some(Arc::clone(known)));
        }
        let token = option(options, "bearer.auth.token").map(|token| Credentials::Bearer(Secret::new(token)));
        let user = option(options, "basic.auth.user.info").map(|user| Credentials::Basic(Secret::new(user)));
        let credentials = token.or(user);
        let servers = urls.split(',').filter(|url| !url.trim().is_empty()).map(|url| {
            HttpServer::new(url, MEDIA_TYPE, credentials.clone(), |name| option(options, name).map(str::to_owned))
                .map_err(|why| SparkError::illegal_argument(format!("option `schema.registry.url`: {why}")))
        });
        let registry = Arc::new(Self {
            servers: servers.collect::<Result<_, _>>()?,
            key: key.clone(),
            avro: Mutex::default(),
            protobuf: Mutex::default(),
            absent: Mutex::default(),
        });
        let mut known = KNOWN.lock();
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

    /// Asks one server after the other until one answers.
    fn ask(&self, path: &str, body: Option<&Value>) -> Result<Result<Value, (i64, String)>, SparkError> {
        let mut failures = Vec::new();
        for server in &self.servers {
            match wait(server.ask(path, body.map(Value::to_string)))? {
                Ok((status, bytes)) if status < 500 || self.servers.len() == 1 => {
                    let answer: Value = serde_json::from_slice(&bytes).unwrap_or_default();
                    if status < 300 {
                        return Ok(Ok(answer));
                    }
                    let code = answer["error_code"].as_i64().unwrap_or(i64::from(status));
                    let why = answer["message"].as_str().map_or_else(|| format!("HTTP status {status}"), str::to_owned);
                    return Ok(Err((code, why)));
                }
                Ok((status, _)) => failures.push(format!("{}: HTTP status {status}", server.authority())),
                Err(why) => failures.push(format!("{}: {why}", server.authority())),
            }
        }
        Err(SparkError::plain(
            Exception::Spark,
            format!("the schema registry cannot be reached: {}", failures.join("; ")),
        ))
    }

    fn get(&self, path: &str) -> Result<Registered, (i64, SparkError)> {
        let answer = self.ask(path, None).map_err(|error| (0, error))?.map_err(|(code, why)| {
            (code, SparkError::plain(Exception::Spark, format!("the schema registry refuses {path}: {why}")))
        })?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let references = answer["references"].as_array().map(Vec::as_slice).unwrap_or_default();
        Ok(Registered {
            text: text(&answer["schema"]),
            id: answer["id"].as_i64().and_then(|id| i32::try_from(id).ok()).unwrap_or_default(),
            kind: answer["schemaType"].as_str().unwrap_or("AVRO").to_owned(),
            references: references
                .iter()
                .map(|of| (text(&of["name"]), text(&of["subject"]), of["version"].as_i64().unwrap_or(-1)))
                .collect(),
        })
    }

    /// The texts of what a schema refers to, by the names that it gives them; what these need comes before them.
    fn references(&self, of: &Registered, query: &str) -> Result<Vec<(String, String)>, SparkError> {
        let (mut found, mut seen, mut asked) = (Vec::new(), HashSet::new(), 0);
        // Depth first without recursion: a schema is taken when what it needs has been.
        let mut steps: Vec<(String, String, i64, Option<String>)> = of
            .references
            .iter()
            .rev()
            .map(|(name, subject, version)| (name.clone(), subject.clone(), *version, None))
            .collect();
        while let Some((name, subject, version, text)) = steps.pop() {
            if let Some(text) = text {
                found.push((name, text));
                continue;
            }
            if !seen.insert(name.clone()) {
                continue;
            }
            asked += 1;
            if asked > REFERENCES_MAX {
                return Err(SparkError::unsupported(format!("a schema with more than {REFERENCES_MAX} references")));
            }
            let version = if version < 0 { "latest".to_owned() } else { version.to_string() };
            let path = format!("/subjects/{}/versions/{version}{query}", encoded(&subject));
            let schema = self.get(&path).map_err(|(_, error)| error)?;
            steps.push((name, subject, 0, Some(schema.text)));
            steps.extend(
                schema.references.into_iter().rev().map(|(name, subject, version)| (name, subject, version, None)),
            );
        }
        Ok(found)
    }

    fn by_id(&self, id: i32, kind: &str, query: &str) -> Result<Registered, SparkError> {
        if self.is_absent(id) {
            return Err(absent(id));
        }
        let schema = match self.get(&format!("/schemas/ids/{id}{query}")) {
            Ok(schema) => schema,
            Err((40403 | 404, _)) => {
                let mut known = self.absent.lock();
                if known.len() >= ABSENT_MAX {
                    known.clear();
                }
                known.insert(id, Instant::now());
                return Err(absent(id));
            }
            Err((_, error)) => return Err(error),
        };
        if schema.kind != kind {
            return Err(SparkError::plain(
                Exception::Spark,
                format!("the schema with the id {id} is of the type {}, not {kind}", schema.kind),
            ));
        }
        Ok(schema)
    }

    /// Whether the registry said lately that it does not know an id.
    pub(crate) fn is_absent(&self, id: i32) -> bool {
        self.absent.lock().get(&id).is_some_and(|since| since.elapsed() < ABSENT_FOR)
    }

    /// The Avro schema that has an id.
    pub(crate) fn avro_by_id(&self, id: i32) -> Result<Arc<DataSchema>, SparkError> {
        if let Some(known) = self.avro.lock().get(&id) {
            return Ok(Arc::clone(known));
        }
        let schema = self.avro_of(&self.by_id(id, "AVRO", "")?)?;
        self.avro.lock().insert(id, Arc::clone(&schema));
        Ok(schema)
    }

    fn avro_of(&self, schema: &Registered) -> Result<Arc<DataSchema>, SparkError> {
        let parsed = DataSchema::parse(&schema.text, &self.references(schema, "")?);
        let refused = |why| SparkError::plain(Exception::Spark, format!("a schema of the registry is none: {why}"));
        Ok(Arc::new(parsed.map_err(refused)?))
    }

    /// The latest Avro schema of a subject.
    pub(crate) fn latest_avro(&self, subject: &str) -> Result<Arc<DataSchema>, SparkError> {
        let path = format!("/subjects/{}/versions/latest", encoded(subject));
        let schema = self.get(&path).map_err(|(_, error)| error)?;
        if schema.kind != "AVRO" {
            return Err(SparkError::plain(
                Exception::Analysis,
                format!("the subject {subject} has schemas of the type {}, not AVRO", schema.kind),
            ));
        }
        self.avro_of(&schema)
    }

    /// The file descriptors of the Protobuf schema that has an id: what it imports, then itself.
    pub(crate) fn protobuf_by_id(&self, id: i32) -> Result<Arc<Vec<Vec<u8>>>, SparkError> {
        if let Some(known) = self.protobuf.lock().get(&id) {
            return Ok(Arc::clone(known));
        }
        let files = Arc::new(self.files(&self.by_id(id, "PROTOBUF", "?format=serialized")?)?);
        self.protobuf.lock().insert(id, Arc::clone(&files));
        Ok(files)
    }

    /// The same for the latest schema of a subject, with its id.
    pub(crate) fn latest_protobuf(&self, subject: &str) -> Result<(i32, Vec<Vec<u8>>), SparkError> {
        let path = format!("/subjects/{}/versions/latest?format=serialized", encoded(subject));
        let schema = self.get(&path).map_err(|(_, error)| error)?;
        if schema.kind != "PROTOBUF" {
            return Err(SparkError::plain(
                Exception::Analysis,
                format!("the subject {subject} has schemas of the type {}, not PROTOBUF", schema.kind),
            ));
        }
        Ok((schema.id, self.files(&schema)?))
    }

    fn files(&self, schema: &Registered) -> Result<Vec<Vec<u8>>, SparkError> {
        use base64::Engine as _;
        let decode = |text: &str| {
            base64::engine::general_purpose::STANDARD.decode(text.trim()).map_err(|_| {
                SparkError::plain(
                    Exception::Spark,
                    "the schema registry does not write Protobuf schemas as descriptors",
                )
            })
        };
        let mut files = Vec::new();
        for (_, text) in self.references(schema, "?format=serialized")? {
            files.push(decode(&text)?);
        }
        files.push(decode(&schema.text)?);
        Ok(files)
    }

    /// Registers a schema under a subject, or only looks it up: its id.
    pub(crate) fn id_of(&self, subject: &str, kind: &str, text: &str, registers: bool) -> Result<i32, SparkError> {
        let versions = if registers { "/versions" } else { "" };
        let path = format!("/subjects/{}{versions}", encoded(subject));
        let body = if kind == "AVRO" { json!({"schema": text}) } else { json!({"schema": text, "schemaType": kind}) };
        match self.ask(&path, Some(&body))? {
            Ok(answer) => answer["id"]
                .as_i64()
                .and_then(|id| i32::try_from(id).ok())
                .ok_or_else(|| SparkError::plain(Exception::Spark, "the schema registry gave no id")),
            Err((_, why)) => Err(SparkError::plain(
                Exception::Spark,
                format!("the schema registry refuses the schema for the subject {subject}: {why}"),
            )),
        }
    }
}

fn absent(id: i32) -> SparkError {
    SparkError::plain(Exception::Spark, format!("the schema registry does not know the schema id {id}"))
}

/// A name as a part of a path.
fn encoded(name: &str) -> String {
    let encode = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'.' | b'-' | b'~' | b'_' => char::from(byte).to_string(),
        other => format!("%{other:02X}"),
    };
    name.bytes().map(encode).collect()
}
