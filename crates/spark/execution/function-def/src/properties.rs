//! The properties that the row of any function can have, apart from its types and the code that computes it.

use crate::restrictions::Restriction;

/// The value of an omitted argument.
#[derive(Debug, Clone, Copy)]
pub enum DefaultArg {
    Null,
    Boolean(bool),
    Int(i32),
    Float(f32),
    /// Zero as a DECIMAL(18,6).
    ZeroSeconds,
    Text(&'static str),
}

/// How the default name of a column spells a function.
#[derive(Debug, Clone, Copy)]
pub enum Spelling {
    /// The name of the call is printed in lower case.
    LowerCase,
    /// The function's own name is printed in upper case, and an alias in lower case.
    UpperCase,
    /// This name is printed for the function and for its aliases.
    Always(&'static str),
}

/// How a function treats collated strings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Collated {
    Refuses,
    /// Takes values of any type. What compares them uses their keys.
    Generic,
    /// Like `Generic`, after the arguments have got the same collations.
    Alike,
    /// Reads only the text. Its result is plain.
    Reads,
    /// Reads only the text. Its result has the collation of the first argument.
    Keeps,
    /// Reads only the text. Its result has the winning collation.
    Joins,
    /// Looks for a string in another, by the winning collation.
    Searches,
    /// Has a regular expression as its second argument, which ignores case if the first does.
    Matches,
    Like,
}

/// Where the intervals in a function's result get their fields from, such as `HOUR TO MINUTE`. Arrow's types do not
/// hold them. Several arguments give the widest of their fields.
#[derive(Debug, Clone, Copy)]
pub enum IntervalFields {
    /// The result has the type of the first argument.
    First,
    /// The result has the type of the first argument, if the call has two.
    FirstOfTwo,
    /// The result has the common type of the first and the third argument.
    FirstAndThird,
    /// The result has the common type of all arguments.
    All,
    /// The result has the common type of all arguments but the first.
    AllButFirst,
    /// Like `All`, if the arguments are intervals. The difference of two times is an interval too.
    Sum,
    /// The result is a list of the first argument.
    ListOfFirst,
    /// The result is a list of all arguments.
    ListOfAll,
    /// The result is the first argument with the last as a further element.
    Extended,
    /// The result is an element or a value of the first argument.
    Element,
    /// The result is a list of the first argument's values.
    Values,
    /// The result is a map, whose keys and values alternate in the arguments.
    Map,
    /// The result is a struct, whose names and values alternate in the arguments.
    NamedStruct,
}

/// A row sets these with the methods of [`property_setters`](crate::property_setters), which describe them.
pub struct Properties {
    pub aliases: &'static [&'static str],
    pub spelling: Spelling,
    pub parameters: &'static [&'static str],
    pub first_default: usize,
    pub defaults: &'static [DefaultArg],
    pub restriction: Option<Restriction>,
    pub collated: Collated,
    pub prints_collations: Option<bool>,
    pub interval_fields: Option<IntervalFields>,
}

impl Properties {
    pub const NONE: Self = Self {
        aliases: &[],
        spelling: Spelling::LowerCase,
        parameters: &[],
        first_default: 0,
        defaults: &[],
        restriction: None,
        collated: Collated::Refuses,
        prints_collations: None,
        interval_fields: None,
    };

    /// Returns the defaults that complete a call with `count` arguments.
    pub fn omitted(&self, count: usize) -> &'static [DefaultArg] {
        count.checked_sub(self.first_default).and_then(|given| self.defaults.get(given..)).unwrap_or_default()
    }

    /// Counts the named parameters that have no default.
    pub fn required_parameters(&self) -> usize {
        self.parameters.len().saturating_sub(self.defaults.len())
    }

    /// Whether the name of a column shows the collation that the literals among the arguments get.
    pub fn prints_collations(&self) -> bool {
        self.prints_collations
            .unwrap_or(matches!(self.collated, Collated::Alike | Collated::Joins | Collated::Searches))
    }
}

/// Defines the setters of a row that has a field `properties`. Tables are constants, so they cannot use a trait.
#[macro_export]
macro_rules! property_setters {
    () => {
        /// Sets the other names by which a query may call the function.
        pub const fn aliases(mut self, aliases: &'static [&'static str]) -> Self {
            self.properties.aliases = aliases;
            self
        }

        pub const fn spelling(mut self, spelling: $crate::properties::Spelling) -> Self {
            self.properties.spelling = spelling;
            self
        }

        /// Names all parameters, so that a call may pass its arguments by name.
        pub const fn parameters(mut self, parameters: &'static [&'static str]) -> Self {
            self.properties.parameters = parameters;
            self
        }

        /// Sets the defaults of the arguments from the index `first` on. The name of a column shows them. A scalar
        /// function gets them before its arguments are counted.
        pub const fn defaults_from(mut self, first: usize, values: &'static [$crate::properties::DefaultArg]) -> Self {
            self.properties.first_default = first;
            self.properties.defaults = values;
            self
        }

        /// Sets the check that refuses calls of a scalar function.
        pub const fn restriction(mut self, restriction: $crate::restrictions::Restriction) -> Self {
            self.properties.restriction = Some(restriction);
            self
        }

        /// Lets the function take collated strings.
        pub const fn collated(mut self, collated: $crate::properties::Collated) -> Self {
            self.properties.collated = collated;
            self
        }

        /// States whether the name of a column shows the collations of literals, where `collated` does not imply it.
        pub const fn prints_collations(mut self, prints: bool) -> Self {
            self.properties.prints_collations = Some(prints);
            self
        }

        pub const fn interval_fields(mut self, source: $crate::properties::IntervalFields) -> Self {
            self.properties.interval_fields = Some(source);
            self
        }
    };
}
