//! Values as the literals of Spark Connect.
#![allow(deprecated, reason = "clients before 4.1 know only the deprecated fields for the types of elements")]

use andiron_plan::connect::data_type_to_proto;
use andiron_plan::proto::expression::Literal;
use andiron_plan::proto::expression::literal::specialized_array::ValueType;
use andiron_plan::proto::expression::literal::{self, LiteralType};
use andiron_plan::proto::{Doubles, Ints};
use andiron_plan::spec::DataType;
use andiron_plan::types::Udt;
use andiron_values::SparkError;
use andiron_values::linalg::{DENSE, MATRIX_CLASS, SPARSE, VECTOR_CLASS, Vector};

use crate::value::{FromValue, Value};

/// A matrix gives null: it is a parameter of training alone.
pub(crate) fn read(literal: &Literal) -> Result<Value, SparkError> {
    let all = |literals: &[Literal]| literals.iter().map(read).collect::<Result<Vec<_>, _>>();
    Ok(match &literal.literal_type {
        Some(LiteralType::Boolean(flag)) => Value::Flag(*flag),
        Some(LiteralType::Byte(number) | LiteralType::Short(number) | LiteralType::Integer(number)) => (*number).into(),
        Some(LiteralType::Long(number)) => Value::Integer(*number),
        Some(LiteralType::Float(number)) => Value::Double((*number).into()),
        Some(LiteralType::Double(number)) => Value::Double(*number),
        Some(LiteralType::String(text)) => text.as_str().into(),
        Some(LiteralType::Array(array)) => Value::List(all(&array.elements)?),
        Some(LiteralType::SpecializedArray(array)) => match array.value_type.clone() {
            Some(ValueType::Ints(array)) => array.values.into(),
            Some(ValueType::Longs(array)) => array.values.into(),
            Some(ValueType::Doubles(array)) => array.values.into(),
            Some(ValueType::Strings(array)) => array.values.into(),
            _ => Value::Null,
        },
        Some(LiteralType::Struct(parts)) if let [_, size, indices, values] = &all(&parts.elements)?[..] => {
            vector(i32::from_value(size), Vec::from_value(indices), Vec::from_value(values))?
        }
        _ => Value::Null,
    })
}

/// A vector without a size is dense.
pub(crate) fn vector(
    size: Option<i32>,
    indices: Option<Vec<i32>>,
    values: Option<Vec<f64>>,
) -> Result<Value, SparkError> {
    let values = values.unwrap_or_default();
    Ok(match size {
        Some(size) => Vector::sparse(size, &indices.unwrap_or_default(), &values)?.into(),
        None => Vector::dense(&values).into(),
    })
}

fn literal(kind: LiteralType) -> Literal {
    Literal { literal_type: Some(kind), data_type: None }
}

fn type_of(value: Option<&Value>) -> DataType {
    match value {
        Some(Value::Flag(_)) => DataType::Boolean,
        Some(Value::Integer(_)) => DataType::Long,
        Some(Value::Double(_)) => DataType::Double,
        Some(Value::List(items)) => DataType::array(type_of(items.first()), true),
        _ => DataType::String,
    }
}

/// PySpark 3.5 has no specialized arrays.
pub(crate) fn write(value: &Value, spark_4: bool) -> Literal {
    let specialized =
        |kind| literal(LiteralType::SpecializedArray(literal::SpecializedArray { value_type: Some(kind) }));
    let integer = |count: usize| literal(LiteralType::Integer(count as i32));
    let integers = |values: Option<&Vec<i32>>| match values.cloned() {
        Some(values) if spark_4 => specialized(ValueType::Ints(Ints { values })),
        values => write(&values.map_or(Value::Null, Value::from), spark_4),
    };
    let doubles = |values: &Vec<f64>| match values.clone() {
        values if spark_4 => specialized(ValueType::Doubles(Doubles { values })),
        values => write(&values.into(), spark_4),
    };
    let linalg = |class: &str, is_sparse: bool, mut elements: Vec<Literal>| {
        let (jvm_class, sql_type) = (Some(class.to_owned()), DataType::Null);
        let udt = Udt { jvm_class, python_class: None, serialized_python_class: None, sql_type };
        elements.insert(0, literal(LiteralType::Byte(if is_sparse { SPARSE } else { DENSE }.into())));
        LiteralType::Struct(literal::Struct { struct_type: Some(data_type_to_proto(&udt.into())), elements })
    };

    literal(match value {
        Value::Null => LiteralType::Null(data_type_to_proto(&DataType::Null)),
        Value::Flag(flag) => LiteralType::Boolean(*flag),
        Value::Integer(number) => LiteralType::Long(*number),
        Value::Double(number) => LiteralType::Double(*number),
        Value::Text(text) => LiteralType::String(text.clone()),
        Value::List(items) => LiteralType::Array(literal::Array {
            element_type: Some(data_type_to_proto(&type_of(items.first()))),
            elements: items.iter().map(|item| write(item, spark_4)).collect(),
        }),
        Value::Map(entries) => {
            let (keys, values) =
                entries.iter().map(|(key, value)| (write(key, spark_4), write(value, spark_4))).unzip();
            LiteralType::Map(literal::Map { keys, values, ..Default::default() })
        }
        Value::Vector(it) => {
            let parts = vec![integer(it.size), integers(it.indices.as_ref()), doubles(&it.values)];
            linalg(VECTOR_CLASS, it.indices.is_some(), parts)
        }
        Value::Matrix(it) => {
            let (starts, indices) = it.layout.as_ref().map(|(starts, indices)| (starts, indices)).unzip();
            let (rows, columns, transposed) =
                (integer(it.rows), integer(it.columns), LiteralType::Boolean(it.is_transposed));
            let parts =
                vec![rows, columns, integers(starts), integers(indices), doubles(&it.values), literal(transposed)];
            linalg(MATRIX_CLASS, it.layout.is_some(), parts)
        }
    })
}
