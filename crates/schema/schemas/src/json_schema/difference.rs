//! The incompatible differences between two JSON schemas, with Confluent's messages. Compatible differences are not
//! recorded.

use std::rc::Rc;

use crate::sides::Sides;

/// A change from the schema of the writer to that of the reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[rustfmt::skip]
pub(super) enum Change {
    SchemaAdded, TypeChanged, TypeNarrowed,
    MaxLengthAdded, MaxLengthDecreased, MinLengthAdded, MinLengthIncreased, PatternAdded, PatternChanged,
    MaximumAdded, MaximumDecreased, MinimumAdded, MinimumIncreased,
    ExclusiveMaximumAdded, ExclusiveMaximumDecreased, ExclusiveMinimumAdded, ExclusiveMinimumIncreased,
    MultipleOfAdded, MultipleOfExpanded, MultipleOfChanged,
    RequiredAttributeAdded, MaxPropertiesAdded, MaxPropertiesDecreased, MinPropertiesAdded, MinPropertiesIncreased,
    AdditionalPropertiesRemoved, AdditionalPropertiesNarrowed,
    UnevaluatedPropertiesRemoved, UnevaluatedPropertiesNarrowed,
    DependencyArrayAdded, DependencyArrayExtended, DependencyArrayChanged, DependencySchemaAdded,
    RequiredPropertyAddedToOpenContentModel, RequiredPropertyWithDefaultAddedToOpenContentModel,
    OptionalPropertyAddedToOpenContentModel, RequiredPropertyAddedToUnopenContentModel,
    PropertyRemovedFromClosedContentModel, PropertyRemovedNotCoveredByPartiallyOpenContentModel,
    PropertyAddedNotCoveredByPartiallyOpenContentModel,
    MaxItemsAdded, MaxItemsDecreased, MinItemsAdded, MinItemsIncreased,
    MaxContainsAdded, MaxContainsDecreased, MinContainsAdded, MinContainsIncreased, UniqueItemsAdded,
    AdditionalItemsRemoved, AdditionalItemsNarrowed, UnevaluatedItemsRemoved, UnevaluatedItemsNarrowed,
    ItemAddedToOpenContentModel, ItemRemovedFromClosedContentModel,
    ItemRemovedNotCoveredByPartiallyOpenContentModel, ItemAddedNotCoveredByPartiallyOpenContentModel,
    EnumArrayNarrowed, EnumArrayChanged,
    CombinedTypeChanged, CombinedTypeSubschemasChanged, ProductTypeExtended, SumTypeNarrowed, NotTypeExtended,
}

use Change::*;

impl Change {
    /// Whether the compatibility policy `LENIENT` allows the change.
    pub(super) fn is_lenient(self) -> bool {
        matches!(
            self,
            AdditionalPropertiesNarrowed
                | AdditionalPropertiesRemoved
                | UnevaluatedPropertiesNarrowed
                | UnevaluatedPropertiesRemoved
                | RequiredPropertyWithDefaultAddedToOpenContentModel
                | OptionalPropertyAddedToOpenContentModel
                | PropertyRemovedFromClosedContentModel
                | PropertyAddedNotCoveredByPartiallyOpenContentModel
                | PropertyRemovedNotCoveredByPartiallyOpenContentModel
        )
    }

    /// `MAX_LENGTH_ADDED` for `MaxLengthAdded`.
    fn error_type(self) -> String {
        let mut error_type = String::new();
        for c in format!("{self:?}").chars() {
            if c.is_ascii_uppercase() && !error_type.is_empty() {
                error_type.push('_');
            }
            error_type.push(c.to_ascii_uppercase());
        }
        error_type
    }

    fn description(self, path: &str, Sides { reader, writer }: Sides) -> String {
        match self {
            MaximumAdded
            | MinimumAdded
            | ExclusiveMaximumAdded
            | ExclusiveMinimumAdded
            | MultipleOfAdded
            | MaxLengthAdded
            | MinLengthAdded
            | PatternAdded
            | RequiredAttributeAdded
            | MaxPropertiesAdded
            | MinPropertiesAdded
            | DependencyArrayAdded
            | DependencySchemaAdded
            | MaxItemsAdded
            | MinItemsAdded
            | MaxContainsAdded
            | MinContainsAdded
            | UniqueItemsAdded
            | AdditionalItemsRemoved
            | AdditionalPropertiesRemoved
            | UnevaluatedPropertiesRemoved
            | UnevaluatedItemsRemoved => {
                format!("The keyword at path '{path}' in the {reader} schema is not present in the {writer} schema")
            }
            MinLengthIncreased
            | MinimumIncreased
            | ExclusiveMinimumIncreased
            | MinPropertiesIncreased
            | MultipleOfExpanded
            | MinItemsIncreased
            | MinContainsIncreased => {
                format!(
                    "The value at path '{path}' in the {reader} schema is more than its value in the {writer} schema"
                )
            }
            MaxLengthDecreased
            | MaximumDecreased
            | MaxItemsDecreased
            | MaxContainsDecreased
            | ExclusiveMaximumDecreased
            | MaxPropertiesDecreased => {
                format!(
                    "The value at path '{path}' in the {reader} schema is less than its value in the {writer} schema"
                )
            }
            PatternChanged | MultipleOfChanged | DependencyArrayChanged => {
                format!("The value at path '{path}' is different between the {reader} and {writer} schema")
            }
            AdditionalItemsNarrowed
            | EnumArrayNarrowed
            | SumTypeNarrowed
            | AdditionalPropertiesNarrowed
            | UnevaluatedPropertiesNarrowed
            | UnevaluatedItemsNarrowed => format!(
                "An array or combined type at path '{path}' has fewer elements in the {reader} schema than the {writer} schema"
            ),
            DependencyArrayExtended | ProductTypeExtended | NotTypeExtended => format!(
                "An array or combined type at path '{path}' has more elements in the {reader} schema than the {writer} schema"
            ),
            TypeChanged | TypeNarrowed | CombinedTypeChanged | CombinedTypeSubschemasChanged | EnumArrayChanged => {
                format!("A type at path '{path}' is different between the {reader} schema and the {writer} schema")
            }
            RequiredPropertyAddedToOpenContentModel
            | RequiredPropertyWithDefaultAddedToOpenContentModel
            | OptionalPropertyAddedToOpenContentModel
            | ItemAddedToOpenContentModel => format!(
                "The {reader} schema has an open content model and has a property or item at path '{path}' which is missing in the {writer} schema"
            ),
            RequiredPropertyAddedToUnopenContentModel => format!(
                "The {reader} schema has an unopen content model and has a required property at path '{path}' which is missing in the {writer} schema"
            ),
            PropertyRemovedFromClosedContentModel | ItemRemovedFromClosedContentModel => format!(
                "The {reader} has a closed content model and is missing a property or item present at path '{path}' in the {writer} schema"
            ),
            PropertyRemovedNotCoveredByPartiallyOpenContentModel | ItemRemovedNotCoveredByPartiallyOpenContentModel => {
                format!(
                    "A property or item is missing in the {reader} schema but present at path '{path}' in the {writer} schema and is not covered by its partially open content model"
                )
            }
            PropertyAddedNotCoveredByPartiallyOpenContentModel | ItemAddedNotCoveredByPartiallyOpenContentModel => {
                format!(
                    "The {reader} schema has a property or item at path '{path}' which is missing in the {writer} schema and is not covered by its partially open content model"
                )
            }
            SchemaAdded => String::new(),
        }
    }
}

/// A node of a linked path. Paths are built from the end, so differences share their common suffix.
#[derive(Debug)]
pub(super) struct Step {
    name: Rc<str>,
    rest: Path,
}

pub(super) type Path = Option<Rc<Step>>;

/// A change and its path, relative to the compared schemas.
#[derive(Debug, Clone)]
pub(super) struct Difference {
    change: Change,
    path: Path,
}

impl Difference {
    pub(super) fn new(change: Change, path: &[Rc<str>]) -> Difference {
        Difference { change, path: None }.below(path)
    }

    /// The same difference with `steps` prepended to its path.
    pub(super) fn below(&self, steps: &[Rc<str>]) -> Difference {
        let step = |rest: Path, name: &Rc<str>| Some(Rc::new(Step { name: Rc::clone(name), rest }));
        Difference { change: self.change, path: steps.iter().rev().fold(self.path.clone(), step) }
    }

    pub(super) fn describe(&self, sides: Sides) -> String {
        let mut path = "#/".to_owned();
        let mut at = self.path.as_deref();
        while let Some(step) = at {
            path.push_str(&step.name);
            at = step.rest.as_deref();
            if at.is_some() {
                path.push('/');
            }
        }
        let (error_type, description) = (self.change.error_type(), self.change.description(&path, sides));
        format!("{{errorType:\"{error_type}\", description:\"{description}'}}")
    }
}
