//! `to_xml`. Each row is converted to a variant, which is written according to the row's type.

use std::borrow::Cow;

use andiron_codecs::kernel::BoundKernel;
use andiron_function_def::table::{ArrayResult, append, each_text, element_of, pair_of};
use andiron_values::number::write_java_decimal;
use andiron_values::types::is_variant;
use andiron_values::variant::Variant;
use andiron_values::{Exception, SparkError};
use arrow::array::ArrayRef;
use arrow::datatypes::DataType;

use crate::xml::XmlOptions;
use crate::xml::document::{is_forbidden, is_name};

pub struct XmlWriter {
    options: XmlOptions,
    key: String,
}

impl XmlWriter {
    pub fn new(options: XmlOptions) -> Self {
        Self { key: format!("{options:?}"), options }
    }

    /// Appends structs as the children of a file's root element.
    pub fn append_rows(&self, rows: &ArrayRef, text: &mut String) -> Written {
        let (options, mut element) = (&self.options, String::new());
        for row in 0..rows.len() {
            element.clear();
            let mut output = Output { out: &mut element, options, depth: 1, is_in_tag: false, follows_element: false };
            output.field(&options.row_tag, &Variant::of_row(rows, row)?, rows.data_type())?;
            text.extend(options.indent.is_empty().then_some('\n'));
            text.push_str(&element);
        }
        Ok(())
    }
}

impl BoundKernel for XmlWriter {
    fn name(&self) -> &'static str {
        "to_xml"
    }

    fn key(&self) -> &str {
        &self.key
    }

    fn run(&self, args: &[ArrayRef], _: usize) -> ArrayResult {
        let (options, of) = (&self.options, args[0].data_type());
        each_text(args, |row, out| {
            let mut output = Output { out, options, depth: 0, is_in_tag: false, follows_element: false };
            output.field(&options.row_tag, &Variant::of_row(&args[0], row)?, of)?;
            out.extend((options.indent.is_empty() && !is_variant(of)).then_some('\n'));
            Ok(true)
        })
    }
}

struct Output<'a> {
    out: &'a mut String,
    options: &'a XmlOptions,
    depth: usize,
    /// Whether the last start tag still lacks its `>`.
    is_in_tag: bool,
    /// Whether the last tag was an end tag.
    follows_element: bool,
}

type Written = Result<(), SparkError>;

/// The type of a value's field or element.
fn inner_type(of: &DataType, index: usize) -> Cow<'_, DataType> {
    match of {
        _ if is_variant(of) => Cow::Borrowed(of),
        DataType::Struct(fields) => Cow::Borrowed(fields[index].data_type()),
        DataType::Map(..) => Cow::Owned(pair_of(of).1),
        _ => Cow::Owned(element_of(of)),
    }
}

/// Java's `stripTrailingZeros`, which also strips zeros of the integral part: 1000 is written as `1E+3`.
fn without_trailing_zeros(mut unscaled: i128, mut scale: i8) -> (i128, i8) {
    if unscaled == 0 {
        return (0, 0);
    }
    while unscaled % 10 == 0 {
        (unscaled, scale) = (unscaled / 10, scale - 1);
    }
    (unscaled, scale)
}

impl Output<'_> {
    fn attribute_name<'n>(&self, field: &'n str) -> Option<&'n str> {
        field.strip_prefix(&self.options.attribute_prefix).filter(|_| field != self.options.value_tag && self.is_in_tag)
    }

    fn field(&mut self, name: &str, value: &Variant<'_>, of: &DataType) -> Written {
        match (value, self.attribute_name(name)) {
            (Variant::Array(elements), _) => {
                let (options, inner) = (self.options, inner_type(of, 0));
                elements.iter().try_for_each(|element| match element {
                    Variant::Array(_) if is_variant(of) => self.field(&options.array_element_name, element, of),
                    _ => self.element(name, element, &inner),
                })
            }
            (Variant::Object(_), _) | (_, None) => self.element(name, value, of),
            (Variant::Null, _) if self.options.null_value.is_none() => Ok(()),
            (_, Some(attribute)) => {
                self.out.push(' ');
                self.name(attribute)?;
                self.out.push_str("=\"");
                self.text(value, of)?;
                append(self.out, "\"")
            }
        }
    }

    fn element(&mut self, name: &str, value: &Variant<'_>, of: &DataType) -> Written {
        if *value == Variant::Null && self.options.null_value.is_none() && !is_variant(of) {
            return Ok(());
        }
        if name == self.options.value_tag {
            return self.content(value, of);
        }

        if self.depth > 0 {
            self.new_line()?;
        }
        self.out.push('<');
        self.name(name)?;
        (self.is_in_tag, self.follows_element) = (true, false);
        self.depth += 1;
        self.content(value, of)?;
        self.depth -= 1;
        if std::mem::replace(&mut self.follows_element, true) {
            self.new_line()?;
        }
        if std::mem::take(&mut self.is_in_tag) {
            append(self.out, "/>")
        } else {
            self.out.push_str("</");
            self.out.push_str(name);
            append(self.out, ">")
        }
    }

    fn content(&mut self, value: &Variant<'_>, of: &DataType) -> Written {
        let options = self.options;
        match value {
            Variant::Array(elements) => elements
                .iter()
                .try_for_each(|element| self.field(&options.array_element_name, element, &inner_type(of, 0))),
            Variant::Object(fields) => {
                let mut fields: Vec<_> = fields.iter().enumerate().collect();
                fields.sort_by_key(|(_, (name, _))| self.attribute_name(name).is_none());
                for (index, (name, value)) in fields {
                    let inner = inner_type(of, index);
                    // In a struct or map, a variant without a value counts as SQL's null.
                    let is_absent = *value == Variant::Null && !is_variant(of);
                    self.field(name, value, if is_absent { &DataType::Null } else { &inner })?;
                }
                Ok(())
            }
            Variant::Null if options.null_value.is_none() => Ok(()),
            _ => {
                self.end_start_tag();
                self.text(value, of)
            }
        }
    }

    fn text(&mut self, value: &Variant<'_>, of: &DataType) -> Written {
        let (times, out) = (&self.options.times, &mut *self.out);
        let start = out.len();
        match *value {
            Variant::Null => out.extend(self.options.null_value.as_deref()),
            Variant::Date(days) => times.write_date(out, days)?,
            Variant::Timestamp(us) => times.write_timestamp(out, us, true)?,
            Variant::TimestampNtz(us) => times.write_timestamp(out, us, false)?,
            Variant::Decimal(unscaled, scale) => {
                let (unscaled, scale) =
                    if is_variant(of) { without_trailing_zeros(unscaled, scale) } else { (unscaled, scale) };
                write_java_decimal(out, unscaled, scale);
            }
            Variant::Binary(ref bytes) if !is_variant(of) => {
                *out += &format!("[{}]", bytes.iter().map(|byte| format!("{byte:02X}")).collect::<Vec<_>>().join(" "));
            }
            _ => value.write_text(out, times.zone)?,
        }
        if out[start..].bytes().any(|b| b < b' ' || matches!(b, b'<' | b'>' | b'&' | b'"')) {
            let text = out.split_off(start);
            self.escaped(&text)?;
        }
        Ok(())
    }

    fn end_start_tag(&mut self) {
        self.out.extend(std::mem::take(&mut self.is_in_tag).then_some('>'));
    }

    fn new_line(&mut self) -> Written {
        self.end_start_tag();
        self.out.extend((!self.options.indent.is_empty()).then_some('\n'));
        (0..self.depth).try_for_each(|_| append(self.out, &self.options.indent))
    }

    fn name(&mut self, name: &str) -> Written {
        if self.options.validates_names && !is_name(name) {
            return Err(SparkError::plain(Exception::Runtime, format!("Illegal name in XML: '{name}'.")));
        }
        append(self.out, name)
    }

    /// Escapes what Woodstox does, in a text or in the value of an attribute.
    fn escaped(&mut self, text: &str) -> Written {
        for (at, c) in text.char_indices() {
            match (c, self.is_in_tag) {
                ('<', _) => self.out.push_str("&lt;"),
                ('&', _) => self.out.push_str("&amp;"),
                ('>', false) if at == 0 || text[..at].ends_with(']') => self.out.push_str("&gt;"),
                ('"', true) => self.out.push_str("&quot;"),
                ('\r', _) | ('\n' | '\t', true) => self.out.push_str(&format!("&#x{:x};", u32::from(c))),
                _ if is_forbidden(c) => {
                    let message = format!("XML cannot contain the character U+{:04X}.", u32::from(c));
                    return Err(SparkError::plain(Exception::Runtime, message));
                }
                _ => self.out.push(c),
            }
        }
        Ok(())
    }
}
