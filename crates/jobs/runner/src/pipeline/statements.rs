//! Reads the statements of a file in their order, each with the settings and the database that hold at its place.

use andiron_catalog::tables::CATALOG;
use andiron_catalog::{DEFAULT_DATABASE, catalogs};
use andiron_kafka_connector::table::SETTING_PREFIX;
use andiron_plan::spec::{
    self, CatalogOperation, CreateFlow, CreateTable, CreateView, PipelineStatement, Relation, Statement, TableRead,
    ViewScope, clustering,
};
use andiron_plan::sql::{self, Dialect, StatementText};
use andiron_values::conf::{Conf, Settings, SparkVersion};
use andiron_values::limits::PIPELINE_STATEMENTS_MAX;
use andiron_values::{Exception, SparkError, settings};

/// The database of the tables of topics.
pub(super) const TOPICS: &str = "kafka";

/// A name in lower case. That of a temporary view has no database.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub database: Option<String>,
    pub table: String,
}

impl Name {
    pub fn parts(&self) -> Vec<String> {
        self.database.iter().chain([&self.table]).cloned().collect()
    }

    pub fn is_topic(&self) -> bool {
        self.database.as_deref() == Some(TOPICS)
    }
}

impl std::fmt::Display for Name {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.database.as_deref().filter(|database| *database != DEFAULT_DATABASE) {
            Some(database) => write!(formatter, "{database}.{}", self.table),
            None => formatter.write_str(&self.table),
        }
    }
}

/// Where a statement stands, and what holds there.
#[derive(Debug, Clone)]
pub(super) struct Context {
    /// `file:line`.
    pub place: String,
    pub database: String,
    /// What differs from the settings of the job.
    pub settings: Settings,
}

impl Context {
    /// Puts the place before the message.
    pub fn locate(&self, error: SparkError) -> SparkError {
        let message = format!("{}: {}", self.place, error.message());
        match (error.class(), error.sql_state()) {
            (Some(class), Some(state)) => SparkError::new(error.exception(), class, state, message),
            _ => SparkError::plain(error.exception(), message),
        }
    }

    pub fn error(&self, class: &str, sql_state: &str, message: String) -> SparkError {
        self.locate(SparkError::analysis(class, sql_state, message))
    }

    pub fn qualify(&self, name: &[String]) -> Result<Name, SparkError> {
        let (database, table) = match name {
            [table] => (&self.database, table),
            [database, table] => (database, table),
            [catalog, database, table] if catalog.eq_ignore_ascii_case(CATALOG) => (database, table),
            _ => return Err(catalogs::nested_namespace(name)),
        };
        Ok(Name { database: Some(database.to_lowercase()), table: table.to_lowercase() })
    }

    /// The name of a table or permanent view that the pipeline stores.
    fn stored_name(&self, written: &[String]) -> Result<Name, SparkError> {
        let name = self.qualify(written)?;
        if name.is_topic() {
            let what = format!("a table or view in the database {TOPICS}; write to the topic with CREATE FLOW");
            return Err(SparkError::unsupported(what));
        }
        if name.parts().iter().any(|part| part.is_empty() || part.contains('/') || part.starts_with('.')) {
            let message = format!("`{name}` is not a valid name for a table. A path goes after LOCATION.");
            return Err(SparkError::analysis("INVALID_SCHEMA_OR_RELATION_NAME", "42602", message));
        }
        Ok(name)
    }
}

pub(super) enum Kind {
    /// With its full name, and without its query.
    Table(Box<CreateTable>),
    View(Box<CreateView>),
    Topic,
}

/// What flows write to.
pub(super) struct Dataset {
    pub name: Name,
    pub kind: Kind,
    pub context: Context,
}

/// The query of a flow, of a streaming table or of a view.
pub(super) struct Flow {
    pub name: Name,
    pub target: Name,
    /// The last part of the target's name as it is written, since the names of topics have a case.
    pub written_target: String,
    pub options: spec::Options,
    pub query: Relation,
    pub reads: Vec<TableRead>,
    pub context: Context,
}

impl Flow {
    fn of(dataset: &Dataset, query: Relation, reads: Vec<TableRead>) -> Self {
        let name = dataset.name.clone();
        let context = dataset.context.clone();
        Self {
            target: name.clone(),
            written_target: name.table.clone(),
            name,
            options: Vec::new(),
            query,
            reads,
            context,
        }
    }
}

struct Reader {
    conf: Conf,
    context: Context,
    datasets: Vec<Dataset>,
    flows: Vec<Flow>,
}

/// The tables, views and flows of a file. `conf` has the settings of the job.
pub(super) fn read(file: &str, text: &str, conf: &Conf) -> Result<(Vec<Dataset>, Vec<Flow>), SparkError> {
    let mut context =
        Context { place: file.to_owned(), database: DEFAULT_DATABASE.to_owned(), settings: Settings::new() };
    // As in a mirror, a record that cannot be decoded must not become a row of nulls unless the user asks for it.
    let mode = format!("{SETTING_PREFIX}mode");
    if conf.get(&mode).is_none() {
        context.settings.insert(mode, "FAILFAST".to_owned());
    }
    let statements = sql::split(text).map_err(|error| context.locate(error.into()))?;
    if statements.len() > PIPELINE_STATEMENTS_MAX {
        return Err(context.locate(SparkError::unsupported(format!("more than {PIPELINE_STATEMENTS_MAX} statements"))));
    }

    let mut reader = Reader { conf: conf.clone(), context, datasets: Vec::new(), flows: Vec::new() };
    reader.conf.set_version(SparkVersion::V4_1);
    for statement in statements {
        reader.context.place = format!("{file}:{}", statement.line);
        reader.add(statement).map_err(|error| reader.context.locate(error))?;
    }
    Ok((reader.datasets, reader.flows))
}

fn invalid(message: impl Into<String>) -> SparkError {
    SparkError::analysis("PIPELINE_SQL_GRAPH_ELEMENT_REGISTRATION_ERROR", "42000", message)
}

impl Reader {
    fn add(&mut self, text: StatementText<'_>) -> Result<(), SparkError> {
        let (statement, reads) =
            sql::pipeline_statement(text, Dialect { stream_is_keyword: true, ..self.conf.dialect() })?;
        match statement {
            PipelineStatement::Table(create) => self.add_table(create, reads),
            PipelineStatement::Flow(create) => self.add_flow(*create, reads),
            PipelineStatement::Other(Statement::CreateView(create)) => self.add_view(create, reads),
            PipelineStatement::Other(Statement::Set { key: Some(key), value: Some(value) }) => self.set(key, value),
            PipelineStatement::Other(Statement::Use { name }) => {
                self.context.database = match &name[..] {
                    [catalog] if catalog.eq_ignore_ascii_case(CATALOG) => DEFAULT_DATABASE.to_owned(),
                    _ => self.context.qualify(&[&name[..], &[String::new()]].concat())?.database.unwrap_or_default(),
                };
                Ok(())
            }
            PipelineStatement::Other(Statement::Catalog(CatalogOperation::SetCurrentCatalog { catalog })) => {
                self.context.database = DEFAULT_DATABASE.to_owned();
                let missing =
                    || SparkError::analysis("CATALOG_NOT_FOUND", "42P08", format!("There is no catalog `{catalog}`."));
                catalogs::named(&catalog).map(drop).ok_or_else(missing)
            }
            PipelineStatement::Other(_) => Err(invalid(
                "A pipeline has only CREATE STREAMING TABLE, CREATE FLOW, CREATE [TEMPORARY] VIEW, SET key = value and USE.",
            )),
        }
    }

    fn set(&mut self, key: String, value: String) -> Result<(), SparkError> {
        if key != settings::WAREHOUSE_DIR.key {
            self.conf.set(&key, &value)?;
        } else if !self.datasets.is_empty() || !self.flows.is_empty() {
            return Err(invalid(format!("SET {key} must come before the first CREATE.")));
        }
        self.context.settings.insert(key, value);
        Ok(())
    }

    fn add_table(&mut self, mut create: Box<CreateTable>, reads: Vec<TableRead>) -> Result<(), SparkError> {
        check_clauses(&create)?;
        let name = self.context.stored_name(&create.name)?;
        let query = create.query.take();
        (create.name, create.provider) = (name.parts(), Some(andiron_delta::NAME.to_owned()));
        let dataset = Dataset { name, kind: Kind::Table(create), context: self.context.clone() };
        self.flows.extend(query.map(|query| Flow::of(&dataset, *query, reads)));
        self.datasets.push(dataset);
        Ok(())
    }

    fn add_view(&mut self, mut create: Box<CreateView>, reads: Vec<TableRead>) -> Result<(), SparkError> {
        let name = match (create.scope, &create.name[..]) {
            (ViewScope::Permanent, name) => self.context.stored_name(name)?,
            (ViewScope::Session, [name]) => Name { database: None, table: name.to_lowercase() },
            (ViewScope::Session, _) => {
                let message = "The name of a temporary view has no database.";
                return Err(SparkError::analysis("TEMP_VIEW_NAME_TOO_MANY_NAME_PARTS", "428EK", message));
            }
            (ViewScope::Global, _) => return Err(SparkError::unsupported("a global temporary view in a pipeline")),
        };
        (create.name, create.replace, create.if_not_exists) = (name.parts(), true, false);
        let query = create.view.query.clone();
        let dataset = Dataset { name, kind: Kind::View(create), context: self.context.clone() };
        self.flows.push(Flow::of(&dataset, query, reads));
        self.datasets.push(dataset);
        Ok(())
    }

    fn add_flow(&mut self, create: CreateFlow, reads: Vec<TableRead>) -> Result<(), SparkError> {
        let CreateFlow { name, target: written, options, query } = create;
        if !matches!(&name[..], [only] if !only.is_empty()) {
            let message = format!("The name of a flow has one part, unlike `{}`.", name.join("."));
            return Err(SparkError::analysis("MULTIPART_FLOW_NAME_NOT_SUPPORTED", "0A000", message));
        }
        let name = self.context.qualify(&name)?;
        let target = self.context.qualify(&written)?;
        let context = self.context.clone();
        if let Some((key, _)) = options.iter().find(|(key, _)| !target.is_topic() || !key.starts_with("kafka.")) {
            return Err(SparkError::unsupported(format!("the option `{key}` for the target of a flow")));
        }
        let written_target = written.last().cloned().unwrap_or_default();
        if target.is_topic() {
            let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
            if written_target.is_empty() || !written_target.chars().all(is_legal) {
                return Err(invalid(format!("`{written_target}` is not a valid name for a topic.")));
            }
            if self.datasets.iter().all(|dataset| dataset.name != target) {
                self.datasets.push(Dataset { name: target.clone(), kind: Kind::Topic, context: context.clone() });
            }
        }
        self.flows.push(Flow { name, target, written_target, options, query, reads, context });
        Ok(())
    }
}

/// As in Spark, IF NOT EXISTS has no effect.
fn check_clauses(create: &CreateTable) -> Result<(), SparkError> {
    if let Some(provider) = create.provider.as_ref().filter(|it| !it.eq_ignore_ascii_case(andiron_delta::NAME)) {
        return Err(SparkError::unsupported(format!("a streaming table USING {provider}; it is always a Delta table")));
    }
    if !create.partitioning.is_empty() && !clustering::columns(&create.properties).is_empty() {
        let class = "SPECIFY_CLUSTER_BY_WITH_PARTITIONED_BY_IS_NOT_ALLOWED";
        let message = "A table cannot have CLUSTER BY and PARTITIONED BY.";
        return Err(SparkError::new(Exception::Parse, class, "42908", message));
    }
    let clauses = [
        ("PARTITIONED BY a transform or a nested field", !create.transforms.is_empty()),
        ("OPTIONS", !create.options.is_empty()),
        ("CLUSTERED BY", create.bucket_by.is_some()),
        ("DEFAULT COLLATION", create.collation.is_some()),
    ];
    clauses.iter().find(|(_, is_there)| *is_there).map_or(Ok(()), |(clause, _)| {
        let message = format!("Operation not allowed: {clause} in CREATE STREAMING TABLE.");
        Err(SparkError::new(Exception::Parse, "_LEGACY_ERROR_TEMP_0035", "42601", message))
    })
}
