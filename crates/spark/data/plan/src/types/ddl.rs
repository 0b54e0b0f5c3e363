//! The grammar of types, and of schemas in DDL, such as `a INT NOT NULL COMMENT 'x', b STRUCT<c: STRING>`.

use super::{DataType, StructField, StructType, collation};
use crate::syntax::{self, Dialect, Kind, Leniency, Parsed, Parser};
use crate::{PlanError, limits::TYPE_DEPTH_MAX};

/// Parses a data type, such as `decimal(10,2)`. Like Spark, also accepts a column list as a struct.
pub fn from_ddl(text: &str) -> Result<DataType, PlanError> {
    from_ddl_in(text, Dialect::default())
}

/// Like [`from_ddl`], with a session's settings.
pub fn from_ddl_in(text: &str, dialect: Dialect) -> Result<DataType, PlanError> {
    let columns = parse(text, dialect, |parser| match parser.peek(0).kind {
        Kind::End => Ok(Vec::new()),
        _ => parser.list(|parser| parser.field(0)),
    });
    // Report the error of the more plausible reading: `fooo` as a type, `a fooo` as a column list.
    columns.map(DataType::structure).or_else(|as_columns| {
        single_type_in(text, dialect).map_err(|as_type| if is_one_type(text) { as_type } else { as_columns })
    })
}

/// Parses a column list or a struct type.
pub fn schema_from_ddl(text: &str) -> Result<StructType, PlanError> {
    match from_ddl(text)? {
        DataType::Struct(schema) => Ok(schema),
        other => Err(PlanError::DataType { name: format!("\"{}\"", super::sql_string(&other)) }),
    }
}

/// Parses exactly one type, such as the target of a CAST.
pub(crate) fn single_type(text: &str) -> Result<DataType, PlanError> {
    single_type_in(text, Dialect::default())
}

pub(crate) fn single_type_in(text: &str, dialect: Dialect) -> Result<DataType, PlanError> {
    parse(text, dialect, Parser::data_type)
}

fn parse<'a, T>(text: &'a str, dialect: Dialect, rule: impl Fn(&mut Parser<'a, ()>) -> Parsed<T>) -> Parsed<T> {
    syntax::parse(text, syntax::tokens(text, dialect)?, dialect, || (), rule)
}

fn is_one_type(text: &str) -> bool {
    let text = text.trim();
    text.split_once(['<', '(']).map_or(text, |(head, _)| head).split_whitespace().count() <= 1
}

impl<S> Parser<'_, S> {
    pub(crate) fn data_type(&mut self) -> Parsed<DataType> {
        self.type_at(0)
    }

    /// Applies a rule whose types may still get a default collation, so that `COLLATE UTF8_BINARY` must stay visible.
    pub(crate) fn before_default_collation<T>(&mut self, rule: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        let outer = std::mem::replace(&mut self.keeps_binary_collation, true);
        let parsed = rule(self);
        self.keeps_binary_collation = outer;
        parsed
    }

    fn type_at(&mut self, depth: usize) -> Parsed<DataType> {
        if depth >= TYPE_DEPTH_MAX {
            return Err(PlanError::TooDeep { depth_max: TYPE_DEPTH_MAX });
        }

        let inner = |parser: &mut Self| crate::with_stack(|| parser.type_at(depth + 1));
        let data_type = if self.eat("ARRAY <") {
            DataType::array(inner(self)?, true)
        } else if self.eat("MAP <") {
            let key = inner(self)?;
            self.expect(",")?;
            DataType::map(key, inner(self)?, true)
        } else if self.eat_any(&["STRUCT <>", "STRUCT < >"]).is_some() {
            return Ok(DataType::structure([]));
        } else if self.eat("STRUCT <") {
            DataType::structure(self.list(|parser| crate::with_stack(|| parser.field(depth + 1)))?)
        } else if self.eat("INTERVAL") {
            return self.interval_type();
        } else {
            return self.named_type();
        };
        self.expect(">")?;
        Ok(data_type)
    }

    /// A field of a struct, or a column of a schema, which has the depth 0.
    fn field(&mut self, depth: usize) -> Parsed<StructField> {
        let name = if self.peek(0).kind == Kind::Number {
            self.lenient(Leniency::FieldSyntax);
            self.take()
        } else {
            self.identifier()?
        };
        self.eat(":");
        let mut field = StructField::new(name, self.type_at(depth)?, true);
        while self.field_option(&mut field)? || self.eat_lenient("NULL", Leniency::FieldSyntax) {}
        Ok(field)
    }

    /// NOT NULL or COMMENT. Returns false if neither follows.
    pub(crate) fn field_option(&mut self, field: &mut StructField) -> Parsed<bool> {
        if self.eat("NOT") {
            self.expect("NULL")?;
            field.nullable = false;
        } else if self.dialect.is_stored && self.eat("NULL") {
            field.nullable = true;
        } else if self.eat("COMMENT") {
            field.metadata.insert("comment".to_owned(), self.string()?.into());
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// A name, with numbers in parentheses or without.
    fn named_type(&mut self) -> Parsed<DataType> {
        if !matches!(self.peek(0).kind, Kind::Word | Kind::Name) {
            return self.error();
        }
        let (start, name) = (self.at, self.take().to_ascii_lowercase());
        let signed = |parser: &mut Self| if parser.eat("-") { Ok(-parser.number::<i32>()?) } else { parser.number() };
        let numbers = if self.is("(") { self.enclosed_list(signed)? } else { Vec::new() };

        let found = match (name.as_str(), numbers.as_slice()) {
            ("decimal" | "dec" | "numeric", []) => Ok(DataType::DECIMAL_DEFAULT),
            ("decimal" | "dec" | "numeric", &[precision]) => decimal(precision, 0),
            ("decimal" | "dec" | "numeric", &[precision, scale]) => decimal(precision, scale),
            ("string", []) if self.eat("COLLATE") => {
                let kept = |name: &str| DataType::Collated(name.to_owned());
                let string_type = if self.keeps_binary_collation { kept } else { collation::string_type };
                collation::named(&self.dotted_name()?.join(".")).map(string_type)
            }
            ("char" | "character" | "varchar", [_]) if self.eat("COLLATE") => Err(PlanError::unsupported(format!(
                "CHAR and VARCHAR with the collation {}",
                self.dotted_name()?.join(".")
            ))),
            ("char" | "character", &[length @ (0..)]) => Ok(DataType::Char(length)),
            ("varchar", &[length @ (0..)]) => Ok(DataType::VarChar(length)),
            ("time", [] | [0..=6]) => {
                self.eat("WITHOUT TIME ZONE");
                Ok(DataType::Time { precision: numbers.first().map_or(6, |precision| *precision as u8) })
            }
            ("timestamp", [] | [6]) if self.eat("WITH LOCAL TIME ZONE") => Ok(DataType::Timestamp),
            ("timestamp", [] | [6]) if self.eat("WITHOUT TIME ZONE") || self.dialect.timestamp_is_ntz => {
                Ok(DataType::TimestampNtz)
            }
            (name @ ("timestamp" | "timestamp_ltz" | "timestamp_ntz"), [6]) | (name, [])
                if let Some(found) = simple(name) =>
            {
                Ok(found)
            }
            (name, []) if let Some((class, example)) = incomplete(name) => {
                let message = format!("The type \"{}\" is incomplete. Write it like {example}.", name.to_uppercase());
                self.reject(start, class, "42K01", &message);
                Ok(DataType::Null)
            }
            _ => Err(PlanError::DataType { name: format!("\"{}\"", self.text_since(start).to_ascii_uppercase()) }),
        };
        Ok(found.unwrap_or_else(|error| {
            self.defer(error);
            DataType::Null
        }))
    }

    fn interval_type(&mut self) -> Parsed<DataType> {
        const FIELDS: [&str; 6] = ["YEAR", "MONTH", "DAY", "HOUR", "MINUTE", "SECOND"];
        let Some(start) = (0..6_u8).find(|field| self.eat(FIELDS[usize::from(*field)])) else {
            return Ok(DataType::CalendarInterval);
        };
        let mut later = start + 1..if start < 2 { 2 } else { 6 };
        let end = if self.eat("TO") { later.find(|field| self.eat(FIELDS[usize::from(*field)])) } else { Some(start) };
        match end {
            Some(end @ ..2) => Ok(DataType::YearMonthInterval { start, end }),
            Some(end) => Ok(DataType::DayTimeInterval { start: start - 2, end: end - 2 }),
            None => self.error(),
        }
    }
}

/// The error class and an example for a type that needs parameters.
fn incomplete(lower: &str) -> Option<(&'static str, &'static str)> {
    Some(match lower {
        "char" | "character" | "varchar" => ("DATATYPE_MISSING_SIZE", "VARCHAR(10)"),
        "array" => ("INCOMPLETE_TYPE_DEFINITION.ARRAY", "ARRAY<INT>"),
        "map" => ("INCOMPLETE_TYPE_DEFINITION.MAP", "MAP<STRING, INT>"),
        "struct" => ("INCOMPLETE_TYPE_DEFINITION.STRUCT", "STRUCT<a: INT>"),
        _ => return None,
    })
}

/// Parses the types whose name is a single word.
pub(crate) fn simple(lower: &str) -> Option<DataType> {
    Some(match lower {
        "boolean" => DataType::Boolean,
        "tinyint" | "byte" => DataType::Byte,
        "smallint" | "short" => DataType::Short,
        "int" | "integer" => DataType::Integer,
        "bigint" | "long" => DataType::Long,
        "float" | "real" => DataType::Float,
        "double" => DataType::Double,
        "date" => DataType::Date,
        "timestamp" | "timestamp_ltz" => DataType::Timestamp,
        "timestamp_ntz" => DataType::TimestampNtz,
        "binary" => DataType::Binary,
        "string" => DataType::String,
        "void" => DataType::Null,
        "variant" => DataType::Variant,
        _ => return None,
    })
}

/// Returns a decimal type, or an error if it is outside Spark's bounds.
pub(crate) fn decimal(precision: i32, scale: i32) -> Result<DataType, PlanError> {
    match (u8::try_from(precision), i8::try_from(scale)) {
        (Ok(precision @ 1..=38), Ok(scale)) if scale <= precision as i8 && scale >= -38 => {
            Ok(DataType::Decimal { precision, scale })
        }
        (Ok(precision @ 39..), _) => Err(PlanError::DecimalPrecision { precision: precision.into() }),
        _ => Err(PlanError::DataType { name: format!("\"DECIMAL({precision},{scale})\"") }),
    }
}

#[cfg(test)]
mod tests;
