//! Reads the definitions of a pipeline in their order, each with the settings and the database that hold at its place.

mod python;

use std::collections::BTreeSet;

use andiron_catalog::tables::CATALOG;
use andiron_catalog::{DEFAULT_DATABASE, catalogs};
use andiron_plan::spec::{
    CatalogOperation, CreateFlow, CreateTable, CreateView, DataflowGraph, Expectation, NameParts, PipelineElement,
    PipelineStatement, PipelineTable, Statement, ViewScope, clustering,
};
use andiron_plan::sql::{self, Dialect, StatementText};
use andiron_values::conf::Conf;
use andiron_values::limits::PIPELINE_STATEMENTS_MAX;
use andiron_values::settings::TOPIC_TABLE_PREFIX;
use andiron_values::substitution::substituted;
use andiron_values::{Exception, SparkError, settings};

use super::definitions::{Context, Dataset, Flow, Kind, Name};
use super::expectations::Counted;
use super::reads::Reads;

struct Reader {
    conf: Conf,
    context: Context,
    datasets: Vec<Dataset>,
    flows: Vec<Flow>,
    views_without_query: BTreeSet<NameParts>,
}

/// The tables, views and flows of a pipeline. `conf` has the settings of its job or client.
pub(super) fn read(graph: &DataflowGraph, conf: &Conf) -> Result<(Vec<Dataset>, Vec<Flow>), SparkError> {
    if let Some(catalog) = graph.catalog.as_ref().filter(|catalog| !catalog.eq_ignore_ascii_case(CATALOG)) {
        return Err(SparkError::unsupported(format!(
            "the default catalog {catalog} of a pipeline; name it in each table"
        )));
    }
    let mut reader = Reader {
        conf: conf.clone(),
        context: Context::of(graph),
        datasets: Vec::new(),
        flows: Vec::new(),
        views_without_query: BTreeSet::new(),
    };
    // As in a mirror, a record that cannot be decoded must not become a row of nulls unless the user asks for it.
    let mode = format!("{TOPIC_TABLE_PREFIX}mode");
    if conf.get(&mode).is_none() {
        reader.context.settings.insert(mode, "FAILFAST".to_owned());
    }
    for (key, value) in &graph.settings {
        reader.set(key.clone(), value.clone())?;
    }

    // SET and USE hold only within their file.
    let conf = reader.conf.clone();
    let context = reader.context.clone();
    for element in &graph.elements {
        reader.conf = conf.clone();
        reader.context = context.clone();
        reader.add_element(element).map_err(|error| reader.context.locate(error))?;
    }
    Ok((reader.datasets, reader.flows))
}

fn invalid(message: impl Into<String>) -> SparkError {
    SparkError::analysis("PIPELINE_SQL_GRAPH_ELEMENT_REGISTRATION_ERROR", "42000", message)
}

pub(super) fn check_topic_name(name: &str) -> Result<(), SparkError> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.is_empty() || !name.chars().all(is_legal) {
        return Err(invalid(format!("`{name}` is not a valid name for a topic.")));
    }
    Ok(())
}

impl Reader {
    fn add_element(&mut self, element: &PipelineElement) -> Result<(), SparkError> {
        let (PipelineElement::Sql { file: place, .. }
        | PipelineElement::Table { place, .. }
        | PipelineElement::View { place, .. }
        | PipelineElement::Sink { place, .. }
        | PipelineElement::Flow { place, .. }) = element;
        self.context.place.clone_from(place);
        match element {
            PipelineElement::Sql { file, text } => self.add_file(file, text),
            PipelineElement::Table { table, .. } => self.add_python_table(PipelineTable::clone(table)),
            PipelineElement::View { name, .. } => {
                self.views_without_query.insert(name.clone());
                Ok(())
            }
            PipelineElement::Sink { name, format, options, .. } => self.add_sink(name, format, options),
            PipelineElement::Flow { settings, flow, .. } => self.add_python_flow(CreateFlow::clone(flow), settings),
        }
    }

    fn add_file(&mut self, file: &str, text: &str) -> Result<(), SparkError> {
        let statements = sql::split(text)?;
        if statements.len() > PIPELINE_STATEMENTS_MAX {
            return Err(SparkError::unsupported(format!("more than {PIPELINE_STATEMENTS_MAX} statements")));
        }
        for StatementText { text, line } in statements {
            self.context.place = format!("{file}:{line}");
            let text = substituted(text, &self.conf)?;
            self.add(StatementText { text: &text, line })?;
        }
        Ok(())
    }

    fn add(&mut self, text: StatementText<'_>) -> Result<(), SparkError> {
        let (statement, reads) =
            sql::pipeline_statement(text, Dialect { stream_is_keyword: true, ..self.conf.dialect() })?;
        let reads = Reads::from(reads);
        match statement {
            PipelineStatement::Table(table) => self.add_table(*table, reads),
            PipelineStatement::Flow(create) => self.add_flow(*create, reads).map(drop),
            PipelineStatement::View(create, expectations) => self.add_view(create, reads, &expectations),
            PipelineStatement::Other(Statement::CreateView(create)) => self.add_view(create, reads, &[]),
            PipelineStatement::Other(Statement::Set { key: Some(key), value: Some(value) }) => self.set(key, value),
            PipelineStatement::Other(Statement::Use { name }) => {
                self.context.database = match &name[..] {
                    [catalog] if catalog.eq_ignore_ascii_case(CATALOG) => DEFAULT_DATABASE.to_owned(),
                    [database] => database.to_lowercase(),
                    [catalog, database] if catalog.eq_ignore_ascii_case(CATALOG) => database.to_lowercase(),
                    _ => return Err(SparkError::unsupported("USE of another catalog in a pipeline")),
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
                "A pipeline has only CREATE STREAMING TABLE, CREATE FLOW, CREATE [MATERIALIZED | TEMPORARY] VIEW, \
                 SET key = value and USE.",
            )),
        }
    }

    fn set(&mut self, key: String, value: String) -> Result<(), SparkError> {
        let key = key.strip_prefix("hivevar:").unwrap_or(&key).to_owned();
        if key != settings::WAREHOUSE_DIR.key {
            self.conf.set(&key, &value)?;
        } else if !self.datasets.is_empty() || !self.flows.is_empty() {
            return Err(invalid(format!("SET {key} must come before the first CREATE.")));
        }
        self.context.settings.insert(key, value);
        Ok(())
    }

    fn add_dataset(&mut self, name: Name, kind: Kind, expectations: Vec<Expectation>) {
        self.datasets.push(Dataset { name, kind, expectations, context: self.context.clone() });
    }

    fn add_table(&mut self, table: PipelineTable, reads: Reads) -> Result<(), SparkError> {
        let PipelineTable { mut create, is_materialized, expectations, mode } = table;
        let name = self.context.stored_name(&create.name)?;
        check_clauses(&create, name.catalog.is_none())?;
        create.name = name.parts();
        if name.catalog.is_none() {
            create.provider = Some(andiron_delta::NAME.to_owned());
        }
        if let Some(query) = create.query.take() {
            self.flows.push(Flow { mode, ..Flow::of(&name, &self.context, *query, reads) });
        }
        self.add_dataset(name, Kind::Table { create: Box::new(create), is_materialized }, expectations);
        Ok(())
    }

    fn add_view(
        &mut self,
        mut create: Box<CreateView>,
        reads: Reads,
        expectations: &[Expectation],
    ) -> Result<(), SparkError> {
        let name = match (create.scope, &create.name[..]) {
            (ViewScope::Permanent, name) => self.context.stored_name(name)?,
            (ViewScope::Session, [name]) => Name::temporary(name),
            (ViewScope::Session, _) => {
                let message = "The name of a temporary view has no database.";
                return Err(SparkError::analysis("TEMP_VIEW_NAME_TOO_MANY_NAME_PARTS", "428EK", message));
            }
            (ViewScope::Global, _) => return Err(SparkError::unsupported("a global temporary view in a pipeline")),
        };
        if let Some(catalog) = &name.catalog {
            return Err(SparkError::unsupported(format!("a view in the catalog {catalog}")));
        }
        create.name = name.parts();
        create.replace = true;
        create.if_not_exists = false;
        create.view.query = Counted::new(create.view.query.clone(), &name, expectations, None)?.kept();
        self.flows.push(Flow::of(&name, &self.context, create.view.query.clone(), reads));
        self.add_dataset(name, Kind::View(create), Vec::new());
        Ok(())
    }

    fn add_flow(&mut self, create: CreateFlow, reads: Reads) -> Result<&mut Flow, SparkError> {
        let CreateFlow { name, target: written, options, query, mode } = create;
        if name != written && !matches!(&name[..], [only] if !only.is_empty()) {
            let message = format!("The name of a flow has one part, unlike `{}`.", name.join("."));
            return Err(SparkError::analysis("MULTIPART_FLOW_NAME_NOT_SUPPORTED", "0A000", message));
        }
        let name = self.context.qualify(&name)?;
        let target = self.context.qualify(&written)?;
        if let Some((key, _)) = options.iter().find(|(key, _)| !target.is_topic() || !key.starts_with("kafka.")) {
            return Err(SparkError::unsupported(format!("the option `{key}` for the target of a flow")));
        }
        let written_target = written.last().cloned().unwrap_or_default();
        if target.is_topic() {
            check_topic_name(&written_target)?;
            if self.datasets.iter().all(|dataset| dataset.name != target) {
                self.add_dataset(target.clone(), Kind::Topic, Vec::new());
            }
        }
        Ok(self.flows.push_mut(Flow {
            target,
            written_target,
            options,
            mode,
            ..Flow::of(&name, &self.context, query, reads)
        }))
    }
}

/// As in Spark, IF NOT EXISTS has no effect.
fn check_clauses(create: &CreateTable, is_in_warehouse: bool) -> Result<(), SparkError> {
    if let Some(provider) =
        create.provider.as_ref().filter(|it| is_in_warehouse && !it.eq_ignore_ascii_case(andiron_delta::NAME))
    {
        return Err(SparkError::unsupported(format!(
            "a table USING {provider}; outside Iceberg's catalogs it is always a Delta table"
        )));
    }
    if !create.partitioning.is_empty() && !clustering::columns(&create.properties).is_empty() {
        let class = "SPECIFY_CLUSTER_BY_WITH_PARTITIONED_BY_IS_NOT_ALLOWED";
        let message = "A table cannot have CLUSTER BY and PARTITIONED BY.";
        return Err(SparkError::new(Exception::Parse, class, "42908", message));
    }
    let clauses = [
        ("PARTITIONED BY a transform or a nested field", is_in_warehouse && !create.transforms.is_empty()),
        ("OPTIONS", !create.options.is_empty()),
        ("CLUSTERED BY", create.bucket_by.is_some()),
        ("DEFAULT COLLATION", create.collation.is_some()),
    ];
    clauses.iter().find(|(_, is_there)| *is_there).map_or(Ok(()), |(clause, _)| {
        let message = format!("Operation not allowed: {clause} in a table of a pipeline.");
        Err(SparkError::new(Exception::Parse, "_LEGACY_ERROR_TEMP_0035", "42601", message))
    })
}
