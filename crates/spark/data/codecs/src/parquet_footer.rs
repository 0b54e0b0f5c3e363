//! Rewrites a Parquet footer that parquet-mr reads and the crate `parquet` does not. Thrift's own readers skip a field
//! of an unexpected type, such as one that a fork of the format has added, and accept text that is not UTF-8.

use crate::input::Input;
use crate::records::put_varint;

// The types of Thrift's compact protocol.
const STOP: u8 = 0;
const TRUE: u8 = 1;
const FALSE: u8 = 2;
const BYTE: u8 = 3;
const I16: u8 = 4;
const I32: u8 = 5;
const I64: u8 = 6;
const DOUBLE: u8 = 7;
const BINARY: u8 = 8;
const LIST: u8 = 9;
const SET: u8 = 10;
const MAP: u8 = 11;
const STRUCT: u8 = 12;

/// In the header of a list, the length that says that the real one follows.
const LONG_LIST: u8 = 15;
const DEPTH_MAX: usize = 32;

/// The ids and types of the fields that a scan needs, as in parquet.thrift.
type Fields = &'static [(u8, Expected)];

#[derive(Clone, Copy)]
enum Expected {
    Copied(u8),
    Text,
    Struct(Fields),
    Structs(Fields),
}

use Expected::{Copied, Struct, Structs, Text};

const FILE: Fields = &[
    (1, Copied(I32)),
    (2, Copied(LIST)),
    (3, Copied(I64)),
    (4, Structs(ROW_GROUP)),
    (5, Structs(KEY_VALUE)),
    (6, Text),
    (7, Copied(LIST)),
];
const KEY_VALUE: Fields = &[(1, Text), (2, Text)];
const ROW_GROUP: Fields = &[(1, Structs(COLUMN_CHUNK)), (2, Copied(I64)), (3, Copied(I64))];
const COLUMN_CHUNK: Fields =
    &[(2, Copied(I64)), (3, Struct(COLUMN)), (4, Copied(I64)), (5, Copied(I32)), (6, Copied(I64)), (7, Copied(I32))];
const COLUMN: Fields = &[
    (1, Copied(I32)),
    (2, Copied(LIST)),
    (4, Copied(I32)),
    (5, Copied(I64)),
    (6, Copied(I64)),
    (7, Copied(I64)),
    (9, Copied(I64)),
    (11, Copied(I64)),
    (12, Struct(STATISTICS)),
    (14, Copied(I64)),
    (15, Copied(I32)),
];
const STATISTICS: Fields =
    &[(1, Copied(BINARY)), (2, Copied(BINARY)), (3, Copied(I64)), (5, Copied(BINARY)), (6, Copied(BINARY))];

impl Expected {
    fn kind(self) -> u8 {
        match self {
            Copied(kind) => kind,
            Text => BINARY,
            Struct(_) => STRUCT,
            Structs(_) => LIST,
        }
    }
}

/// The footer with only the expected fields. None if it is not Thrift.
pub fn with_expected_fields(footer: &[u8]) -> Option<Vec<u8>> {
    let mut rewriter = Rewriter { footer, input: Input::of_bytes(footer, 0), output: Vec::new() };
    rewriter.copy_struct(FILE)?;
    Some(rewriter.output)
}

struct Rewriter<'a> {
    footer: &'a [u8],
    input: Input<'a>,
    output: Vec<u8>,
}

impl<'a> Rewriter<'a> {
    fn position(&self) -> usize {
        self.footer.len() - self.input.left()
    }

    /// The upper and the lower four bits of a byte.
    fn nibbles(&mut self) -> Option<(u8, u8)> {
        self.input.array().ok().map(|[byte]| (byte >> 4, byte & 15))
    }

    fn binary(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.input.varint().ok()?).ok()?;
        Some(self.input.take(length).ok()?.bytes)
    }

    /// Returns the type of the next field, and advances `id` to it.
    fn field_header(&mut self, id: &mut i64) -> Option<u8> {
        let (step, kind) = self.nibbles()?;
        *id = if step == 0 && kind != STOP { self.input.zigzag().ok()? } else { id.checked_add(step.into())? };
        Some(kind)
    }

    /// The number and the type of the elements.
    fn list_header(&mut self) -> Option<(u64, u8)> {
        let (length, kind) = self.nibbles()?;
        Some((if length == LONG_LIST { self.input.varint().ok()? } else { length.into() }, kind))
    }

    fn copy_struct(&mut self, fields: Fields) -> Option<()> {
        let mut id = 0;
        while let kind @ TRUE.. = self.field_header(&mut id)? {
            match fields.iter().find(|(known, expected)| i64::from(*known) == id && expected.kind() == kind) {
                Some(&(id, expected)) => {
                    // The long form of a header, with the id in zigzag encoding.
                    self.output.extend([kind, id << 1]);
                    self.copy(expected)?;
                }
                None => self.skip_field(kind, DEPTH_MAX)?,
            }
        }
        self.output.push(STOP);
        Some(())
    }

    fn copy(&mut self, expected: Expected) -> Option<()> {
        match expected {
            Copied(kind) => {
                let start = self.position();
                self.skip(kind, DEPTH_MAX)?;
                self.output.extend(&self.footer[start..self.position()]);
            }
            Text => {
                let text = String::from_utf8_lossy(self.binary()?);
                put_varint(text.len() as u64, &mut self.output);
                self.output.extend(text.as_bytes());
            }
            Struct(fields) => self.copy_struct(fields)?,
            Structs(fields) => {
                let (length, _) = self.list_header()?;
                self.output.push((LONG_LIST << 4) | STRUCT);
                put_varint(length, &mut self.output);
                (0..length).try_for_each(|_| self.copy_struct(fields))?;
            }
        }
        Some(())
    }

    /// A boolean field has its value in its header.
    fn skip_field(&mut self, kind: u8, depth_left: usize) -> Option<()> {
        if matches!(kind, TRUE | FALSE) { Some(()) } else { self.skip(kind, depth_left) }
    }

    fn skip(&mut self, kind: u8, depth_left: usize) -> Option<()> {
        let depth_left = depth_left.checked_sub(1)?;
        match kind {
            TRUE | FALSE | BYTE => self.input.take(1).ok().map(drop),
            I16 | I32 | I64 => self.input.varint().ok().map(drop),
            DOUBLE => self.input.take(8).ok().map(drop),
            BINARY => self.binary().map(drop),
            LIST | SET => {
                let (length, element) = self.list_header()?;
                (0..length).try_for_each(|_| self.skip(element, depth_left))
            }
            MAP => {
                let length = self.input.varint().ok()?;
                let (key, value) = if length == 0 { (STOP, STOP) } else { self.nibbles()? };
                (0..length).flat_map(|_| [key, value]).try_for_each(|kind| self.skip(kind, depth_left))
            }
            STRUCT => {
                while let kind @ TRUE.. = self.field_header(&mut 0)? {
                    self.skip_field(kind, depth_left)?;
                }
                Some(())
            }
            _ => None,
        }
    }
}
