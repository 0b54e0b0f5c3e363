//! Which of two schemas a message calls new and which old.

/// How the messages of a check name its two schemas.
#[derive(Clone, Copy, Debug)]
pub struct Sides {
    /// The schema by which data is read.
    pub(crate) reader: &'static str,
    /// The schema by which it was written.
    pub(crate) writer: &'static str,
}

impl Sides {
    /// The new schema reads data of the old one.
    pub const BACKWARD: Sides = Sides { reader: "new", writer: "old" };
    /// The old schema reads data of the new one.
    pub const FORWARD: Sides = Sides { reader: "old", writer: "new" };
}
