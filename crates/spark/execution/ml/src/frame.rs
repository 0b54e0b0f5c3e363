//! The input of a stage, and the relations that the stage puts on it.

use andiron_plan::spec::{
    CastMode, DataType, Expr, LocalRelation, NamedExpr, Relation, RelationNode, StructField, StructType,
};
use andiron_plan::types::catalog_string;
use andiron_values::plugged::Expansion;
use andiron_values::{SparkError, linalg, types};
use arrow::array::{ArrayRef, RecordBatch};
use arrow::ipc::writer::StreamWriter;

use crate::function::{ArePresent, Function, Memory, kernel};

pub(crate) struct Frame<'a> {
    input: &'a StructType,
    relation: Relation,
    memory: Memory,
    pub spark_4: bool,
    pub first_row: Option<&'a RecordBatch>,
    /// The note of [`Expansion::FirstRow`], if the stage asks for that.
    pub needs_first_row: Option<&'static str>,
}

/// A column of the input, or a field of one.
pub(crate) struct Input<'a> {
    pub expr: Expr,
    pub field: &'a StructField,
}

pub(crate) fn requirement(message: String) -> SparkError {
    SparkError::illegal_argument(format!("requirement failed: {message}"))
}

pub(crate) fn is_numeric(data_type: &DataType) -> bool {
    use DataType::{Byte, Decimal, Double, Float, Integer, Long, Short};
    matches!(data_type, Byte | Short | Integer | Long | Float | Double | Decimal { .. })
}

pub(crate) fn is_string(data_type: &DataType) -> bool {
    matches!(data_type, DataType::String | DataType::Collated(_))
}

pub(crate) fn cast(expr: Expr, data_type: DataType) -> Expr {
    Expr::Cast { expr: Box::new(expr), data_type, mode: CastMode::Session }
}

/// A new column.
pub(crate) fn output(name: &str, expr: Expr, metadata: serde_json::Value) -> NamedExpr {
    NamedExpr { name: name.to_owned(), expr, metadata: (!metadata.is_null()).then(|| metadata.to_string()) }
}

impl Input<'_> {
    pub fn cast(&self, data_type: DataType) -> Expr {
        if self.field.data_type == data_type { self.expr.clone() } else { cast(self.expr.clone(), data_type) }
    }
}

impl<'a> Frame<'a> {
    pub fn new(input: &'a StructType, first_row: Option<&'a RecordBatch>, memory: Memory, spark_4: bool) -> Self {
        Self { input, relation: RelationNode::OneRow.into(), memory, spark_4, first_row, needs_first_row: None }
    }

    pub fn finish(self) -> Expansion {
        match self.needs_first_row {
            Some(note) => Expansion::FirstRow(self.relation, note),
            None => Expansion::Done(self.relation),
        }
    }

    /// Spark 4 ignores the case of the name, and also finds the fields of structs.
    pub fn find(&self, name: &str) -> Option<Input<'a>> {
        let nested = || {
            let parts = andiron_plan::sql::name_parts(name).ok().filter(|_| self.spark_4)?;
            let member = |of: &'a StructType, name: &str| of.fields.iter().find(|it| types::same_name(&it.name, name));
            let field = parts[1..].iter().try_fold(member(self.input, parts.first()?)?, |parent, name| {
                if let DataType::Struct(members) = &parent.data_type { member(members, name) } else { None }
            })?;
            Some(Input { expr: Expr::attribute(parts), field })
        };
        let exact = self.input.fields.iter().find(|field| field.name == name);
        exact.map(|field| Input { expr: Expr::attribute([name.to_owned()]), field }).or_else(nested)
    }

    pub fn column(&self, name: &str) -> Result<Input<'a>, SparkError> {
        self.find(name).ok_or_else(|| {
            let names = Vec::from_iter(self.input.fields.iter().map(|field| field.name.clone()));
            match self.spark_4 {
                true => SparkError::field_not_found(name, &names),
                false => {
                    SparkError::illegal_argument(format!("{name} does not exist. Available: {}", names.join(", ")))
                }
            }
        })
    }

    pub fn typed(&self, name: &str, expected: &str, test: fn(&DataType) -> bool) -> Result<Input<'a>, SparkError> {
        let column = self.column(name)?;
        if test(&column.field.data_type) {
            return Ok(column);
        }
        let found = catalog_string(&column.field.data_type);
        Err(requirement(format!("Column {name} must be of type {expected} but was actually of type {found}.")))
    }

    pub fn vector(&self, name: &str) -> Result<Input<'a>, SparkError> {
        self.typed(name, "vector", linalg::is_vector)
    }

    pub fn number(&self, name: &str) -> Result<Input<'a>, SparkError> {
        self.typed(name, "numeric", is_numeric)
    }

    pub fn words(&self, name: &str) -> Result<Input<'a>, SparkError> {
        self.typed(name, "array<string>", |it| matches!(it, DataType::Array { element, .. } if is_string(element)))
    }

    pub fn call(&self, function: impl Function, arguments: Vec<Expr>) -> Expr {
        kernel(function, self.memory.clone()).call(arguments)
    }

    pub fn then(&mut self, node: impl FnOnce(Box<Relation>) -> RelationNode) {
        self.relation = node(Box::new(std::mem::replace(&mut self.relation, RelationNode::OneRow.into()))).into();
    }

    /// Adds columns that the input does not have.
    pub fn add(&mut self, columns: Vec<NamedExpr>) -> Result<(), SparkError> {
        if let Some(column) = columns.iter().find(|new| self.input.fields.iter().any(|old| old.name == new.name)) {
            return Err(requirement(format!("Output column {} already exists.", column.name)));
        }
        self.replace(columns);
        Ok(())
    }

    /// Adds the result of a function of one argument.
    pub fn add_call(
        &mut self,
        name: &str,
        function: impl Function,
        argument: Expr,
        metadata: serde_json::Value,
    ) -> Result<(), SparkError> {
        self.add(vec![output(name, self.call(function, vec![argument]), metadata)])
    }

    /// Adds columns, each in the place of the one with its name if there is one.
    pub fn replace(&mut self, columns: Vec<NamedExpr>) {
        if !columns.is_empty() {
            self.then(|input| RelationNode::WithColumns { input, columns });
        }
    }

    pub fn filter(&mut self, conditions: Vec<Expr>) {
        if let Some(condition) = andiron_plan::balanced(conditions, &|a, b| Expr::function("and", vec![a, b])) {
            self.then(|input| RelationNode::Filter { input, condition });
        }
    }

    /// Removes the rows in which one of the columns is null or NaN.
    pub fn drop_missing(&mut self, columns: &[&Input<'_>]) {
        if !columns.is_empty() {
            self.filter(vec![self.call(ArePresent, columns.iter().map(|column| column.expr.clone()).collect())]);
        }
    }

    /// Removes the rows in which a new column is null.
    pub fn drop_null(&mut self, name: &str) {
        self.filter(vec![Expr::function("isnotnull", vec![Expr::attribute([name.to_owned()])])]);
    }

    /// Puts rows of the model in the place of the input.
    pub fn local_rows(&mut self, columns: Vec<(&str, ArrayRef, bool)>) -> Result<(), SparkError> {
        let batch = RecordBatch::try_from_iter_with_nullable(columns)?;
        let mut writer = StreamWriter::try_new(Vec::new(), batch.schema_ref())?;
        writer.write(&batch)?;
        self.relation =
            RelationNode::LocalRelation(LocalRelation { data: Some(writer.into_inner()?.into()), schema: None }).into();
        Ok(())
    }
}
