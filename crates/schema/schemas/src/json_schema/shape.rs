//! The column types that hold the data of a JSON schema.

use indexmap::IndexMap;

use super::locate::{Documents, Location, is_meta_schema};
use super::validate::{DataSchema, type_names, type_of};
use crate::json::Json;
use crate::limits::recurse;

/// Limits on the depth and number of visited subschemas. References can double the number at every level.
const DEPTH_MAX: usize = 100;
const SCHEMAS_MAX: usize = 50_000;

/// The type of a value, apart from null.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shape {
    /// The schema names no type but null.
    Unspecified,
    /// Values of several types, or of a type that contains itself.
    Mixed,
    Boolean,
    Integer,
    Number,
    String,
    /// A string of the format `date`.
    Date,
    /// A string of the format `date-time`.
    DateTime,
    Array(Box<Shape>),
    /// An object without named properties.
    Map(Box<Shape>),
    /// An object with named properties.
    Object(IndexMap<String, Shape>),
}

impl Shape {
    /// The shape that holds the values of both.
    fn merge(self, other: Shape) -> Shape {
        use Shape::{Array, Integer, Map, Mixed, Number, Object, Unspecified};
        match (self, other) {
            (Unspecified, shape) | (shape, Unspecified) => shape,
            (Integer, Number) | (Number, Integer) => Number,
            (Array(one), Array(other)) => Array(Box::new(one.merge(*other))),
            (Map(one), Map(other)) => Map(Box::new(one.merge(*other))),
            (Map(values), object @ Object(_)) | (object @ Object(_), Map(values)) if *values == Unspecified => object,
            (Object(mut all), Object(more)) => {
                for (name, shape) in more {
                    let property = all.entry(name).or_insert(Unspecified);
                    *property = std::mem::replace(property, Unspecified).merge(shape);
                }
                Object(all)
            }
            (one, other) if one == other => one,
            _ => Mixed,
        }
    }
}

impl DataSchema {
    /// The shape of the schema's values.
    pub fn shape(&self) -> Result<Shape, String> {
        let mut walk = Walk { documents: self.documents(), ancestors: Vec::new(), visited: 0 };
        walk.shape(walk.documents.root())
    }
}

struct Walk<'a> {
    documents: Documents<'a>,
    ancestors: Vec<&'a Json>,
    visited: usize,
}

impl<'a> Walk<'a> {
    fn shape(&mut self, schema: Location<'a>) -> Result<Shape, String> {
        self.visited += 1;
        if self.visited > SCHEMAS_MAX || self.ancestors.len() > DEPTH_MAX {
            return Err(format!("the JSON schema expands to more than {DEPTH_MAX} levels or {SCHEMAS_MAX} types"));
        }
        if self.ancestors.iter().any(|ancestor| std::ptr::eq(*ancestor, schema.json)) {
            return Ok(Shape::Mixed);
        }
        self.ancestors.push(schema.json);
        let shape = recurse(|| self.keywords(schema));
        self.ancestors.pop();
        shape
    }

    fn merged(&mut self, mut schemas: impl Iterator<Item = Location<'a>>) -> Result<Shape, String> {
        schemas.try_fold(Shape::Unspecified, |all, schema| Ok(all.merge(self.shape(schema)?)))
    }

    fn keywords(&mut self, schema: Location<'a>) -> Result<Shape, String> {
        let mut names = type_names(schema.json);
        if names.is_empty() {
            names.extend(schema.elements("enum").chain(schema.child("const")).map(|value| type_of(value.json)));
            names.extend(schema.child("properties").map(|_| "object"));
            names.extend(schema.child("items").map(|_| "array"));
        }

        let mut shape = Shape::Unspecified;
        for name in names {
            shape = shape.merge(self.of_type(name, schema)?);
        }

        let uri = schema.json.get("$ref").and_then(Json::as_str).filter(|uri| !is_meta_schema(uri));
        let target = uri.map(|uri| self.documents.find(uri, schema.document)).transpose()?.map(|(_, target)| target);
        let parts = ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|keyword| schema.elements(keyword));
        Ok(shape.merge(
            self.merged(target.into_iter().chain(parts).chain(schema.child("then")).chain(schema.child("else")))?,
        ))
    }

    fn of_type(&mut self, name: &str, schema: Location<'a>) -> Result<Shape, String> {
        Ok(match name {
            "boolean" => Shape::Boolean,
            "integer" => Shape::Integer,
            "number" => Shape::Number,
            "string" => match schema.json.get("format").and_then(Json::as_str) {
                Some("date") => Shape::Date,
                Some("date-time") => Shape::DateTime,
                _ => Shape::String,
            },
            "array" => {
                let items = schema.elements("prefixItems").chain(schema.elements("items")).chain(schema.child("items"));
                Shape::Array(Box::new(self.merged(items)?))
            }
            "object" if schema.members("properties").next().is_none() => {
                let values = schema.members("patternProperties").map(|(_, property)| property);
                Shape::Map(Box::new(self.merged(values.chain(schema.child("additionalProperties")))?))
            }
            "object" => {
                let properties = schema.members("properties").map(|(name, of)| Ok((name.to_owned(), self.shape(of)?)));
                Shape::Object(properties.collect::<Result<_, String>>()?)
            }
            _ => Shape::Unspecified,
        })
    }
}
