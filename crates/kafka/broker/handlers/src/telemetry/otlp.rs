//! Reads the data points of OpenTelemetry's `MetricsData` in place, so that memory does not grow with their number. The
//! numbers of the fields are those of metrics.proto and common.proto, version 1. `None` means invalid Protobuf.

use std::borrow::Cow;

use crate::limits::SERIES_ATTRIBUTES_MAX;

const DELTA_TEMPORALITY: u64 = 1;
const NO_RECORDED_VALUE: u64 = 1;

pub(super) type Attribute<'a> = (&'a str, Cow<'a, str>);

/// The type of a metric.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Gauge,
    Sum {
        is_delta: bool,
        is_monotonic: bool,
    },
    /// A histogram or a summary. Its points are given without attributes and value.
    Distribution,
}

pub(super) struct Point<'a> {
    pub(super) name: &'a str,
    pub(super) kind: Kind,
    /// Each list ends with the first attribute beyond [`SERIES_ATTRIBUTES_MAX`].
    pub(super) resource: &'a [Attribute<'a>],
    pub(super) attributes: Vec<Attribute<'a>>,
    pub(super) value: Option<f64>,
}

pub(super) fn read(data: &[u8], visit: &mut impl FnMut(Point<'_>)) -> Option<()> {
    each(data, 1, |of_resource| {
        let mut resource = Vec::new();
        each(of_resource, 1, |message| each(message, 1, |pair| attribute(pair, &mut resource)))?;
        each(of_resource, 2, |of_scope| each(of_scope, 2, |message| metric(message, &resource, visit)))
    })
}

fn metric(message: &[u8], resource: &[Attribute<'_>], visit: &mut impl FnMut(Point<'_>)) -> Option<()> {
    let (mut name, mut kind, mut data) = ("", Kind::Gauge, &[][..]);
    for field in Fields(message) {
        match field? {
            (1, Value::Bytes(text)) => name = str::from_utf8(text).ok()?,
            (5, Value::Bytes(gauge)) => (kind, data) = (Kind::Gauge, gauge),
            (7, Value::Bytes(sum)) => (kind, data) = (kind_of_sum(sum)?, sum),
            (9..=11, Value::Bytes(other)) => (kind, data) = (Kind::Distribution, other),
            _ => {}
        }
    }

    each(data, 1, |message| {
        let (mut point, mut flags) = (Point { name, kind, resource, attributes: Vec::new(), value: None }, 0);
        for field in Fields(if kind == Kind::Distribution { &[] } else { message }) {
            match field? {
                (4, Value::Fixed64(bits)) => point.value = Some(f64::from_bits(bits)),
                (6, Value::Fixed64(bits)) => point.value = Some(bits.cast_signed() as f64),
                (7, Value::Bytes(pair)) => attribute(pair, &mut point.attributes)?,
                (8, Value::Varint(bits)) => flags = bits,
                _ => {}
            }
        }
        visit(Point { value: point.value.filter(|_| flags & NO_RECORDED_VALUE == 0), ..point });
        Some(())
    })
}

fn kind_of_sum(message: &[u8]) -> Option<Kind> {
    let (mut is_delta, mut is_monotonic) = (false, false);
    for field in Fields(message) {
        match field? {
            (2, Value::Varint(temporality)) => is_delta = temporality == DELTA_TEMPORALITY,
            (3, Value::Varint(flag)) => is_monotonic = flag != 0,
            _ => {}
        }
    }
    Some(Kind::Sum { is_delta, is_monotonic })
}

/// Adds a `KeyValue` to a list. A value that is a list, a map or bytes is left empty.
fn attribute<'a>(pair: &'a [u8], list: &mut Vec<Attribute<'a>>) -> Option<()> {
    let (mut key, mut value) = ("", Cow::Borrowed(""));
    each(pair, 1, |text| str::from_utf8(text).ok().map(|text| key = text))?;
    each(pair, 2, |any| {
        for field in Fields(any) {
            value = match field? {
                (1, Value::Bytes(text)) => str::from_utf8(text).ok()?.into(),
                (2, Value::Varint(flag)) => (flag != 0).to_string().into(),
                (3, Value::Varint(bits)) => bits.cast_signed().to_string().into(),
                (4, Value::Fixed64(bits)) => format!("{:?}", f64::from_bits(bits)).into(),
                _ => continue,
            };
        }
        Some(())
    })?;
    if list.len() <= SERIES_ATTRIBUTES_MAX {
        list.push((key, value));
    }
    Some(())
}

/// Visits the strings or messages of a field.
fn each<'a>(message: &'a [u8], number: u64, mut visit: impl FnMut(&'a [u8]) -> Option<()>) -> Option<()> {
    Fields(message).try_for_each(|field| match field? {
        (found, Value::Bytes(bytes)) if found == number => visit(bytes),
        _ => Some(()),
    })
}

enum Value<'a> {
    Varint(u64),
    Fixed64(u64),
    Bytes(&'a [u8]),
    Fixed32,
}

/// The numbers and values of a message's fields.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn varint(&mut self) -> Option<u64> {
        let last = self.0.iter().take(10).position(|byte| *byte < 0x80)?;
        Some(self.0.split_off(..=last)?.iter().rfold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
    }

    fn field(&mut self) -> Option<(u64, Value<'a>)> {
        let tag = self.varint().filter(|tag| tag >> 3 != 0)?;
        let value = match tag & 7 {
            0 => Value::Varint(self.varint()?),
            1 => Value::Fixed64(u64::from_le_bytes(self.0.split_off(..8)?.try_into().ok()?)),
            2 => {
                let length = usize::try_from(self.varint()?).ok()?;
                Value::Bytes(self.0.split_off(..length)?)
            }
            5 => self.0.split_off(..4).map(|_| Value::Fixed32)?,
            _ => return None,
        };
        Some((tag >> 3, value))
    }
}

impl<'a> Iterator for Fields<'a> {
    /// `None` for an invalid field, at which the caller must stop.
    type Item = Option<(u64, Value<'a>)>;

    fn next(&mut self) -> Option<Self::Item> {
        (!self.0.is_empty()).then(|| self.field())
    }
}
