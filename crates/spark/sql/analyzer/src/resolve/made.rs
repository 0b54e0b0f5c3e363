//! Resolves a DataFrame with what it has kept from the time when it was made.

use std::sync::Arc;

use andiron_catalog::cache::Source;
use andiron_catalog::routines::Function;
use andiron_catalog::tables::{self, TableEntry};
use andiron_catalog::{Definition, bindings, views};
use andiron_connector_api::connector::{Capability, SourceRead};
use andiron_plan::spec::{DataType, Options, ReadSource, Relation, RelationNode, StructField};
use andiron_planner::Resolved;
use andiron_values::error::quote_name;
use andiron_values::{SparkError, settings};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::items::Item;
use super::{Hidden, Names, Resolver};
use crate::kept::{Frame, Kept, Lookups, TimeParsing};
use crate::routines::lookup::{self, Owner};
use crate::routines::references::References;
use crate::session::ResolverSession;

impl Resolver<'_> {
    /// The DataFrame of a relation, unless it is resolved like any other node: it has kept nothing but this resolver's state.
    pub(super) fn frame(&self, relation: &Relation) -> Option<Frame> {
        let frame = self.session.kept().get(relation.plan_id)?;
        let mut own = self.own_state.lock();
        let is_own = own.as_ref().is_some_and(|own| Arc::ptr_eq(own, &frame.state));
        if !is_own && !self.session.is_in(&frame.state) {
            return Some(frame);
        }
        *own = Some(Arc::clone(&frame.state));
        frame.kept.is_some().then_some(frame)
    }

    /// A resolver for a part of this one's plan.
    fn within<'b>(&self, session: &'b ResolverSession) -> Result<Resolver<'b>, SparkError> {
        Ok(Resolver {
            ids: self.ids.clone(),
            outer: self.outer.clone(),
            frames: Arc::clone(&self.frames),
            size: Arc::clone(&self.size),
            summaries: Arc::clone(&self.summaries),
            ..Resolver::new(session)?
        })
    }

    pub(super) fn as_made<'b>(
        &'b self,
        frame: Frame,
        relation: &'b Relation,
        names: &'b Names,
        depth: usize,
    ) -> BoxFuture<'b, Result<(Resolved, Hidden), SparkError>> {
        async move {
            if let Some(Kept::Rows(rows, sources, times)) = frame.kept.as_deref() {
                if *times != TimeParsing::of(self.session.at_action().conf())
                    && let Some(rows) = self.read_again(&frame, relation, rows, names, depth).boxed().await
                {
                    return Ok((rows, Hidden::default()));
                }
                let rows = self.stored_again(rows, sources, names).await?;
                self.recount(self.size.get(), &rows.plan)?;
                return Ok((rows, Hidden::default()));
            }

            let session = self.session.as_of(&frame);
            let resolver = Box::new(self.within(&session)?);
            resolver.node(relation, names, depth).await
        }
        .boxed()
    }

    /// Gives the random functions of a DataFrame the same seeds in each action. Its inputs have theirs already.
    pub(super) fn with_frame_seeds(&self, rows: Resolved, relation: &Relation) -> Result<Resolved, SparkError> {
        let Some(frame) = self.session.kept().get(relation.plan_id) else { return Ok(rows) };
        let summary = self.summaries.of(&rows.plan)?;
        if summary.lacks_seed && !summary.reads_stream { rows.with_seeds(&frame.seeds) } else { Ok(rows) }
    }

    async fn stored_again(&self, rows: &Resolved, sources: &[Source], names: &Names) -> Result<Resolved, SparkError> {
        names.sources.add(sources.iter().cloned());
        let rows = self.ids.import(bindings::current(self.session, rows, names.is_stored).await?)?;
        self.distinct_from_outer(rows)
    }

    /// The files that a path after a format had when the DataFrame was made.
    pub(super) async fn first_files(
        &self,
        lookups: &Lookups,
        key: &[String],
        read: SourceRead,
        names: &Names,
    ) -> Result<Resolved, SparkError> {
        let first = match lookups.files.get(key) {
            Some(first) => first,
            None => {
                let stored = Names { is_stored: true, ..Names::default() };
                (self.read(read, None, false, &stored).await?, stored.sources.list())
            }
        };
        lookups.files.note(key, &first);
        self.stored_again(&first.0, &first.1, names).await
    }

    /// Spark parses the times in files with the settings of the action, but has listed the files and parsed the names of
    /// their directories before. `None` if a new read cannot do the same.
    async fn read_again(
        &self,
        frame: &Frame,
        relation: &Relation,
        first: &Resolved,
        names: &Names,
        depth: usize,
    ) -> Option<Resolved> {
        let RelationNode::ReadSource(read) = &relation.node else { return None };
        self.session.connectors().get(read.format.as_deref()?, Capability::ListsFiles).ok()?;
        let files_of = |rows: &Resolved| bindings::input_files(self.session.connectors(), &rows.plan).ok();
        let files = files_of(first)?;
        let schema = first.schema().ok()?;
        let is_in_names = |field: &StructField| files.iter().any(|file| file.contains(&format!("/{}=", field.name)));
        if schema.fields.iter().any(|field| field.data_type == DataType::Timestamp && is_in_names(field)) {
            return None;
        }

        let session = self.session.as_of(frame);
        session.conf().insert(settings::TIME_ZONE.key, self.session.at_action().conf().time_zone_name());
        let node = RelationNode::ReadSource(ReadSource { schema: Some(schema.clone()), ..read.clone() });
        let relation = Relation { plan_id: relation.plan_id, node };
        let resolver = self.within(&session).ok()?;
        let (rows, _) = resolver.node(&relation, names, depth).await.ok()?;
        (files_of(&rows)? == files && rows.schema().ok()? == schema).then_some(rows)
    }

    /// Resolves a unary node a second time, over its resolved input.
    pub(super) async fn again_over(
        &self,
        relation: &Relation,
        input: Resolved,
        hidden: Hidden,
        names: &Names,
        depth: usize,
    ) -> Result<(Resolved, Hidden), SparkError> {
        let Some(frame) = self.frame(relation) else {
            return self.over_input(&relation.node, input, hidden, names, depth).await;
        };
        let session = Box::new(self.session.as_of(&frame));
        let resolver = Box::new(self.within(&session)?);
        Box::pin(resolver.bind(References::of_node(&relation.node), names, depth)).await?;
        resolver.over_input(&relation.node, input, hidden, names, depth).await
    }

    pub(super) async fn stored_view(&self, name: &[String]) -> Result<Option<Definition>, SparkError> {
        let first = self.session.lookups().map(|lookups| &lookups.views);
        if let Some(view) = first.and_then(|first| first.get(name)) {
            return Ok(Some(view));
        }
        let view = views::stored(self.session, name).await?;
        if let (Some(first), Some(view)) = (first, &view) {
            first.note(name, view);
        }
        Ok(view)
    }

    /// A DataFrame stays with the folder of an external table, also if the name is dropped or gets another folder.
    pub(super) async fn table_entry(&self, name: &[String]) -> Result<TableEntry, SparkError> {
        let first = self.session.lookups().map(|lookups| &lookups.external_tables);
        let current = tables::find(self.session, name).await?;
        if let Some(table) = first.and_then(|first| first.get(name))
            && current.as_ref().is_none_or(|current| current.location != table.location)
        {
            return Ok(table);
        }
        let Some(table) = current else { return Err(tables::not_found(self.session, name).await) };
        if let Some(first) = first.filter(|_| table.external && !table.is_plugged(self.session)) {
            first.note(name, &table);
        }
        Ok(table)
    }

    /// The function in SQL of a name in lower case.
    pub(super) async fn sql_function(
        &self,
        name: &str,
        is_table: bool,
        owner: Option<Owner<'_>>,
    ) -> Result<Option<Arc<Function>>, SparkError> {
        let first = self.session.lookups().map(|lookups| &lookups.functions);
        let key = [owner.map_or("", |owner| owner.name).to_owned(), name.to_owned(), is_table.to_string()];
        if let Some(function) = first.and_then(|first| first.get(&key)) {
            return Ok(Some(function));
        }
        let is_python = self.session.python_function(name, is_table).is_some();
        let function = lookup::function(self.session, (name, is_table), is_python, owner).await?;
        if let (Some(first), Some(function)) = (first, &function) {
            first.note(&key, function);
        }
        Ok(function)
    }

    /// The columns that a table had when the DataFrame was made. Fails if it has lost one, or one has another type.
    pub(super) fn in_first_columns(
        &self,
        name: &[String],
        options: &Options,
        rows: Resolved,
    ) -> Result<Resolved, SparkError> {
        let Some(lookups) = self.session.lookups().filter(|_| !rows.is_streaming()) else { return Ok(rows) };
        let current = rows.schema()?;
        let table = lookup_key(name, options);
        lookups.columns.note(&table, &current);
        let Some(first) = lookups.columns.get(&table).filter(|first| *first != current) else { return Ok(rows) };
        if let Some(change) = bindings::incompatibility(&first, &current) {
            let name = quote_name(&name.join("."));
            let message =
                format!("The table {name} has changed since the DataFrame was made. Read it again.\n{change}");
            let class = "INCOMPATIBLE_TABLE_CHANGE_AFTER_ANALYSIS.COLUMNS_MISMATCH";
            return Err(SparkError::analysis(class, "51024", message).with("tableName", name).with("errors", change));
        }

        let mut items = Vec::from_iter(self.scope(&rows).kept_items()?.into_iter().map(Some));
        let take = |field: &StructField| {
            let is_same = |item: &mut Item| item.name.eq_ignore_ascii_case(&field.name);
            let item = items.iter_mut().find_map(|item| item.take_if(is_same))?;
            Some(Item { name: field.name.clone(), ..item })
        };
        self.projection(rows.plan, first.fields.iter().filter_map(take).collect())
    }
}

/// The options may name a version or select files, which have their own columns.
pub(super) fn lookup_key(name: &[String], options: &Options) -> Vec<String> {
    [name, &[format!("{options:?}")]].concat()
}
