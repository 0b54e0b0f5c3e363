//! The CSV file of `--from-file` (`CsvUtils`), with Jackson's rules and error messages: a missing or blank number is
//! zero, and one trailing comma is allowed.

use andiron_client::TopicPartition;

use crate::failure::{JavaException, ToolExit};

const RUNTIME: &str = "java.lang.RuntimeException";
const RECORDS: &str = "org.apache.kafka.tools.consumer.group.CsvUtils$CsvRecord";

/// The group, the partition and the new offset. For a repeated partition the last line counts.
pub(super) type PlannedOffsets = Vec<(String, TopicPartition, i64)>;

/// Parses the file. With `only_group`, the first line decides whether the lines have a group column.
pub(super) fn read(text: &str, only_group: Option<&str>) -> Result<PlannedOffsets, ToolExit> {
    let mut lines: Vec<&str> = text.split('\n').collect();
    // Java's `split` drops trailing empty strings, unless the text is empty.
    while !text.is_empty() && lines.last().is_some_and(|line| line.is_empty()) {
        lines.pop();
    }
    let only_group = only_group.filter(|_| lines.first().is_none_or(|line| Line::without_group(line).is_ok()));
    let mut planned = PlannedOffsets::new();
    for line in lines {
        let line = match only_group {
            Some(group) => Line::without_group(line).map(|found| Line { group: group.to_owned(), ..found }),
            None => Line::with_group(line),
        };
        let line = line.map_err(|exception| exception.wrapped_in(RUNTIME))?;
        if line.offset < 0 {
            return Err(JavaException::illegal_argument("Invalid negative offset").into());
        }
        planned.retain(|(group, partition, _)| *group != line.group || *partition != line.partition);
        planned.push((line.group, line.partition, line.offset));
    }
    Ok(planned)
}

struct Line {
    group: String,
    partition: TopicPartition,
    offset: i64,
}

impl Line {
    fn with_group(line: &str) -> Result<Line, JavaException> {
        let cells = Cells::of(line)?;
        let group = cells.text(0).to_owned();
        Line::rest(&cells, group, 1, "WithGroup")
    }

    fn without_group(line: &str) -> Result<Line, JavaException> {
        Line::rest(&Cells::of(line)?, String::new(), 0, "NoGroup")
    }

    fn rest(cells: &Cells, group: String, at: usize, record: &str) -> Result<Line, JavaException> {
        let partition = cells.number(at + 1, ("int", i64::from(i32::MIN), i64::from(i32::MAX)), record, "partition")?;
        let offset = cells.number(at + 2, ("long", i64::MIN, i64::MAX), record, "offset")?;
        cells.no_more_than(at + 3)?;
        let partition = TopicPartition::new(cells.text(at), i32::try_from(partition).unwrap_or_default());
        Ok(Line { group, partition, offset })
    }
}

/// The cells of a line, each with its start column, counted from 1.
struct Cells {
    cells: Vec<(usize, String)>,
    length: usize,
}

impl Cells {
    fn of(line: &str) -> Result<Cells, JavaException> {
        let line = line.trim_end_matches('\r');
        let length = line.chars().count();
        if length == 0 {
            return Err(JavaException::new(
                "com.fasterxml.jackson.databind.exc.MismatchedInputException",
                "No content to map due to end-of-input\n at [Source: (StringReader); line: UNKNOWN, column: UNKNOWN]",
            ));
        }

        let (mut cells, mut quoted, mut chars) = (vec![(1, String::new())], false, line.chars().zip(1..).peekable());
        while let Some((c, column)) = chars.next() {
            let cell = cells.last_mut().map(|(_, cell)| cell);
            match c {
                '"' if quoted && chars.peek().is_some_and(|(next, _)| *next == '"') => {
                    chars.next();
                    cell.map(|cell| cell.push('"')).unwrap_or_default();
                }
                '"' => quoted = !quoted,
                ',' if !quoted => cells.push((column + 1, String::new())),
                c => cell.map(|cell| cell.push(c)).unwrap_or_default(),
            }
        }

        if quoted {
            let message = format!("Missing closing quote for value{}", location(length + 1));
            return Err(JavaException::new("com.fasterxml.jackson.core.JsonParseException", message));
        }
        Ok(Cells { cells, length })
    }

    fn text(&self, index: usize) -> &str {
        self.cells.get(index).map(|(_, cell)| cell.as_str()).unwrap_or_default()
    }

    fn number(
        &self,
        index: usize,
        (kind, min, max): (&str, i64, i64),
        record: &str,
        field: &str,
    ) -> Result<i64, JavaException> {
        let Some((column, cell)) = self.cells.get(index) else { return Ok(0) };
        let text = cell.trim();
        let chain = format!(" (through reference chain: {RECORDS}{record}[\"{field}\"])");
        let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
        if text.is_empty() {
            return Ok(0);
        }
        if digits.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
            let message = format!(
                "Cannot deserialize value of type `{kind}` from String \"{cell}\": not a valid `{kind}` value{}{chain}",
                location(*column)
            );
            return Err(JavaException::new("com.fasterxml.jackson.databind.exc.InvalidFormatException", message));
        }

        let number = text.parse::<i64>().ok();
        if let Some(number) = number.filter(|number| (min..=max).contains(number)) {
            return Ok(number);
        }
        let range = if number.is_none() { format!(" ({min} - {max})") } else { String::new() };

        // Jackson reports the parser's position: after the comma, or twice the line's length after the last cell.
        let is_last = index + 1 == self.cells.len();
        let position = if is_last { self.length * 2 + 1 } else { column + cell.chars().count() + 1 };
        let message = format!("Numeric value ({text}) out of range of {kind}{range}{}", location(position));
        let cause = JavaException::new("com.fasterxml.jackson.core.JsonParseException", message.as_str());
        let outer =
            JavaException::new("com.fasterxml.jackson.databind.JsonMappingException", format!("{message}{chain}"));
        Err(JavaException { cause: Some(Box::new(cause)), ..outer })
    }

    fn no_more_than(&self, max: usize) -> Result<(), JavaException> {
        let Some((column, cell)) = self.cells.get(max) else { return Ok(()) };
        if cell.is_empty() && self.cells.len() == max + 1 {
            return Ok(());
        }
        let length = cell.encode_utf16().count();
        let message = format!(
            "Too many entries: expected at most {max} (value #{max} ({length} chars) \"{cell}\"){}",
            location(*column)
        );
        Err(JavaException::new("com.fasterxml.jackson.dataformat.csv.CsvReadException", message))
    }
}

fn location(column: usize) -> String {
    format!("\n at [Source: (StringReader); line: 1, column: {column}]")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_to_text(text: &str, only_group: Option<&str>) -> String {
        match read(text, only_group) {
            Ok(planned) => {
                planned.iter().map(|(group, partition, offset)| format!("{group} {partition} {offset};")).collect()
            }
            Err(ToolExit::Exception(exception)) => exception.text().lines().next().unwrap_or_default().to_owned(),
            Err(other) => format!("{other:?}"),
        }
    }

    #[test]
    fn group_column_is_optional() {
        for (text, only_group, plan) in [
            ("orders,0,7\norders,2,1\n", Some("g"), "g orders-0 7;g orders-2 1;"),
            ("g,orders,0,7\nh,orders,0,8", Some("g"), "g orders-0 7;h orders-0 8;"),
            ("orders,0,7\norders,0,8\n", Some("g"), "g orders-0 8;"),
            ("\"a \"\"b\"\"\", 1 ,2\r\n", Some("g"), "g a \"b\"-1 2;"),
            ("orders,1\n", Some("g"), "g orders-1 0;"),
            ("orders,0,1,\n", Some("g"), "g orders-0 1;"),
            ("\n\n", Some("g"), ""),
            ("g,orders,0,7\n", None, "g orders-0 7;"),
        ] {
            assert_eq!(parse_to_text(text, only_group), plan, "{text:?}");
        }
    }

    #[test]
    fn invalid_lines_have_the_errors_of_jackson() {
        let outer = "com.fasterxml.jackson.";
        for (text, expected) in [
            ("orders,0,1\norders,0,1,2", "dataformat.csv.CsvReadException: Too many entries"),
            (
                "g,orders,0,x\n",
                "databind.exc.InvalidFormatException: Cannot deserialize value of type `long` from String \"x\"",
            ),
            (
                "g,orders,99999999999,1",
                "databind.JsonMappingException: Numeric value (99999999999) out of range of int",
            ),
            ("orders,\"0\n", "core.JsonParseException: Missing closing quote for value"),
            ("", "databind.exc.MismatchedInputException: No content to map due to end-of-input"),
        ] {
            let parse_to_text = parse_to_text(text, Some("g"));
            assert!(parse_to_text.starts_with(&format!("{outer}{expected}")), "{text:?}: {parse_to_text}");
        }
        assert_eq!(parse_to_text("orders,0,-5", Some("g")), "Invalid negative offset");
    }
}
