//! Relations by name: common table expressions, temporary and permanent views, tables, and paths after a format.

use std::collections::BTreeSet;

use andiron_catalog::bindings;
use andiron_catalog::cache::Source;
use andiron_catalog::routines::Function;
use andiron_catalog::{Catalog, Definition};
use andiron_catalog::{catalogs, namespaces, plugins, restriction, tables, views};
use andiron_connector_api::connector::{Capability, Connector, NamedRead, Namespace, SourceRead};
use andiron_connector_api::folders::OPTIONAL_PATH;
use andiron_connector_api::options::time_travel;
use andiron_functions::scalar::cast_rules::is_up_cast;
use andiron_plan::spec::{self, SchemaMode, StructType};
use andiron_plan::types::simple_string;
use andiron_planner::Resolved;
use andiron_planner::column_ids::ColumnIds;
use andiron_values::conf::Settings;
use andiron_values::error::quote_name;
use andiron_values::settings::{CONFINED, VIEW_COLLATION};
use andiron_values::{Exception, Options, SparkError, settings, types};
use datafusion::common::runtime::SpawnedTask;
use futures::future::BoxFuture;

use super::coerce::sql_name;
use super::items::Item;
use super::made::lookup_key;
use super::project::{aliased, renamed};
use super::{Names, Resolver};
use crate::routines::lookup;
use crate::session::ResolverSession;

/// Spark's `spark.sql.view.maxNestedViewDepth`.
const VIEW_DEPTH_MAX: usize = 100;

/// The number of nested views that are resolved on one stack before a new task is spawned.
const VIEWS_PER_TASK: usize = 8;

/// The SQL view or function whose definition is being resolved.
#[derive(Debug, Clone)]
pub(super) struct ViewContext {
    /// The full names of the enclosing views, followed by this view's.
    path: Vec<String>,
    database: String,
    /// None in a permanent view.
    temporary_views: Option<BTreeSet<String>>,
    /// Whether the view is being created.
    is_new: bool,
    is_function: bool,
    has_earlier_names: bool,
}

impl ViewContext {
    pub(super) fn of_function(function: &Function, is_new: bool, names: &Names) -> Result<Self, SparkError> {
        // The parentheses tell it from a view of the same name.
        let name = format!("{}()", function.name.join(".").to_lowercase());
        let path = path_to(&name, names)?;
        if path.iter().filter(|other| **other == name).count() > 1 {
            return Err(lookup::cycle(&path));
        }
        let database = function.database.clone();
        let temporary_views = function.temporary_views.clone();
        Ok(Self {
            path,
            database,
            temporary_views,
            is_new,
            is_function: true,
            has_earlier_names: function.has_earlier_names,
        })
    }

    /// The session in which the definition is resolved, with the `settings` of its creation.
    pub(super) fn session(&self, caller: &ResolverSession, settings: &Settings) -> ResolverSession {
        let session = caller.with_settings(settings);
        session.conf().unset(VIEW_COLLATION.key);
        session.conf().insert(settings::EARLIER_NAMES.key, self.has_earlier_names.to_string());
        let is_permanent = self.temporary_views.is_none();
        if is_permanent && !self.is_new {
            session.conf().insert(settings::STORED_TEXT.key, "true");
        }
        session
    }

    pub(super) fn owner(&self) -> lookup::Owner<'_> {
        let Self { path, database, temporary_views, is_new, is_function, .. } = self;
        let name = path.last().map_or("", |name| name.trim_end_matches("()"));
        let is_permanent = temporary_views.is_none();
        lookup::Owner { name, is_function: *is_function, database, is_permanent, is_new: *is_new }
    }
}

/// The enclosing views and functions, followed by `name`.
fn path_to(name: &str, names: &Names) -> Result<Vec<String>, SparkError> {
    let outer = names.view.as_ref().map_or(&[][..], |outer| &outer.path);
    if outer.len() >= VIEW_DEPTH_MAX {
        let message = format!("The depth of a view exceeds the maximum view resolution depth ({VIEW_DEPTH_MAX}).");
        return Err(SparkError::analysis("VIEW_EXCEED_MAX_NESTED_DEPTH", "54K00", message));
    }
    Ok([outer, &[name.to_owned()]].concat())
}

/// Resolves a definition within those of `names`, on a new stack after every few.
pub(super) fn nested<T: Send + 'static>(
    resolve: BoxFuture<'static, Result<T, SparkError>>,
    names: &Names,
) -> BoxFuture<'static, Result<T, SparkError>> {
    if !names.view.as_ref().is_some_and(|outer| (outer.path.len() + 1).is_multiple_of(VIEWS_PER_TASK)) {
        return resolve;
    }
    Box::pin(async { SpawnedTask::spawn(resolve).await.map_err(SparkError::unexpected)? })
}

impl Resolver<'_> {
    pub(super) async fn read_table(
        &self,
        name: &[String],
        options: &spec::Options,
        is_streaming: bool,
        names: &Names,
        depth: usize,
    ) -> Result<Resolved, SparkError> {
        let Some(last) = name.last() else { return Err(SparkError::table_not_found("")) };
        if self.is_live(name, names) {
            return Box::pin(self.live_dataset(name, options, is_streaming, names, depth)).await;
        }
        let is_definition = name.len() == 1 && names.definitions.contains_key(&self.folded_name(last));
        if !is_definition {
            Box::pin(restriction::check_table(self.session, name)).await?;
        }
        if let Some(mut view) = self.temporary(name, names, depth).await? {
            check_no_time_travel(name, options)?;
            // As in Spark, STREAM has no effect on a common table expression.
            if is_streaming && !is_definition && !view.is_streaming() {
                let message = format!(
                    "{last} is not a temp view of streaming logical plan, please use batch API such as `DataFrameReader.table` to read it."
                );
                return Err(SparkError::plain(Exception::Analysis, message));
            }
            for column in &mut view.columns {
                column.qualify(name);
                column.identity.enter_view();
            }
            return self.distinct_from_outer(view);
        }

        let (qualified, full_name) = self.qualified(name, names)?;
        let parts = tables::cache_key(self.session, &qualified).ok();
        if let Some(table) = parts.as_ref().and_then(|parts| self.session.catalog().planned.read().get(parts).cloned())
        {
            return Ok(aliased(self.planned_rows(table, options, is_streaming)?, &full_name, &[]));
        }
        names.sources.add(parts.map(Source::Table));
        if let Some(view) = self.stored_view(&qualified).await? {
            check_no_time_travel(name, options)?;
            if is_streaming {
                let message = format!(
                    "{} is a permanent view, which is not supported by streaming reading API such as `DataStreamReader.table` yet.",
                    view.name
                );
                return Err(SparkError::plain(Exception::Analysis, message));
            }
            return Ok(aliased(self.view(&view, names, depth).await?, &full_name, &[]));
        }

        if let Some(namespace) = namespaces::of_table(self.session, &qualified).await? {
            check_no_time_travel(name, options)?;
            let read = NamedRead { table: last, options: Options::new(options.iter().cloned()), is_streaming };
            return Ok(aliased(Box::pin(self.namespace_table(namespace, read, names, depth)).await?, &full_name, &[]));
        }

        let request = |format: &str, path: &str, table_options: &[(String, String)], schema| SourceRead {
            format: format.to_owned(),
            options: Options::new(table_options.iter().chain(options).cloned()),
            schema,
            paths: vec![path.to_owned()],
            predicates: Vec::new(),
            source_name: None,
        };
        // A path after a format, as in delta.`path`, unless a database has the name of the format.
        if let [format, path] = name
            && let Ok(connector) = self.session.connectors().get(format, Capability::Read)
            && connector.namespace().is_none()
            && (path.contains('/') || self.is_relative_path(connector, name).await)
        {
            if !connector.has(Capability::TimeTravel) {
                check_no_time_travel(name, options)?;
            } else if plugins::is_format(self.session, format) {
                check_no_change_feed(name, options)?;
            }
            if path.is_empty() {
                let message = "The location name cannot be empty string, but `` was given.";
                return Err(SparkError::analysis("INVALID_EMPTY_LOCATION", "42K05", message).with("location", ""));
            }
            let read = request(format, path, &[], None);
            if let Some(lookups) = self.session.lookups()
                && !is_streaming
                && connector.has(Capability::ListsFiles)
            {
                return Box::pin(self.first_files(lookups, &lookup_key(name, options), read, names)).await;
            }
            let rows = self.read(read, None, is_streaming, names).await?;
            return self.in_first_columns(name, options, rows);
        }

        // In a stored view or function, a name that means nothing else finds a common table expression in any case.
        if let [written] = name
            && let Some(defined) = names.definitions.keys().filter(|it| it.eq_ignore_ascii_case(written)).min()
            && self.session.conf().value(settings::STORED_TEXT)
            && tables::find(self.session, &qualified).await?.is_none()
        {
            let read =
                spec::RelationNode::ReadTable { name: vec![defined.clone()], options: options.clone(), is_streaming };
            return Ok(aliased(self.relation(&read.into(), names, depth).await?, name, &[]));
        }
        let table = self.table_entry(&qualified).await?;
        if self.session.connectors().get(&table.provider, Capability::TimeTravel).is_err() {
            check_no_time_travel(name, options)?;
        } else if table.is_plugged(self.session) {
            check_no_change_feed(name, options)?;
        }
        let mut request = request(&table.provider, &table.location, &table.options, table.columns()?);
        if !is_streaming && let Some((key, value)) = andiron_catalog::partitions::read_option(self.session, &table)? {
            request.options.set(key, value);
        }
        // As in Spark, a table of files whose directory is gone has no rows, but a view of it fails.
        if !is_streaming
            && !names.is_stored
            && self.session.connectors().get(&table.provider, Capability::ListsFiles).is_ok()
        {
            request.options.set(OPTIONAL_PATH, "true");
        }
        let rows = self.read(request, Some(table), is_streaming, names).await?;
        Ok(aliased(self.in_first_columns(&qualified, options, rows)?, &full_name, &[]))
    }

    /// A permanent view means the same within a pipeline as outside.
    fn is_live(&self, name: &[String], names: &Names) -> bool {
        Catalog::is_live(&self.session.catalog().live.read(), name)
            && names.view.as_ref().is_none_or(|view| view.temporary_views.is_some())
    }

    /// `LIVE.t` is the dataset `t`, even where a common table expression has that name.
    async fn live_dataset(
        &self,
        name: &[String],
        options: &spec::Options,
        is_streaming: bool,
        names: &Names,
        depth: usize,
    ) -> Result<Resolved, SparkError> {
        let mut names = names.clone();
        names.definitions.clear();
        let read = spec::RelationNode::ReadTable { name: name[1..].to_vec(), options: options.clone(), is_streaming };
        Ok(aliased(self.relation(&read.into(), &names, depth).await?, name, &[]))
    }

    /// The name by which a table is looked up, and the one that qualifies its columns.
    fn qualified(&self, name: &[String], names: &Names) -> Result<(Vec<String>, Vec<String>), SparkError> {
        if let Some(table) = plugins::table(self.session, name)? {
            return Ok((name.to_vec(), table.name));
        }
        let qualified = match (name, &names.view) {
            ([table], Some(view)) if plugins::is_defined(self.session, &view.database) => {
                vec![tables::CATALOG.to_owned(), view.database.clone(), table.clone()]
            }
            ([table], Some(view)) => vec![view.database.clone(), table.clone()],
            _ => name.to_vec(),
        };
        // The parts that the query has written keep their case.
        let mut full_name = catalogs::table_name(self.session, &qualified).map_or(Vec::new(), |name| name.parts());
        full_name.splice(full_name.len().saturating_sub(qualified.len()).., qualified.clone());
        Ok((qualified, full_name))
    }

    /// Whether a name of two parts that begins with that of a connector is a path without a slash.
    async fn is_relative_path(&self, connector: &dyn Connector, name: &[String]) -> bool {
        !plugins::is_format(self.session, connector.name())
            && !plugins::is_defined(self.session, &name[0])
            && !matches!(tables::find(self.session, name).await, Ok(Some(_)))
    }

    async fn namespace_table(
        &self,
        namespace: &dyn Namespace,
        read: NamedRead<'_>,
        names: &Names,
        depth: usize,
    ) -> Result<Resolved, SparkError> {
        let (table, options) = restriction::table_read(self.session, read.table, read.options)?;
        let read = NamedRead { table: &table, options, is_streaming: read.is_streaming };
        let defaults = &self.session.shared().table_options;
        if !restriction::is_confined(self.session) {
            return self.relation(&namespace.query(self.session, defaults, read).await?, names, depth).await;
        }

        // The query that the table stands for calls the registry, which the user's own cannot.
        let session = self.session.with_settings(&self.session.conf().settings());
        session.conf().unset(CONFINED.key);
        let query = namespace.query(&session, defaults, read).await?;
        resolve_owned(session, self.ids.clone(), query, names.clone(), depth).await
    }

    /// Looks up a common table expression or a temporary view.
    async fn temporary(&self, name: &[String], names: &Names, depth: usize) -> Result<Option<Resolved>, SparkError> {
        if let [view_name] = name
            && let Some(defined) = names.definitions.get(&self.folded_name(view_name))
        {
            return Ok(Some(defined.clone()));
        }
        let Some(view) = views::temporary(self.session, name) else { return Ok(None) };

        // A view does not see the temporary views that were created after it.
        match (name, &names.view) {
            (_, Some(context @ ViewContext { temporary_views: None, is_new: true, .. })) => {
                return Err(context.owner().refers_to_temporary("VIEW", &name.join(".")));
            }
            (_, Some(ViewContext { temporary_views: None, .. })) => return Ok(None),
            ([view_name], Some(ViewContext { temporary_views: Some(visible), .. }))
                if !visible.contains(&view_name.to_lowercase()) =>
            {
                return Ok(None);
            }
            _ => {}
        }

        names.sources.add([Source::View(view.id.clone())]);
        names.sources.add(view.id.0.iter().flat_map(|frame| frame.sources.clone()));
        match &view.definition {
            Some(definition) => self.view(definition, names, depth).await.map(Some),
            None => {
                check_cycle(&name.join(".").to_lowercase(), names)?;
                self.ids.import(bindings::current(self.session, &view.rows, names.is_stored).await?).map(Some)
            }
        }
    }

    /// Resolves a SQL view and projects it to the columns that it was created with.
    async fn view(&self, view: &Definition, names: &Names, depth: usize) -> Result<Resolved, SparkError> {
        let mut rows = self.view_query(view, false, names, depth).await?;
        let mode = view.schema_mode(self.session.conf());
        if mode == SchemaMode::Evolution {
            let names = Vec::from_iter(rows.columns.iter().map(|column| &column.name));
            if let Some(at) =
                (0..names.len()).find(|at| names[..*at].iter().any(|name| self.same_name(name, names[*at])))
            {
                let message = format!("The column {} already exists.", quote_name(names[at]));
                return Err(SparkError::analysis("COLUMN_ALREADY_EXISTS", "42711", message));
            }
        } else if let Some(columns) = &view.columns {
            rows = self.in_view_columns(view, rows, columns, mode)?;
        }

        let aliases = &view.view.aliases;
        if !aliases.is_empty() {
            rows = renamed(rows, &Vec::from_iter(aliases.iter().map(|(name, _)| name.clone())))?;
        }
        for (column, (_, comment)) in rows.columns.iter_mut().zip(aliases) {
            std::sync::Arc::make_mut(&mut column.metadata)
                .extend(comment.clone().map(|comment| ("comment".to_owned(), comment.into())));
        }
        Ok(rows)
    }

    /// Resolves the query of a view with the database and the settings of its creation.
    pub(super) async fn view_query(
        &self,
        view: &Definition,
        is_new: bool,
        names: &Names,
        depth: usize,
    ) -> Result<Resolved, SparkError> {
        check_cycle(&view.name, names)?;
        let context = ViewContext {
            path: path_to(&view.name, names)?,
            database: view.database.clone(),
            temporary_views: view.temporary_views.clone(),
            is_new,
            is_function: false,
            has_earlier_names: view.has_earlier_names,
        };
        let stored = view.settings.clone().filter(|_| !self.session.conf().value(settings::CURRENT_SETTINGS_FOR_VIEWS));
        let settings = stored.unwrap_or_else(|| self.session.conf().settings());
        let session = context.session(self.session, &settings);
        let inner = Names {
            view: Some(context),
            is_stored: names.is_stored,
            sources: names.sources.clone(),
            ..Names::default()
        };
        view.view.collation.iter().for_each(|collation| session.conf().insert(VIEW_COLLATION.key, collation));
        let rows = resolve_owned(session, self.ids.clone(), view.view.query.clone(), inner, depth);
        nested(rows, names).await
    }

    /// Matches the stored columns of a view by name with the current columns of its query.
    fn in_view_columns(
        &self,
        view: &Definition,
        rows: Resolved,
        columns: &StructType,
        mode: SchemaMode,
    ) -> Result<Resolved, SparkError> {
        let described = |schema: &StructType| -> Vec<_> {
            schema.fields.iter().map(|field| (field.name.clone(), simple_string(&field.data_type))).collect()
        };
        let expected = described(columns);
        let actual = described(&rows.schema()?);
        if expected == actual {
            return Ok(rows);
        }

        let scope = self.scope(&rows);
        let mut unused: Vec<Option<Item>> = scope.kept_items()?.into_iter().map(Some).collect();
        let mut items = Vec::with_capacity(columns.fields.len());
        for (position, field) in columns.fields.iter().enumerate() {
            let by_name = unused
                .iter()
                .position(|item| item.as_ref().is_some_and(|item| self.same_name(&item.name, &field.name)));
            // The generated name of an expression may differ between versions, and may have been that of another one.
            let by_position = (field.name.contains('(') && expected.len() == actual.len()).then_some(position);
            let is_repeated = expected.iter().filter(|(name, _)| *name == field.name).count() > 1;
            let index = if is_repeated { by_position.or(by_name) } else { by_name.or(by_position) };
            let Some((index, mut item)) = index.and_then(|index| Some((index, unused[index].take()?))) else {
                return Err(missing_view_column(&view.name, &field.name));
            };

            if actual[index].1 != expected[position].1 && mode != SchemaMode::TypeEvolution {
                let target = types::to_arrow(&types::nullable(&field.data_type))?;
                let casts_freely = mode == SchemaMode::Compensation;
                if !casts_freely && !is_up_cast(&item.value.data_type, &target) {
                    let name = &field.name;
                    let from = sql_name(&item.value.data_type);
                    let to = sql_name(&target);
                    let message = format!("Cannot up cast {name} from \"{from}\" to \"{to}\".");
                    return Err(SparkError::analysis("CANNOT_UP_CAST_DATATYPE", "42846", message));
                }
                item.value = scope.cast_with_mode(item.value, &target, casts_freely)?;
            }
            item.name.clone_from(&field.name);
            items.push(item);
        }
        self.projection(rows.plan.clone(), items)
    }
}

fn resolve_owned(
    session: ResolverSession,
    ids: ColumnIds,
    query: spec::Relation,
    names: Names,
    depth: usize,
) -> BoxFuture<'static, Result<Resolved, SparkError>> {
    Box::pin(async move {
        let resolver = Resolver { ids, ..Resolver::new(&session)? };
        resolver.relation(&query, &names, depth).await
    })
}

/// `table_changes` marks its reads with an option of its own name.
fn check_no_change_feed(view: &[String], options: &spec::Options) -> Result<(), SparkError> {
    if let Some((_, function)) = options.iter().find(|(key, _)| key == super::scans::TABLE_CHANGES[0]) {
        let message =
            format!("{} is not a Delta table. {function} is only supported for Delta tables.", view.join("."));
        return Err(SparkError::analysis("DELTA_TABLE_ONLY_OPERATION", "0AKDD", message));
    }
    Ok(())
}

/// Views and file tables have no versions.
fn check_no_time_travel(view: &[String], options: &spec::Options) -> Result<(), SparkError> {
    check_no_change_feed(view, options)?;
    if !options.iter().any(|(key, _)| {
        [time_travel::VERSION_AS_OF.key, time_travel::TIMESTAMP_AS_OF.key]
            .iter()
            .any(|option| key.eq_ignore_ascii_case(option))
    }) {
        return Ok(());
    }
    let message =
        format!("The feature is not supported: Time travel on the relation: {}.", quote_name(&view.join(".")));
    Err(SparkError::analysis("UNSUPPORTED_FEATURE.TIME_TRAVEL", "0A000", message))
}

fn check_cycle(view: &str, names: &Names) -> Result<(), SparkError> {
    let Some(outer) = names.view.as_ref().filter(|outer| outer.path.iter().any(|name| name == view)) else {
        return Ok(());
    };
    let cycle: Vec<String> = outer.path.iter().map(String::as_str).chain([view]).map(quote_name).collect();
    let message = format!("Recursive view {} detected (cycle: {}).", quote_name(view), cycle.join(" -> "));
    Err(SparkError::analysis("RECURSIVE_VIEW", "42K0H", message))
}

fn missing_view_column(view: &str, column: &str) -> SparkError {
    let message = format!(
        "The SQL query of view {} has an incompatible schema change and column {column} cannot be resolved. Expected 1 columns \
         named {column} but got [].\nPlease try to re-create the view by running: CREATE OR REPLACE VIEW.",
        quote_name(view)
    );
    SparkError::analysis("INCOMPATIBLE_VIEW_SCHEMA_CHANGE", "51024", message)
}
