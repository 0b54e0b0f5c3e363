//! Unresolved relations.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use bytes::Bytes;

use super::{CatalogOperation, DataType, Expr, Literal, NameParts, Options, PythonUdf, SortOrder, StructType};

/// A plan node with its optional id.
#[derive(Debug, Clone, PartialEq)]
pub struct Relation {
    /// The client's id for this node, which [`Expr::Attribute`] and [`Expr::Star`] may refer to.
    pub plan_id: Option<i64>,
    pub node: RelationNode,
}

impl Relation {
    /// Creates a node without a plan id, as in plans from SQL text.
    #[must_use]
    pub fn new(node: RelationNode) -> Self {
        Self { plan_id: None, node }
    }

    /// A hash that ignores the client's plan ids, so that DataFrames which are made in the same way have the same.
    #[must_use]
    pub fn semantic_hash(&self) -> u64 {
        let text = crate::with_stack(|| format!("{self:?}")).replace("plan_id: None", "plan_id: Some()");
        let mut hasher = DefaultHasher::new();
        for part in text.split("plan_id: Some(") {
            part.trim_start_matches(|c: char| c.is_ascii_digit()).hash(&mut hasher);
        }
        hasher.finish()
    }
}

impl From<RelationNode> for Relation {
    fn from(node: RelationNode) -> Self {
        Self::new(node)
    }
}

/// The kinds of relation. The resolver rejects an unsupported one by its [`RelationNode::name`].
#[derive(Debug, Clone, PartialEq)]
pub enum RelationNode {
    /// A table or view by name.
    ReadTable {
        name: NameParts,
        options: Options,
        is_streaming: bool,
    },
    /// A data source: `read.format(..)` or `readStream.format(..)`.
    ReadSource(ReadSource),
    /// One row without columns: a SELECT without FROM.
    OneRow,
    /// A projection. Without expressions, the result has no columns.
    Project {
        /// [`RelationNode::OneRow`] for a SELECT without FROM.
        input: Box<Relation>,
        expressions: Vec<Expr>,
    },
    Filter {
        input: Box<Relation>,
        condition: Expr,
    },
    Join(Join),
    AsOfJoin(Box<AsOf>),
    /// `nearestByJoin`: each left row with the `count` right rows that rank first.
    NearestByJoin {
        left: Box<Relation>,
        right: Box<Relation>,
        ranking: SortOrder,
        count: i32,
        is_outer: bool,
    },
    /// The columns of two projections of one relation, side by side.
    Zip {
        left: Box<Relation>,
        right: Box<Relation>,
    },
    SetOperation {
        left: Box<Relation>,
        right: Box<Relation>,
        kind: SetOperationKind,
        /// Whether duplicates are kept.
        all: bool,
        /// Columns are matched by name instead of by position.
        by_name: bool,
        /// With `by_name`, a column that one side lacks is null for that side.
        allow_missing_columns: bool,
    },
    Sort {
        input: Box<Relation>,
        order: Vec<SortOrder>,
        /// Whether the order is total instead of per partition.
        is_global: bool,
    },
    Limit {
        input: Box<Relation>,
        /// Must be constant.
        limit: Expr,
    },
    /// All but the first `offset` rows.
    Offset {
        input: Box<Relation>,
        /// Must be constant.
        offset: Expr,
    },
    /// The last `limit` rows.
    Tail {
        input: Box<Relation>,
        limit: i32,
    },
    Aggregate(Box<Aggregate>),
    SubqueryAlias {
        input: Box<Relation>,
        alias: String,
        /// New column names; empty to keep them.
        columns: Vec<String>,
    },
    /// Common table expressions: `WITH name AS (..)`.
    With {
        /// Each definition may refer to the earlier ones.
        definitions: Vec<(String, Relation)>,
        input: Box<Relation>,
    },
    /// A definition of WITH RECURSIVE: `anchor UNION ALL step`.
    Recursive {
        /// The name by which `step` reads the rows of the previous iteration.
        name: String,
        anchor: Box<Relation>,
        step: Box<Relation>,
    },
    /// A relation with the relations that its subquery expressions refer to by plan id.
    WithRelations {
        root: Box<Relation>,
        references: Vec<Relation>,
    },
    LocalRelation(LocalRelation),
    /// Rows that the client has uploaded as artifacts `cache/<hash>`.
    CachedLocalRelation {
        /// The hashes of the Arrow streams, in order.
        data_hashes: Vec<String>,
        /// The hash of the schema text, if any.
        schema_hash: Option<String>,
        /// Whether each artifact is an Arrow stream. Otherwise there is one, a serialized `LocalRelation` message.
        is_chunked: bool,
    },
    /// A relation that the server holds under an id, such as a micro-batch or a checkpoint.
    CachedRemoteRelation {
        relation_id: String,
    },
    /// `VALUES (..), (..)`.
    Values {
        /// All rows have the same length.
        rows: Vec<Vec<Expr>>,
    },
    /// The integers from `start` up to but excluding `end`.
    Range {
        start: i64,
        end: i64,
        step: i64,
        /// A hint.
        num_partitions: Option<i32>,
    },
    /// A table-valued function, such as `range(10)` or `explode(..)`.
    TableFunction {
        name: String,
        arguments: Vec<Expr>,
    },
    /// `LATERAL VIEW [OUTER] generator alias AS columns`.
    LateralView {
        input: Box<Relation>,
        generator: Expr,
        /// Whether a row for which the generator returns nothing is kept, with nulls.
        outer: bool,
        alias: Option<String>,
        /// The names of the generated columns; empty for the generator's defaults.
        columns: Vec<String>,
    },
    /// SELECT DISTINCT. Over a stream it is an aggregation, unlike [`Self::Deduplicate`].
    Distinct {
        input: Box<Relation>,
    },
    /// `dropDuplicates` and `distinct`.
    Deduplicate {
        input: Box<Relation>,
        /// The key columns; ignored if `all_columns` is set.
        columns: Vec<String>,
        all_columns: bool,
        /// Whether state may be dropped once the watermark has passed it.
        within_watermark: bool,
    },
    /// Adds or replaces columns.
    WithColumns {
        input: Box<Relation>,
        columns: Vec<NamedExpr>,
    },
    /// Renames columns. Unknown names are ignored.
    WithColumnsRenamed {
        input: Box<Relation>,
        /// Pairs of the old and the new name.
        renames: Vec<(String, String)>,
    },
    /// Removes columns. Unknown ones are ignored.
    Drop {
        input: Box<Relation>,
        columns: Vec<Expr>,
        column_names: Vec<String>,
    },
    /// Renames all columns by position.
    ToDf {
        input: Box<Relation>,
        columns: Vec<String>,
    },
    /// Reorders and casts columns to match a schema.
    ToSchema {
        input: Box<Relation>,
        schema: DataType,
    },
    Repartition {
        input: Box<Relation>,
        num_partitions: i32,
        /// False for `coalesce`.
        shuffle: bool,
    },
    RepartitionByExpression {
        input: Box<Relation>,
        expressions: Vec<Expr>,
        num_partitions: Option<i32>,
    },
    /// The output of `show()`, as one row with the column `show_string`.
    ShowString {
        input: Box<Relation>,
        num_rows: i32,
        /// The maximum width of a cell; 0 for no limit.
        truncate: i32,
        /// Whether each column is printed on a line of its own.
        vertical: bool,
    },
    /// The HTML that a notebook displays, as one row with the column `html_string`.
    HtmlString {
        input: Box<Relation>,
        num_rows: i32,
        /// The maximum width of a cell; 0 for no limit.
        truncate: i32,
    },
    /// A random sample of the rows whose random fraction is at least `lower_bound` and below `upper_bound`.
    Sample {
        input: Box<Relation>,
        lower_bound: f64,
        upper_bound: f64,
        with_replacement: bool,
        seed: Option<i64>,
        /// Whether the rows are sorted before sampling.
        deterministic_order: bool,
    },
    /// A relation of `pyspark.ml`, which the resolver expands to others.
    Transform {
        input: Box<Relation>,
        transformation: super::Plugged,
    },
    /// A planner hint, such as `broadcast`. It may be ignored.
    Hint {
        input: Box<Relation>,
        name: String,
        parameters: Vec<Expr>,
    },
    Unpivot {
        input: Box<Relation>,
        /// The columns that are kept.
        ids: Vec<Expr>,
        /// The columns that become rows; `None` for all others.
        values: Option<Vec<Expr>>,
        variable_column: String,
        value_column: String,
    },
    /// UNPIVOT into several columns of values.
    UnpivotSeveral {
        input: Box<Relation>,
        ids: Vec<Expr>,
        /// For each row that an input row becomes: a column for each of `value_columns`, and the variable's value if it is given.
        groups: Vec<(Vec<Expr>, Option<String>)>,
        variable_column: String,
        value_columns: Vec<String>,
    },
    /// An operator after `|>` that needs the columns of its input.
    Pipe {
        input: Box<Relation>,
        operator: PipeOperator,
    },
    Transpose {
        input: Box<Relation>,
        /// The column whose values become the column names.
        index_columns: Vec<Expr>,
    },
    WithWatermark {
        input: Box<Relation>,
        event_time: String,
        /// An interval in Spark's syntax.
        delay_threshold: String,
    },
    /// `observe`.
    CollectMetrics {
        input: Box<Relation>,
        name: String,
        metrics: Vec<Expr>,
    },
    /// Parses a column of strings, as in `spark.read.json(dataset)`.
    Parse {
        input: Box<Relation>,
        /// `csv`, `json` or `xml`.
        format: String,
        /// `None` to infer the schema.
        schema: Option<DataType>,
        options: Options,
    },
    /// `mapInPandas` and `mapInArrow`.
    MapPartitions {
        input: Box<Relation>,
        function: PythonUdf,
        /// Whether all partitions must run at the same time.
        is_barrier: bool,
    },
    /// `applyInPandas` and `applyInArrow`.
    GroupMap {
        input: Box<Relation>,
        grouping: Vec<Expr>,
        function: PythonUdf,
    },
    GroupMapWithState(Box<GroupMapWithState>),
    /// [`Self::GroupMap`] after `cogroup`.
    CoGroupMap {
        /// Two relations, each with its grouping expressions.
        sides: [(Box<Relation>, Vec<Expr>); 2],
        function: PythonUdf,
    },
    FillNa {
        input: Box<Relation>,
        /// Empty for all columns.
        columns: Vec<String>,
        /// One value, or one for each column.
        values: Vec<Literal>,
    },
    DropNa {
        input: Box<Relation>,
        /// Empty for all columns.
        columns: Vec<String>,
        /// Rows with fewer non-null values are dropped. `None` drops rows with any null.
        min_non_nulls: Option<i32>,
    },
    ReplaceNa {
        input: Box<Relation>,
        /// Empty for all columns.
        columns: Vec<String>,
        /// Pairs of the old and the new value.
        replacements: Vec<(Literal, Literal)>,
    },
    Statistic {
        input: Box<Relation>,
        kind: Statistic,
    },
    Catalog(CatalogOperation),
    /// A statement that changes a table and returns rows. It runs only as the root of an executed plan.
    Change(Box<super::Statement>),
    /// A relation of an extension, such as Delta.
    Extension(Extension),
    /// An unsupported relation of Spark Connect.
    Other {
        /// Its name in the protocol, such as `RelationChanges`.
        name: &'static str,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub enum PipeOperator {
    /// Replaces a column, which must exist.
    Set { column: String, value: Expr },
    /// Removes columns or fields, which must exist.
    Drop(Vec<NameParts>),
    /// The output is `grouping` followed by `aggregates`. An ordinal refers to a column of the input.
    Aggregate { grouping: Vec<Expr>, aggregates: Vec<Expr> },
}

/// An encoded message of a Spark Connect extension.
#[derive(Debug, Clone, PartialEq)]
pub struct Extension {
    /// `type.googleapis.com/<package>.<message>`.
    pub type_url: String,
    pub value: Bytes,
}

/// `read.format(..).schema(..).options(..).load(paths)`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ReadSource {
    /// The format. The default is `spark.sql.sources.default`.
    pub format: Option<String>,
    /// The user-specified schema.
    pub schema: Option<StructType>,
    pub options: Options,
    pub paths: Vec<String>,
    /// JDBC only.
    pub predicates: Vec<String>,
    /// A name that identifies the source in the checkpoint.
    pub source_name: Option<String>,
    pub is_streaming: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Join {
    pub left: Box<Relation>,
    pub right: Box<Relation>,
    pub kind: JoinKind,
    pub criteria: JoinCriteria,
    /// Whether the right side may refer to columns of the left.
    pub is_lateral: bool,
}

/// A join in which a left row matches only the right row whose time is nearest to its own.
#[derive(Debug, Clone, PartialEq)]
pub struct AsOf {
    /// An inner or left outer join. The columns of USING stay on both sides.
    pub join: Join,
    /// The time of a left row, which may also be a number.
    pub left: Expr,
    pub right: Expr,
    /// The greatest distance; must be constant.
    pub tolerance: Option<Expr>,
    pub allows_exact_matches: bool,
    pub direction: AsOfDirection,
}

/// Where the right time lies, seen from the left one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AsOfDirection {
    Backward,
    Forward,
    Nearest,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JoinKind {
    Inner,
    FullOuter,
    LeftOuter,
    RightOuter,
    LeftAnti,
    LeftSemi,
    Cross,
}

#[derive(Debug, Clone, PartialEq)]
pub enum JoinCriteria {
    None,
    On(Expr),
    /// Equality of these columns, which appear once in the output.
    Using(Vec<String>),
    /// Like `Using`, with all column names that both sides have.
    Natural,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetOperationKind {
    Union,
    Intersect,
    Except,
}

/// An aggregation. In a plan from Spark Connect, the output is the grouping expressions followed by `aggregates`.
#[derive(Debug, Clone, PartialEq)]
pub struct Aggregate {
    pub input: Box<Relation>,
    pub kind: GroupKind,
    pub grouping: Vec<Expr>,
    pub aggregates: Vec<Expr>,
    /// Usually set only for SQL. `aggregates` is then the whole select list, and an ordinal or alias in `grouping` refers to it.
    pub is_select_list: bool,
    /// SQL's HAVING.
    pub having: Option<Expr>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum GroupKind {
    GroupBy,
    Rollup,
    Cube,
    /// One output column for each value of `column`.
    Pivot {
        column: Expr,
        /// Constants, possibly with aliases. If empty, the values are found by a query.
        values: Vec<Expr>,
    },
    GroupingSets(Vec<Vec<Expr>>),
}

/// Rows that the client sends within the plan.
#[derive(Debug, Clone, PartialEq)]
pub struct LocalRelation {
    /// An Arrow IPC stream. If it is `None`, there are no rows and `schema` is set.
    pub data: Option<Bytes>,
    /// The intended schema, to which the Arrow columns are cast by position.
    pub schema: Option<StructType>,
}

/// A column of `withColumns`.
#[derive(Debug, Clone, PartialEq)]
pub struct NamedExpr {
    pub name: String,
    pub expr: Expr,
    /// Metadata as JSON text.
    pub metadata: Option<String>,
}

/// The statistics functions of a DataFrame.
#[derive(Debug, Clone, PartialEq)]
pub enum Statistic {
    Summary {
        /// Empty for Spark's default statistics.
        statistics: Vec<String>,
    },
    Describe {
        /// Empty for all columns.
        columns: Vec<String>,
    },
    Crosstab {
        column_1: String,
        column_2: String,
    },
    Covariance {
        column_1: String,
        column_2: String,
    },
    Correlation {
        column_1: String,
        column_2: String,
        /// The default is `pearson`.
        method: Option<String>,
    },
    ApproxQuantile {
        columns: Vec<String>,
        probabilities: Vec<f64>,
        relative_error: f64,
    },
    FreqItems {
        columns: Vec<String>,
        /// The minimum frequency.
        support: Option<f64>,
    },
    SampleBy {
        column: Expr,
        /// The sampling fraction for each stratum.
        fractions: Vec<(Literal, f64)>,
        seed: Option<i64>,
    },
}

/// `applyInPandasWithState`, `transformWithStateInPandas` and `transformWithState`.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupMapWithState {
    pub input: Box<Relation>,
    pub grouping: Vec<Expr>,
    pub function: PythonUdf,
    pub output_mode: String,
    /// `timeoutConf` or `timeMode`.
    pub time_mode: String,
    /// Only `applyInPandasWithState` declares its state here.
    pub state_schema: Option<StructType>,
    /// A relation with its grouping expressions.
    pub initial_state: Option<(Box<Relation>, Vec<Expr>)>,
    /// The output column that is an event time.
    pub event_time_column: Option<String>,
}
