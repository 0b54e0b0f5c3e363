//! Lowers Spark Connect relations.

use crate::proto::{self as proto, read::ReadType, relation::RelType};
use crate::sql::Dialect;

use super::{Lower, catalog::catalog, required, sorted_options, types::data_type_from_proto};
use crate::{
    PlanError, chain,
    spec::{
        Aggregate, DataType, Expr, Extension, GroupKind, Join, JoinCriteria, JoinKind, Literal, LocalRelation,
        ReadSource, Relation, RelationNode, SetOperationKind, SortOrder, Statistic, StructType,
    },
    types,
};

/// The type that prost generates for a relation's input.
type Input = Option<Box<proto::Relation>>;

impl Lower<'_> {
    #[allow(deprecated, reason = "`source_info` is named only to be left out")]
    pub(super) fn relation(&mut self, message: &proto::Relation) -> Result<Relation, PlanError> {
        let proto::Relation { common, rel_type } = message;
        let plan_id = common.as_ref().and_then(|proto::RelationCommon { plan_id, source_info: _, origin: _ }| *plan_id);
        let of_parent = (self.dialect, self.frame);
        if let Some(dialect) = self.session.zip(plan_id).and_then(|(session, id)| session.dialect_of(id)) {
            self.dialect = dialect;
            self.frame = plan_id;
        }
        self.depth.enter()?;
        let node = crate::with_stack(|| self.node(required(rel_type.as_ref(), "a relation's kind")?))?;
        self.depth.leave();
        (self.dialect, self.frame) = of_parent;
        Ok(Relation { plan_id, node })
    }

    pub(super) fn input(&mut self, input: &Input) -> Result<Box<Relation>, PlanError> {
        Ok(Box::new(self.relation(required(input.as_deref(), "a relation's input")?)?))
    }

    fn node(&mut self, kind: &RelType) -> Result<RelationNode, PlanError> {
        let other = |name| Ok(RelationNode::Other { name });
        Ok(match kind {
            RelType::Read(m) => read(m, self)?,
            RelType::Project(m) => self.project(m)?,
            RelType::Filter(m) => self.filter(m)?,
            RelType::Join(m) => self.join(m)?,
            RelType::LateralJoin(m) => self.lateral_join(m)?,
            RelType::AsOfJoin(m) => self.as_of_join(m)?,
            RelType::NearestByJoin(m) => self.nearest_by_join(m)?,
            RelType::Zip(m) => RelationNode::Zip { left: self.input(&m.left)?, right: self.input(&m.right)? },
            RelType::SetOp(m) => self.set_operation(m)?,
            RelType::Sort(m) => self.sort(m)?,
            RelType::Limit(m) => self.limit(m)?,
            RelType::Offset(m) => self.offset(m)?,
            RelType::Tail(m) => self.tail(m)?,
            RelType::Aggregate(m) => self.aggregate(m)?,
            RelType::Sql(m) => self.sql_relation(m)?,
            RelType::LocalRelation(m) => RelationNode::LocalRelation(local_relation(m, self.dialect)?),
            RelType::CachedLocalRelation(m) => self.cached_local_relation(m)?,
            RelType::ChunkedCachedLocalRelation(m) => self.chunked_local_relation(m)?,
            RelType::CachedRemoteRelation(proto::CachedRemoteRelation { relation_id }) => {
                RelationNode::CachedRemoteRelation { relation_id: relation_id.clone() }
            }
            RelType::Sample(m) => self.sample(m)?,
            RelType::Deduplicate(m) => self.deduplicate(m)?,
            RelType::ApplyInPandasWithState(m) => self.apply_with_state(m)?,
            RelType::Range(proto::Range { start, end, step, num_partitions }) => RelationNode::Range {
                start: start.unwrap_or(0),
                end: *end,
                step: *step,
                num_partitions: *num_partitions,
            },
            RelType::SubqueryAlias(m) => self.subquery_alias(m)?,
            RelType::Repartition(m) => self.repartition(m)?,
            RelType::RepartitionByExpression(m) => self.repartition_by_expression(m)?,
            RelType::ToDf(m) => self.rename_all(m)?,
            RelType::ToSchema(m) => self.cast_to_schema(m)?,
            RelType::WithColumns(m) => self.with_columns(m)?,
            RelType::WithColumnsRenamed(m) => self.with_columns_renamed(m)?,
            RelType::Drop(m) => self.drop_columns(m)?,
            RelType::ShowString(m) => self.show_string(m)?,
            RelType::HtmlString(m) => self.html_string(m)?,
            RelType::Hint(m) => self.hint(m)?,
            RelType::Unpivot(m) => self.unpivot(m)?,
            RelType::Transpose(m) => self.transpose(m)?,
            RelType::WithWatermark(m) => self.with_watermark(m)?,
            RelType::CollectMetrics(m) => self.collect_metrics(m)?,
            RelType::Parse(m) => self.parse(m)?,
            RelType::MapPartitions(m) => self.map_partitions(m)?,
            RelType::GroupMap(m) => self.group_map(m)?,
            RelType::CoGroupMap(m) => self.co_group_map(m)?,
            RelType::WithRelations(m) => self.with_relations(m)?,
            RelType::UnresolvedTableValuedFunction(m) => self.unresolved_table_valued_function(m)?,
            RelType::FillNa(m) => self.fill_na(m)?,
            RelType::DropNa(m) => self.drop_na(m)?,
            RelType::Replace(m) => self.replace(m)?,
            RelType::Summary(m) => self.summary(m)?,
            RelType::Describe(m) => self.describe(m)?,
            RelType::Crosstab(m) => self.crosstab(m)?,
            RelType::Cov(m) => self.cov(m)?,
            RelType::Corr(m) => self.corr(m)?,
            RelType::ApproxQuantile(m) => self.approx_quantile(m)?,
            RelType::FreqItems(m) => self.freq_items(m)?,
            RelType::SampleBy(m) => self.sample_by(m)?,
            RelType::CommonInlineUserDefinedTableFunction(m) => self.python_table_function(m)?,
            RelType::Catalog(m) => RelationNode::Catalog(catalog(m)?),
            RelType::Extension(any) if super::delta::is_relation(any) => self.delta_relation(any)?,
            RelType::Extension(any) => {
                RelationNode::Extension(Extension { type_url: any.type_url.clone(), value: any.value.clone().into() })
            }

            RelType::CommonInlineUserDefinedDataSource(_) => return other("CommonInlineUserDefinedDataSource"),
            RelType::RelationChanges(_) => return other("RelationChanges"),
            RelType::MlRelation(m) => self.ml_relation(m)?,
            RelType::Unknown(proto::Unknown {}) => return Err(PlanError::invalid("a relation of an unknown kind")),
        })
    }

    fn ml_relation(&mut self, m: &proto::MlRelation) -> Result<RelationNode, PlanError> {
        use proto::{fetch::method::args::ArgsType, ml_relation::MlType};
        let Some(session) = self.session else { return Ok(RelationNode::Other { name: "of pyspark.ml" }) };
        let input = match required(m.ml_type.as_ref(), "the kind of an ML relation")? {
            MlType::Transform(transform) => self.input(&transform.input)?,
            MlType::Fetch(fetch) => {
                let mut arguments = fetch.methods.iter().flat_map(|method| &method.args);
                match arguments.next().and_then(|argument| argument.args_type.as_ref()) {
                    Some(ArgsType::Input(input)) => Box::new(self.relation(input)?),
                    _ => Box::new(RelationNode::OneRow.into()),
                }
            }
        };
        Ok(RelationNode::Transform { input, transformation: session.transformation(m) })
    }

    /// The client has checked the arguments. An approximate search may be exact.
    fn nearest_by_join(&mut self, m: &proto::NearestByJoin) -> Result<RelationNode, PlanError> {
        let proto::NearestByJoin { left, right, ranking_expression, num_results, join_type, mode: _, direction } = m;
        let child = self.expression(required(ranking_expression.as_ref(), "the ranking of a join")?)?;
        Ok(RelationNode::NearestByJoin {
            left: self.input(left)?,
            right: self.input(right)?,
            ranking: SortOrder { child, ascending: direction.eq_ignore_ascii_case("distance"), nulls_first: false },
            count: *num_results,
            is_outer: !join_type.eq_ignore_ascii_case("inner"),
        })
    }

    /// Lowers rows that were uploaded as a serialized `LocalRelation`.
    fn cached_local_relation(&mut self, m: &proto::CachedLocalRelation) -> Result<RelationNode, PlanError> {
        let proto::CachedLocalRelation { hash } = m;
        let Some(session) = self.session else {
            let data_hashes = vec![hash.clone()];
            return Ok(RelationNode::CachedLocalRelation { data_hashes, schema_hash: None, is_chunked: false });
        };
        let message = super::decode::<proto::LocalRelation>(uploaded(session, hash)?)?;
        Ok(RelationNode::LocalRelation(local_relation(&message, self.dialect)?))
    }

    /// Lowers rows that were uploaded as Arrow streams, with an optional schema.
    fn chunked_local_relation(&mut self, m: &proto::ChunkedCachedLocalRelation) -> Result<RelationNode, PlanError> {
        let proto::ChunkedCachedLocalRelation { data_hashes, schema_hash } = m;
        let Some(session) = self.session else {
            return Ok(RelationNode::CachedLocalRelation {
                data_hashes: data_hashes.clone(),
                schema_hash: schema_hash.clone(),
                is_chunked: true,
            });
        };

        let schema = match schema_hash {
            Some(hash) => {
                let text = uploaded(session, hash)?;
                parsed_schema(
                    Some(
                        std::str::from_utf8(&text)
                            .map_err(|_| PlanError::invalid("an uploaded schema is not UTF-8"))?,
                    ),
                    self.dialect,
                )?
            }
            None => None,
        };

        let mut parts = Vec::with_capacity(data_hashes.len());
        for hash in data_hashes {
            let data = Some(uploaded(session, hash)?);
            parts.push(RelationNode::LocalRelation(LocalRelation { data, schema: schema.clone() }));
        }
        let union = |left: RelationNode, right: RelationNode| RelationNode::SetOperation {
            left: Box::new(left.into()),
            right: Box::new(right.into()),
            kind: SetOperationKind::Union,
            all: true,
            by_name: false,
            allow_missing_columns: false,
        };
        chain::balanced(parts, &union).ok_or_else(|| PlanError::invalid("uploaded rows without data"))
    }

    pub(super) fn joined(
        &mut self,
        left: &Input,
        right: &Input,
        kind: JoinKind,
        condition: Option<&proto::Expression>,
        using: &[String],
    ) -> Result<Join, PlanError> {
        let criteria = match (condition, using) {
            (None, []) => JoinCriteria::None,
            (Some(condition), []) => JoinCriteria::On(self.expression(condition)?),
            (None, using) => JoinCriteria::Using(using.to_vec()),
            (Some(_), _) => return Err(PlanError::invalid("a join by a condition and by columns")),
        };
        Ok(Join { left: self.input(left)?, right: self.input(right)?, kind, criteria, is_lateral: false })
    }

    fn set_operation(&mut self, m: &proto::SetOperation) -> Result<RelationNode, PlanError> {
        use proto::set_operation::SetOpType;
        let proto::SetOperation { left_input, right_input, set_op_type, is_all, by_name, allow_missing_columns } = m;
        Ok(RelationNode::SetOperation {
            left: self.input(left_input)?,
            right: self.input(right_input)?,
            kind: match SetOpType::try_from(*set_op_type) {
                Ok(SetOpType::Intersect) => SetOperationKind::Intersect,
                Ok(SetOpType::Union) => SetOperationKind::Union,
                Ok(SetOpType::Except) => SetOperationKind::Except,
                _ => return Err(PlanError::invalid("a set operation of an unknown kind")),
            },
            all: is_all.unwrap_or(false),
            by_name: by_name.unwrap_or(false),
            allow_missing_columns: allow_missing_columns.unwrap_or(false),
        })
    }

    fn aggregate(&mut self, m: &proto::Aggregate) -> Result<RelationNode, PlanError> {
        use proto::aggregate::GroupType;
        let proto::Aggregate { input, group_type, grouping_expressions, aggregate_expressions, pivot, grouping_sets } =
            m;
        let kind = match GroupType::try_from(*group_type) {
            Ok(GroupType::Groupby) => GroupKind::GroupBy,
            Ok(GroupType::Rollup) => GroupKind::Rollup,
            Ok(GroupType::Cube) => GroupKind::Cube,
            Ok(GroupType::Pivot) => {
                let proto::aggregate::Pivot { col, values } = required(pivot.as_ref(), "a pivot")?;
                GroupKind::Pivot {
                    column: self.expression(required(col.as_ref(), "a pivot's column")?)?,
                    values: values
                        .iter()
                        .map(|value| self.literal(value).map(Expr::Literal))
                        .collect::<Result<_, _>>()?,
                }
            }
            Ok(GroupType::GroupingSets) => GroupKind::GroupingSets(
                grouping_sets
                    .iter()
                    .map(|proto::aggregate::GroupingSets { grouping_set }| self.expressions(grouping_set))
                    .collect::<Result<_, _>>()?,
            ),
            _ => return Err(PlanError::invalid("groups of an unknown kind")),
        };

        // A select list is the whole output. As in Spark, a pivot always has the columns of its groups.
        let is_select_list = self.dialect.omits_group_columns && !matches!(kind, GroupKind::Pivot { .. });
        Ok(RelationNode::Aggregate(Box::new(Aggregate {
            input: self.input(input)?,
            kind,
            grouping: self.expressions(grouping_expressions)?,
            aggregates: self.expressions(aggregate_expressions)?,
            is_select_list,
            having: None,
        })))
    }

    fn parse(&mut self, m: &proto::Parse) -> Result<RelationNode, PlanError> {
        use proto::parse::ParseFormat;
        let proto::Parse { input, format, schema, options } = m;
        Ok(RelationNode::Parse {
            input: self.input(input)?,
            format: match ParseFormat::try_from(*format) {
                Ok(ParseFormat::Csv) => "csv",
                Ok(ParseFormat::Json) => "json",
                Ok(ParseFormat::Xml) => "xml",
                _ => return Err(PlanError::invalid("text of an unknown format")),
            }
            .to_owned(),
            schema: schema.as_ref().map(data_type_from_proto).transpose()?,
            options: sorted_options(options),
        })
    }

    fn replace(&mut self, m: &proto::NaReplace) -> Result<RelationNode, PlanError> {
        let proto::NaReplace { input, cols, replacements } = m;
        let mut pairs = Vec::with_capacity(replacements.len());
        for proto::na_replace::Replacement { old_value, new_value } in replacements {
            let old = self.literal(required(old_value.as_ref(), "a value to be replaced")?)?;
            let new = match new_value {
                Some(new) => self.literal(new)?,
                None => Literal::Null(DataType::Null),
            };
            pairs.push((old, new));
        }
        Ok(RelationNode::ReplaceNa { input: self.input(input)?, columns: cols.clone(), replacements: pairs })
    }

    fn sample_by(&mut self, m: &proto::StatSampleBy) -> Result<RelationNode, PlanError> {
        let proto::StatSampleBy { input, col, fractions, seed } = m;
        let mut pairs = Vec::with_capacity(fractions.len());
        for proto::stat_sample_by::Fraction { stratum, fraction } in fractions {
            pairs.push((self.literal(required(stratum.as_ref(), "a stratum")?)?, *fraction));
        }
        let column = self.expression(required(col.as_ref(), "the column of strata")?)?;
        self.statistic(input, Statistic::SampleBy { column, fractions: pairs, seed: *seed })
    }

    pub(super) fn statistic(&mut self, input: &Input, kind: Statistic) -> Result<RelationNode, PlanError> {
        Ok(RelationNode::Statistic { input: self.input(input)?, kind })
    }
}

fn uploaded(session: &dyn super::SessionObjects, hash: &str) -> Result<bytes::Bytes, PlanError> {
    session
        .artifact(hash)
        .ok_or_else(|| PlanError::invalid(format!("not found any cached local relation with the hash {hash}")))
}

fn read(m: &proto::Read, lower: &Lower<'_>) -> Result<RelationNode, PlanError> {
    let proto::Read { read_type, is_streaming } = m;
    Ok(match required(read_type.as_ref(), "a read's source")? {
        ReadType::NamedTable(proto::read::NamedTable { unparsed_identifier, options }) => RelationNode::ReadTable {
            name: lower.table_name(unparsed_identifier)?,
            options: sorted_options(options),
            is_streaming: *is_streaming,
        },
        ReadType::DataSource(proto::read::DataSource { format, schema, options, paths, predicates, source_name }) => {
            RelationNode::ReadSource(ReadSource {
                format: format.clone().filter(|format| !format.is_empty()),
                schema: parsed_schema(schema.as_deref(), lower.dialect)?,
                options: sorted_options(options),
                paths: paths.clone(),
                predicates: predicates.clone(),
                source_name: source_name.clone(),
                is_streaming: *is_streaming,
            })
        }
    })
}

/// Parses a schema in JSON or DDL. The text is empty if the user gave no schema.
fn parsed_schema(text: Option<&str>, dialect: Dialect) -> Result<Option<StructType>, PlanError> {
    match text.filter(|text| !text.trim().is_empty()) {
        None => Ok(None),
        Some(text) => match types::schema_from_text_in(text, dialect)? {
            DataType::Struct(schema) => Ok(Some(schema)),
            // For rows with a single unnamed column, a client may send only that column's type.
            other => Ok(Some(StructType::new([crate::spec::StructField::new("value", other, true)]))),
        },
    }
}

fn local_relation(m: &proto::LocalRelation, dialect: Dialect) -> Result<LocalRelation, PlanError> {
    let proto::LocalRelation { data, schema } = m;
    let schema = parsed_schema(schema.as_deref(), dialect)?;
    if data.is_none() && schema.is_none() {
        return Err(PlanError::invalid("local rows need data or a schema"));
    }
    Ok(LocalRelation { data: data.clone(), schema })
}
