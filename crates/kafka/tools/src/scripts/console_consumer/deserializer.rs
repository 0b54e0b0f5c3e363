//! Kafka's built-in deserializers (`org.apache.kafka.common.serialization`), with their results as text.

use andiron_java::number::double;
use andiron_protocol::Uuid;

use crate::failure::JavaException;

const SERIALIZATION: &str = "org.apache.kafka.common.errors.SerializationException";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deserializer {
    Text,
    Short,
    Integer,
    Long,
    Float,
    Double,
    Boolean,
    Uuid,
    Bytes,
    Void,
}

impl Deserializer {
    pub(super) fn of_class(class: &str) -> Option<Deserializer> {
        Some(match class.strip_prefix("org.apache.kafka.common.serialization.")?.strip_suffix("Deserializer")? {
            "String" => Deserializer::Text,
            "Short" => Deserializer::Short,
            "Integer" => Deserializer::Integer,
            "Long" => Deserializer::Long,
            "Float" => Deserializer::Float,
            "Double" => Deserializer::Double,
            "Boolean" => Deserializer::Boolean,
            "UUID" => Deserializer::Uuid,
            "Bytes" => Deserializer::Bytes,
            "Void" => Deserializer::Void,
            _ => return None,
        })
    }

    /// Deserializes the bytes, and returns the result's `toString`.
    pub(super) fn show(self, bytes: &[u8]) -> Result<String, JavaException> {
        let wrong_size = |name: &str, size: usize| {
            let text = match self {
                Deserializer::Boolean => "Size of data received by BooleanDeserializer is not 1".to_owned(),
                _ => format!("Size of data received by {name}Deserializer is not {size}"),
            };
            JavaException::new(SERIALIZATION, text)
        };
        Ok(match self {
            Deserializer::Text => String::from_utf8_lossy(bytes).into_owned(),
            Deserializer::Short => i16::from_be_bytes(fixed(bytes).ok_or_else(|| wrong_size("Short", 2))?).to_string(),
            Deserializer::Integer => {
                i32::from_be_bytes(fixed(bytes).ok_or_else(|| wrong_size("Integer", 4))?).to_string()
            }
            Deserializer::Long => i64::from_be_bytes(fixed(bytes).ok_or_else(|| wrong_size("Long", 8))?).to_string(),
            Deserializer::Float => {
                let value = f32::from_be_bytes(fixed(bytes).ok_or_else(|| wrong_size("Float", 4))?);
                // Convert through the shortest text, to keep the digits of a 32-bit float.
                double(value.to_string().parse().unwrap_or(f64::NAN))
            }
            Deserializer::Double => double(f64::from_be_bytes(fixed(bytes).ok_or_else(|| wrong_size("Double", 8))?)),
            Deserializer::Boolean => match bytes {
                [0] => "false".to_owned(),
                [1] => "true".to_owned(),
                [other] => {
                    return Err(JavaException::new(
                        SERIALIZATION,
                        format!("Unexpected byte received by BooleanDeserializer: {}", *other as i8),
                    ));
                }
                _ => return Err(wrong_size("Boolean", 1)),
            },
            Deserializer::Uuid => match std::str::from_utf8(bytes).ok().and_then(|text| Uuid::parse_str(text).ok()) {
                Some(id) => id.to_string(),
                None => return Err(JavaException::new(SERIALIZATION, "Error parsing data into UUID")),
            },
            Deserializer::Bytes => printable(bytes),
            Deserializer::Void => {
                let text = "Data should be null for a VoidDeserializer.";
                return Err(JavaException::illegal_argument(text));
            }
        })
    }
}

fn fixed<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    bytes.try_into().ok()
}

/// `Bytes.toString`: printable ASCII is kept, and other bytes are written as `\xFF`.
fn printable(bytes: &[u8]) -> String {
    let mut out = String::new();
    for byte in bytes {
        match byte {
            b' '..=b'~' if *byte != b'\\' => out.push(char::from(*byte)),
            _ => out.push_str(&format!("\\x{byte:02X}")),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_class_prints_as_in_kafka() {
        let table: [(&str, &[u8], Result<&str, &str>); 10] = [
            ("String", b"a\xff", Ok("a\u{fffd}")),
            ("Long", &[0, 0, 0, 0, 0, 0, 1, 0], Ok("256")),
            ("Long", b"null", Err("Size of data received by LongDeserializer is not 8")),
            ("Integer", &[0xff; 4], Ok("-1")),
            ("Float", &0.1f32.to_be_bytes(), Ok("0.1")),
            ("Double", &1e7f64.to_be_bytes(), Ok("1.0E7")),
            ("Boolean", &[1], Ok("true")),
            ("Boolean", &[2], Err("Unexpected byte received by BooleanDeserializer: 2")),
            ("Bytes", b"a\\\n", Ok("a\\x5C\\x0A")),
            ("UUID", b"nonsense", Err("Error parsing data into UUID")),
        ];
        for (class, bytes, shown) in table {
            let class = format!("org.apache.kafka.common.serialization.{class}Deserializer");
            let found = Deserializer::of_class(&class).map(|it| it.show(bytes));
            let found = found.map(|result| result.map_err(|exception| exception.text().to_owned()));
            assert_eq!(found, Some(shown.map(str::to_owned).map_err(str::to_owned)), "{class}");
        }
        assert_eq!(Deserializer::of_class("no.Such"), None);
    }
}
