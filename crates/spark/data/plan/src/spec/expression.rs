//! Unresolved expressions.

use bytes::Bytes;

use super::{DataType, Literal, NameParts, Relation};

#[derive(Debug, Clone, PartialEq)]
pub enum Expr {
    Literal(Literal),
    /// A column or a nested field. The resolver decides which parts of the name are which.
    Attribute {
        name: NameParts,
        /// The relation that the client took the column from.
        plan_id: Option<i64>,
        /// A column of the source's metadata (`_metadata`).
        is_metadata: bool,
    },
    /// `*` or `t.*`.
    Star {
        /// The qualifier; empty for `*`.
        target: NameParts,
        /// The relation that the client took the columns from.
        plan_id: Option<i64>,
        /// The `* EXCEPT (..)` of Databricks and Spark 4.
        except: Vec<NameParts>,
    },
    /// Columns whose name matches a regular expression: ``df.colRegex("`a.*`")``.
    Regex {
        /// The regular expression, without its backticks.
        pattern: String,
        /// The qualifier of the columns.
        table: Option<String>,
        /// The relation that the client took the columns from.
        plan_id: Option<i64>,
    },
    /// A function, operators included: `+` is `Function{name: "+"}`, as Spark's clients send it.
    Function(Function),
    Cast {
        expr: Box<Expr>,
        data_type: DataType,
        mode: CastMode,
    },
    /// An alias. A generator with several columns has several names. Without any, it has the default name of its expression.
    Alias {
        expr: Box<Expr>,
        names: Vec<String>,
        /// Metadata as JSON text.
        metadata: Option<String>,
    },
    /// A sort key, which is valid only where an ordering is expected.
    SortOrder(Box<SortOrder>),
    Window(Box<Window>),
    /// Access to a struct field, an array element or a map value.
    ExtractValue {
        child: Box<Expr>,
        /// The field name, index or key.
        extraction: Box<Expr>,
    },
    /// `withField`, or `dropFields` if there is no value.
    UpdateFields {
        child: Box<Expr>,
        /// The dotted path of the field.
        field: String,
        value: Option<Box<Expr>>,
    },
    /// `x -> ..`.
    Lambda {
        body: Box<Expr>,
        arguments: Vec<String>,
    },
    /// A reference to a lambda's parameter.
    LambdaVariable {
        name: String,
    },
    /// `name => value`.
    NamedArgument {
        name: String,
        value: Box<Expr>,
    },
    PythonUdf(Box<PythonUdf>),
    /// A call in the expansion of a [`super::RelationNode::Transform`].
    Plugged {
        kernel: super::Plugged,
        arguments: Vec<Expr>,
    },
    /// CASE, which Spark Connect sends as the function `when`.
    Case {
        /// The operand of `CASE operand WHEN value`; `None` if the branches have conditions.
        operand: Option<Box<Expr>>,
        /// Pairs of a condition or value, and the result.
        branches: Vec<(Expr, Expr)>,
        otherwise: Option<Box<Expr>>,
    },
    Subquery {
        kind: SubqueryKind,
        query: SubqueryRef,
    },
    Extension(super::Extension),
}

#[derive(Debug, Clone, PartialEq)]
pub enum SubqueryKind {
    Scalar,
    Exists {
        negated: bool,
    },
    In {
        values: Vec<Expr>,
        negated: bool,
    },
    /// A table argument of a function.
    TableArgument(TablePartitioning),
}

/// How the rows of a table argument are divided among the instances of a table function.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TablePartitioning {
    pub partition_by: Vec<Expr>,
    pub order_by: Vec<SortOrder>,
    pub is_single_partition: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub enum SubqueryRef {
    Relation(Box<Relation>),
    /// The plan id of a reference of the enclosing [`super::RelationNode::WithRelations`].
    PlanId(i64),
}

#[derive(Debug, Clone, PartialEq)]
pub struct Function {
    /// The name, normally in lower case. That of a user-defined function keeps its case and may be dotted.
    pub name: String,
    pub arguments: Vec<Expr>,
    /// `count(DISTINCT x)`.
    pub is_distinct: bool,
    /// Whether only user-defined functions are looked up.
    pub is_user_defined: bool,
    /// Whether it is one of Spark's internal functions, which SQL cannot call.
    pub is_internal: bool,
    /// SQL's `FILTER (WHERE ..)`.
    pub filter: Option<Box<Expr>>,
    /// SQL's `IGNORE NULLS`.
    pub ignore_nulls: bool,
    /// SQL's `RESPECT NULLS` after a function that collects values, which otherwise drops nulls.
    pub collects_nulls: bool,
}

/// What a cast does with an invalid value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CastMode {
    /// Follows `spark.sql.ansi.enabled`.
    Session,
    /// Returns null or wraps around.
    Legacy,
    /// Fails.
    Ansi,
    /// Returns null, as `try_cast` does.
    Try,
}

#[derive(Debug, Clone, PartialEq)]
pub struct SortOrder {
    pub child: Expr,
    pub ascending: bool,
    pub nulls_first: bool,
}

/// A window function with its OVER clause.
#[derive(Debug, Clone, PartialEq)]
pub struct Window {
    pub function: Expr,
    pub partition_by: Vec<Expr>,
    pub order_by: Vec<SortOrder>,
    pub frame: Option<WindowFrame>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct WindowFrame {
    /// True for ROWS, false for RANGE.
    pub is_rows: bool,
    pub lower: FrameBound,
    pub upper: FrameBound,
}

#[derive(Debug, Clone, PartialEq)]
pub enum FrameBound {
    CurrentRow,
    /// The start or the end of the partition.
    Unbounded,
    /// An offset from the current row. A negative one is PRECEDING.
    Value(Expr),
}

/// A Python function that the client has pickled.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PythonUdf {
    pub name: String,
    pub deterministic: bool,
    pub arguments: Vec<Expr>,
    /// `None` for the functions of `foreach` and `foreachBatch`.
    pub output_type: Option<DataType>,
    /// PySpark's `PythonEvalType`.
    pub eval_type: i32,
    /// The pickled function.
    pub command: Bytes,
    /// A version such as `3.11`, which the worker's must match.
    pub python_version: String,
    /// Directories to add to `sys.path`.
    pub additional_includes: Vec<String>,
    pub is_distinct: bool,
}

impl PythonUdf {
    /// Whether it is a `udtf` or an `arrow_udtf`.
    #[must_use]
    pub fn is_table_function(&self) -> bool {
        (300..=302).contains(&self.eval_type)
    }

    /// Whether it is an `arrow_udtf`, which is called with whole batches.
    #[must_use]
    pub fn is_arrow_table_function(&self) -> bool {
        self.eval_type == 302
    }

    /// Spark's name for the operator of a function with state.
    #[must_use]
    pub fn state_operator_name(&self) -> &'static str {
        match self.eval_type {
            211 | 212 => "transformWithStateInPandasExec",
            213 | 214 => "transformWithStateInPySparkExec",
            _ => "applyInPandasWithState",
        }
    }

    /// Whether it reduces the series or arrays of a group to a value.
    #[must_use]
    pub fn is_aggregate(&self) -> bool {
        matches!(self.eval_type, 202 | 217 | 252 | 254)
    }
}

impl Function {
    #[must_use]
    pub fn new(name: impl Into<String>, arguments: Vec<Expr>) -> Self {
        Self {
            name: name.into(),
            arguments,
            is_distinct: false,
            is_user_defined: false,
            is_internal: false,
            filter: None,
            ignore_nulls: false,
            collects_nulls: false,
        }
    }
}

impl Expr {
    /// Creates a call without DISTINCT, FILTER or other modifiers.
    #[must_use]
    pub fn function(name: impl Into<String>, arguments: Vec<Expr>) -> Self {
        Self::Function(Function::new(name, arguments))
    }

    #[must_use]
    pub fn attribute<S: Into<String>>(name: impl IntoIterator<Item = S>) -> Self {
        Self::Attribute { name: name.into_iter().map(Into::into).collect(), plan_id: None, is_metadata: false }
    }

    #[must_use]
    pub fn alias(self, name: impl Into<String>) -> Self {
        Self::Alias { expr: Box::new(self), names: vec![name.into()], metadata: None }
    }

    /// The name of the expression's kind in Spark Connect, for messages.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Literal(_) => "Literal",
            Self::Attribute { .. } => "UnresolvedAttribute",
            Self::Star { .. } => "UnresolvedStar",
            Self::Regex { .. } => "UnresolvedRegex",
            Self::Function(_) => "UnresolvedFunction",
            Self::Cast { .. } => "Cast",
            Self::Alias { .. } => "Alias",
            Self::SortOrder(_) => "SortOrder",
            Self::Window(_) => "Window",
            Self::ExtractValue { .. } => "UnresolvedExtractValue",
            Self::UpdateFields { .. } => "UpdateFields",
            Self::Lambda { .. } => "LambdaFunction",
            Self::LambdaVariable { .. } => "UnresolvedNamedLambdaVariable",
            Self::NamedArgument { .. } => "NamedArgumentExpression",
            Self::PythonUdf(_) => "PythonUDF",
            Self::Plugged { .. } => "ScalaUDF",
            Self::Case { .. } => "CaseWhen",
            Self::Subquery { .. } => "SubqueryExpression",
            Self::Extension(_) => "Extension",
        }
    }
}
