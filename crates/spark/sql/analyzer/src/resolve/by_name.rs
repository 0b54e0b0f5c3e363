//! Pairs columns, and the fields of the structs within them, by name: `unionByName`.

use andiron_plan::spec::{DataType as SparkType, Expr, StructField, StructType};
use andiron_planner::Resolved;
use andiron_values::{SparkError, types};
use datafusion::common::ScalarValue;

use super::Resolver;
use super::coerce::is_same_type;
use super::items::Item;
use super::scope::{Scope, Typed, column};

impl Resolver<'_> {
    pub(super) fn paired_by_name(
        &self,
        sides: [&Resolved; 2],
        allow_missing: bool,
    ) -> Result<Vec<(Item, Item)>, SparkError> {
        let scopes = sides.map(|side| self.scope(side));
        let null = |like: &Item| Item::new(&like.name, Typed::literal(ScalarValue::Null));
        let (left, right) = (scopes[0].kept_items()?, scopes[1].kept_items()?);
        let mut pairs = self.paired(left, right, |item| &item.name, allow_missing.then_some(&null))?;

        for (a, b) in pairs.iter_mut().filter(|(a, b)| !is_same_type(&a.value.data_type, &b.value.data_type)) {
            let own = [types::from_arrow_type(&a.value.data_type)?, types::from_arrow_type(&b.value.data_type)?];
            let aligned = self.aligned(&own[0], &own[1], allow_missing)?;
            for (side, item) in [a, b].into_iter().enumerate().filter(|(side, _)| own[*side] != aligned[*side]) {
                // Other columns may have the same name.
                let source = sides[side].columns.iter().find(|c| column(&c.internal) == item.value.expr);
                let scope = Scope { columns: source.map(std::slice::from_ref).unwrap_or_default(), ..scopes[side] };
                let (name, nullable) = (Expr::attribute([&item.name]), scope.may_be_null(&item.value));
                item.value = scope.expr(&self.reordered(name, nullable, &own[side], &aligned[side], &item.name)?)?;
            }
        }
        Ok(pairs)
    }

    /// Both types with the same fields in the same order, in structs and arrays. As in Spark, maps stay as they are.
    fn aligned(&self, a: &SparkType, b: &SparkType, allow_missing: bool) -> Result<[SparkType; 2], SparkError> {
        let mut both = [a.clone(), b.clone()];
        match &mut both {
            [SparkType::Array { element: a, .. }, SparkType::Array { element: b, .. }] => {
                [**a, **b] = self.aligned(a, b, allow_missing)?;
            }
            [SparkType::Struct(StructType { fields: a }), SparkType::Struct(StructType { fields: b })] => {
                let null = |like: &StructField| StructField { nullable: true, ..like.clone() };
                let (left, right) = (std::mem::take(a), std::mem::take(b));
                for (left, right) in self.paired(left, right, |field| &field.name, allow_missing.then_some(&null))? {
                    let [left_type, right_type] = self.aligned(&left.data_type, &right.data_type, allow_missing)?;
                    b.push(StructField { name: left.name.clone(), data_type: right_type, ..right });
                    a.push(StructField { data_type: left_type, ..left });
                }
            }
            _ => {}
        }
        Ok(both)
    }

    /// The left parts with the right ones of their names, then the other right ones. `null` stands for a missing part.
    fn paired<T>(
        &self,
        left: Vec<T>,
        mut right: Vec<T>,
        name: impl Fn(&T) -> &String,
        null: Option<&impl Fn(&T) -> T>,
    ) -> Result<Vec<(T, T)>, SparkError> {
        let right_names: Vec<String> = right.iter().map(|part| name(part).clone()).collect();
        let missing = |part: &T, known: &[String]| {
            null.map(|null| null(part)).ok_or_else(|| SparkError::unresolved_column(name(part), known))
        };
        let mut pairs = Vec::with_capacity(left.len());
        for part in left {
            let other = match right.iter().position(|other| self.same_name(name(&part), name(other))) {
                Some(index) => right.remove(index),
                None => missing(&part, &right_names)?,
            };
            pairs.push((part, other));
        }
        for part in right {
            pairs.push((missing(&part, &[])?, part));
        }
        Ok(pairs)
    }
}
