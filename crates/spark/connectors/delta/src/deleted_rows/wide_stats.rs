//! The statistics of a file that loses rows: its bounds still hold, but no row need have them any more.

use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};

use crate::data_file::DataFile;

/// `count` includes the deleted rows. Bounds keep their text, since a parser would round long decimals.
pub(super) fn of(file: &DataFile, count: u64) -> String {
    let entries = file.stats.as_deref().and_then(entries).unwrap_or_default();
    let was_wide = entries.iter().any(|(key, text)| key == "tightBounds" && *text == "false");
    let mut wide = vec![format!(r#""numRecords":{count}"#)];
    for (key, text) in entries {
        match key.as_str() {
            "numRecords" | "tightBounds" => {}
            "nullCount" if !was_wide => {
                let mut nulls = serde_json::from_str(text).unwrap_or_default();
                keep_all_null(&mut nulls, count.saturating_sub(file.deleted_records()), count);
                wide.push(format!(r#""nullCount":{nulls}"#));
            }
            _ => wide.push(format!("{}:{text}", Value::from(key))),
        }
    }
    format!(r#"{{{},"tightBounds":false}}"#, wide.join(","))
}

/// A column of nulls has the number of remaining rows in tight statistics, and that of all rows in wide ones.
fn keep_all_null(nulls: &mut Value, remaining: u64, all: u64) {
    if let Some(fields) = nulls.as_object_mut() {
        fields.values_mut().for_each(|field| keep_all_null(field, remaining, all));
    } else if *nulls == remaining {
        *nulls = all.into();
    }
}

/// The keys of a JSON object with the texts of their values. None if it is malformed or empty.
fn entries(object: &str) -> Option<Vec<(String, &str)>> {
    let mut rest = object.trim().strip_prefix('{')?;
    let mut entries = Vec::new();
    loop {
        let key = serde_json::from_str(take_value(&mut rest)?).ok()?;
        rest = rest.strip_prefix(':')?;
        entries.push((key, take_value(&mut rest)?));
        if rest == "}" {
            return Some(entries);
        }
        rest = rest.strip_prefix(',')?;
    }
}

fn take_value<'a>(text: &mut &'a str) -> Option<&'a str> {
    let mut values = Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    let (value, rest) = text.split_at_checked(values.byte_offset())?;
    *text = rest.trim_start();
    Some(value.trim_start())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::data_file::DataFile;

    #[test]
    fn bounds_keep_their_digits_and_columns_of_nulls_stay_so() {
        let bounds = r#""minValues":{"d":12345678901234567890.123456789,"tightBounds":"},"}"#;
        let nulls = |count: u64| format!(r#""nullCount":{{"a":0,"s":{{"b":{count}}}}}"#);
        let wide = |middle: &str| format!(r#"{{"numRecords":5,{middle},"tightBounds":false}}"#);
        for (stats, expected) in [
            (format!(r#"{{ "tightBounds" : true, {bounds} , "numRecords": 5 }}"#), wide(bounds)),
            (format!("{{{}}}", nulls(3)), wide(&nulls(5))),
            (wide(&nulls(3)), wide(&nulls(3))),
            (r#"{"numRecords":5,"min"#.to_owned(), r#"{"numRecords":5,"tightBounds":false}"#.to_owned()),
        ] {
            let vector = json!({"storageType": "i", "pathOrInlineDv": "x", "sizeInBytes": 1, "cardinality": 2});
            let file = DataFile::of_action(&json!({"path": "a", "stats": stats, "deletionVector": vector})).unwrap();
            assert_eq!(super::of(&file, 5), expected);
        }
    }
}
