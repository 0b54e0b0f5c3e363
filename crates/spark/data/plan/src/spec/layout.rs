//! Partition transforms, and the actions of ALTER TABLE that Iceberg's extension adds.

use std::fmt;

use super::{Expr, Literal, NameParts};
use crate::PlanError;
use crate::types::quote_if_needed;

/// A column, or a function of one such as `bucket(16, id)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transform {
    pub kind: TransformKind,
    /// As it was written. The name of a column is followed by those of nested fields.
    pub column: NameParts,
}

/// The numbers are as they were written, and need not be positive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransformKind {
    Identity,
    Bucket(i32),
    Truncate(i32),
    Year,
    Month,
    Day,
    Hour,
}

impl Transform {
    pub fn identity(column: NameParts) -> Self {
        Self { kind: TransformKind::Identity, column }
    }

    /// An argument of `partitionedBy`.
    pub fn of_expression(expr: &Expr) -> Result<Self, PlanError> {
        match expr {
            Expr::Attribute { name, .. } => Ok(Self::identity(name.clone())),
            Expr::Function(function) => Self::of_call(&function.name, &function.arguments),
            _ => Err(PlanError::unsupported("partitionedBy with anything but columns and their transforms")),
        }
    }

    /// A function of one column, with a number before or after that if it takes one.
    pub(crate) fn of_call(function: &str, arguments: &[Expr]) -> Result<Self, PlanError> {
        let refused = || PlanError::unsupported(format!("the transform {function}(..) with these arguments"));
        let (column, number) = match arguments {
            [Expr::Attribute { name, .. }] => (name, None),
            [Expr::Attribute { name, .. }, Expr::Literal(number)]
            | [Expr::Literal(number), Expr::Attribute { name, .. }] => {
                (name, Some(integer(number).ok_or_else(refused)?))
            }
            _ => return Err(refused()),
        };
        let kind = match (function.to_ascii_lowercase().as_str(), number) {
            ("identity", None) => TransformKind::Identity,
            ("bucket", Some(count)) => TransformKind::Bucket(count),
            ("truncate", Some(width)) => TransformKind::Truncate(width),
            ("year" | "years", None) => TransformKind::Year,
            ("month" | "months", None) => TransformKind::Month,
            ("day" | "days" | "date", None) => TransformKind::Day,
            ("hour" | "hours" | "date_hour", None) => TransformKind::Hour,
            _ => return Err(refused()),
        };
        Ok(Self { kind, column: column.clone() })
    }

    /// The column, if the transform is no more than the name of one.
    pub fn as_column(&self) -> Option<&String> {
        match (self.kind, &self.column[..]) {
            (TransformKind::Identity, [name]) => Some(name),
            _ => None,
        }
    }
}

fn integer(literal: &Literal) -> Option<i32> {
    match *literal {
        Literal::Byte(number) => Some(number.into()),
        Literal::Short(number) => Some(number.into()),
        Literal::Integer(number) => Some(number),
        Literal::Long(number) => number.try_into().ok(),
        _ => None,
    }
}

/// Spark's form, as DESCRIBE and SHOW CREATE TABLE have it.
impl fmt::Display for Transform {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let column = Vec::from_iter(self.column.iter().map(|part| quote_if_needed(part))).join(".");
        match self.kind {
            TransformKind::Identity => formatter.write_str(&column),
            TransformKind::Bucket(count) => write!(formatter, "bucket({count}, {column})"),
            TransformKind::Truncate(width) => write!(formatter, "truncate({width}, {column})"),
            TransformKind::Year => write!(formatter, "years({column})"),
            TransformKind::Month => write!(formatter, "months({column})"),
            TransformKind::Day => write!(formatter, "days({column})"),
            TransformKind::Hour => write!(formatter, "hours({column})"),
        }
    }
}

/// How a table's rows are partitioned, ordered and identified. A partition field that is given by its name is an
/// identity transform here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LayoutChange {
    AddPartitionField {
        transform: Transform,
        name: Option<String>,
    },
    DropPartitionField(Transform),
    ReplacePartitionField {
        from: Transform,
        to: Transform,
        name: Option<String>,
    },
    /// WRITE ORDERED BY and its variants.
    Write {
        /// The new `write.distribution-mode`; none keeps it.
        distribution: Option<&'static str>,
        /// It replaces the table's order, also if it is empty.
        order: Vec<SortField>,
    },
    SetIdentifierFields(Vec<NameParts>),
    DropIdentifierFields(Vec<NameParts>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SortField {
    pub transform: Transform,
    pub ascending: bool,
    pub nulls_first: bool,
}

impl LayoutChange {
    /// The statement's name in messages.
    pub fn name(&self) -> &'static str {
        match self {
            Self::AddPartitionField { .. } => "ALTER TABLE ... ADD PARTITION FIELD",
            Self::DropPartitionField(_) => "ALTER TABLE ... DROP PARTITION FIELD",
            Self::ReplacePartitionField { .. } => "ALTER TABLE ... REPLACE PARTITION FIELD",
            Self::Write { .. } => "ALTER TABLE ... WRITE",
            Self::SetIdentifierFields(_) => "ALTER TABLE ... SET IDENTIFIER FIELDS",
            Self::DropIdentifierFields(_) => "ALTER TABLE ... DROP IDENTIFIER FIELDS",
        }
    }
}
