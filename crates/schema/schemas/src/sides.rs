//! The labels "new" and "old" for the reader and writer schemas in incompatibility messages.

/// The labels of the two schemas in a compatibility check.
#[derive(Clone, Copy, Debug)]
pub struct Sides {
    /// The label of the reader schema.
    pub(crate) reader: &'static str,
    /// The label of the writer schema.
    pub(crate) writer: &'static str,
}

impl Sides {
    /// The new schema reads data of the old one.
    pub const BACKWARD: Sides = Sides { reader: "new", writer: "old" };
    /// The old schema reads data of the new one.
    pub const FORWARD: Sides = Sides { reader: "old", writer: "new" };
}
