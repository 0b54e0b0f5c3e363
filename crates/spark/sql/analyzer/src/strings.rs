//! What CHAR, VARCHAR and collations add to a plan: padding and checks of lengths, the precedence of collations, and the
//! operations that know them. Every other operation refuses a collated string.

pub mod calls;
pub mod groups;
pub mod names;
pub mod padding;
pub mod precedence;
pub mod tables;
mod value;

pub use andiron_functions::scalar::string_types::Strength;
pub use value::Value;
