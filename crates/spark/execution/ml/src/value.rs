//! The values of parameters, of saved files and of a model's properties.

use andiron_values::SparkError;
use andiron_values::linalg::{Matrix, Vector, Vectors};
use arrow::array::{Array, ArrayRef, AsArray as _};
use arrow::datatypes::{DataType, Float32Type, Float64Type, Int32Type, Int64Type};
use simd_json::{BorrowedValue, StaticNode};

#[derive(Clone, Debug)]
pub(crate) enum Value {
    Null,
    Flag(bool),
    Integer(i64),
    Double(f64),
    Text(String),
    List(Vec<Value>),
    /// Also a struct and a JSON object.
    Map(Vec<(Value, Value)>),
    Vector(Box<OwnedVector>),
    Matrix(Box<Matrix>),
}

/// An owned [`Vector`].
#[derive(Clone, Debug)]
pub(crate) struct OwnedVector {
    pub size: usize,
    pub indices: Option<Vec<i32>>,
    pub values: Vec<f64>,
}

impl OwnedVector {
    pub fn view(&self) -> Vector<'_> {
        Vector { size: self.size, indices: self.indices.as_deref(), values: &self.values }
    }

    pub fn to_dense(&self) -> Vec<f64> {
        let mut values = Vec::new();
        self.view().write_dense(&mut values);
        values
    }
}

impl Value {
    pub fn get(&self, name: &str) -> Option<&Self> {
        let Self::Map(entries) = self else { return None };
        entries.iter().find(|(key, _)| matches!(key, Self::Text(key) if key == name)).map(|(_, value)| value)
    }

    pub fn field<T: FromValue>(&self, name: &str) -> Option<T> {
        T::from_value(self.get(name)?)
    }

    /// serde_json limits the depth, but may round a number wrongly. simd-json does the opposite.
    pub fn parse(mut json: Vec<u8>) -> Option<Self> {
        serde_json::from_slice::<serde_json::Value>(&json).ok()?;
        Some(Self::from_json(&simd_json::to_borrowed_value(&mut json).ok()?))
    }

    fn from_json(json: &BorrowedValue<'_>) -> Self {
        match json {
            BorrowedValue::Static(StaticNode::Null) => Self::Null,
            BorrowedValue::Static(StaticNode::Bool(flag)) => Self::Flag(*flag),
            BorrowedValue::Static(StaticNode::I64(number)) => Self::Integer(*number),
            BorrowedValue::Static(StaticNode::U64(number)) => {
                i64::try_from(*number).map_or(Self::Double(*number as f64), Self::Integer)
            }
            BorrowedValue::Static(StaticNode::F64(number)) => Self::Double(*number),
            BorrowedValue::String(text) => text.as_ref().into(),
            BorrowedValue::Array(items) => Self::List(items.iter().map(Self::from_json).collect()),
            BorrowedValue::Object(entries) => {
                Self::Map(entries.iter().map(|(key, value)| (key.as_ref().into(), Self::from_json(value))).collect())
            }
        }
    }

    /// A type that no model has gives null.
    pub fn read(column: &ArrayRef, row: usize) -> Result<Self, SparkError> {
        let all =
            |column: &ArrayRef| (0..column.len()).map(|row| Self::read(column, row)).collect::<Result<Vec<_>, _>>();
        Ok(match column.data_type() {
            _ if column.is_null(row) => Self::Null,
            DataType::Boolean => Self::Flag(column.as_boolean().value(row)),
            DataType::Int32 => Self::Integer(column.as_primitive::<Int32Type>().value(row).into()),
            DataType::Int64 => Self::Integer(column.as_primitive::<Int64Type>().value(row)),
            DataType::Float32 => Self::Double(column.as_primitive::<Float32Type>().value(row).into()),
            DataType::Float64 => Self::Double(column.as_primitive::<Float64Type>().value(row)),
            DataType::Utf8 => column.as_string::<i32>().value(row).into(),
            DataType::List(_) => Self::List(all(&column.as_list::<i32>().value(row))?),
            DataType::Map(..) => {
                let entries = column.as_map().value(row);
                Self::Map(all(entries.column(0))?.into_iter().zip(all(entries.column(1))?).collect())
            }
            DataType::Struct(fields) if fields.find("indices").is_some() => {
                Vectors::new(column)?.get(row)?.map_or(Self::Null, Self::from)
            }
            DataType::Struct(fields) if fields.find("colPtrs").is_some() => {
                Matrix::read(column, row)?.map_or(Self::Null, Self::from)
            }
            DataType::Struct(fields) => {
                let parts = fields.iter().zip(column.as_struct().columns());
                let parts = parts.map(|(field, part)| Ok((field.name().as_str().into(), Self::read(part, row)?)));
                Self::Map(parts.collect::<Result<_, SparkError>>()?)
            }
            _ => Self::Null,
        })
    }
}

/// The types that a [`Value`] may be read as.
pub(crate) trait FromValue: Sized {
    fn from_value(value: &Value) -> Option<Self>;
}

macro_rules! conversions {
    ($($type:ty: $pattern:pat => $read:expr, $into:expr;)*) => {$(
        impl FromValue for $type {
            fn from_value(value: &Value) -> Option<Self> {
                if let $pattern = value { $read } else { None }
            }
        }

        impl From<$type> for Value {
            fn from(value: $type) -> Self {
                ($into)(value)
            }
        }
    )*};
}

conversions! {
    bool: Value::Flag(flag) => Some(*flag), Value::Flag;
    i64: Value::Integer(number) => Some(*number), Value::Integer;
    i32: Value::Integer(number) => (*number).try_into().ok(), |number: i32| Value::Integer(number.into());
    usize: Value::Integer(number @ ..=0x7fff_ffff) => (*number).try_into().ok(), |count| Value::Integer(count as i64);
    String: Value::Text(text) => Some(text.clone()), Value::Text;
    OwnedVector: Value::Vector(vector) => Some(*vector.clone()), |vector| Value::Vector(Box::new(vector));
    Matrix: Value::Matrix(matrix) => Some(*matrix.clone()), |matrix| Value::Matrix(Box::new(matrix));
}

impl FromValue for f64 {
    fn from_value(value: &Value) -> Option<Self> {
        if let Value::Double(number) = value { Some(*number) } else { i64::from_value(value).map(|it| it as f64) }
    }
}

impl FromValue for Value {
    fn from_value(value: &Value) -> Option<Self> {
        Some(value.clone())
    }
}

impl<T: FromValue> FromValue for Vec<T> {
    fn from_value(value: &Value) -> Option<Self> {
        if let Value::List(items) = value { items.iter().map(T::from_value).collect() } else { None }
    }
}

/// The entries of a map.
pub(crate) struct Entries<K, V>(pub Vec<(K, V)>);

impl<K: FromValue, V: FromValue> FromValue for Entries<K, V> {
    fn from_value(value: &Value) -> Option<Self> {
        let Value::Map(entries) = value else { return None };
        let entries = entries.iter().map(|(key, value)| K::from_value(key).zip(V::from_value(value)));
        entries.collect::<Option<_>>().map(Self)
    }
}

impl From<f64> for Value {
    fn from(number: f64) -> Self {
        Self::Double(number)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<Vector<'_>> for Value {
    fn from(Vector { size, indices, values }: Vector<'_>) -> Self {
        OwnedVector { size, indices: indices.map(<[i32]>::to_vec), values: values.to_vec() }.into()
    }
}

impl<T: Into<Value>> From<Vec<T>> for Value {
    fn from(items: Vec<T>) -> Self {
        Self::List(items.into_iter().map(Into::into).collect())
    }
}
