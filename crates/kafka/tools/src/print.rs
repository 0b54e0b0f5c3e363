//! Output: lines that do not panic on a closed pipe, log4j's format, Java's padded columns, and rows for `--json`.

pub mod table;

use std::fmt::Display;
use std::io::Write as _;

use serde_json::{Map, Value};

/// Prints a line to standard output.
pub fn print_line(line: impl Display) {
    let _ = writeln!(std::io::stdout().lock(), "{line}");
}

/// Prints text to standard output without a newline.
pub(crate) fn write(text: impl Display) {
    let mut out = std::io::stdout().lock();
    let _ = write!(out, "{text}").and_then(|()| out.flush());
}

/// Prints a line to standard error.
pub fn print_error(line: impl Display) {
    let _ = writeln!(std::io::stderr().lock(), "{line}");
}

/// Logs an error in the layout of the log4j configuration of Kafka's tools.
pub(crate) fn log_error(logger: &str, text: impl Display) {
    log("ERROR", logger, text);
}

pub(crate) fn log_warn(logger: &str, text: impl Display) {
    log("WARN", logger, text);
}

fn log(level: &str, logger: &str, text: impl Display) {
    let now = crate::clock::log_timestamp();
    print_error(format!("[{now}] {level} {text} ({logger})"));
}

/// Pads a cell on the right to at least `width`, as `%-15s` does.
pub(crate) fn pad(text: impl Display, width: usize) -> String {
    let text = text.to_string();
    let blanks = width.saturating_sub(text.encode_utf16().count());
    format!("{text}{}", " ".repeat(blanks))
}

/// A table for `--json`: an array with one object for each row.
#[derive(Debug, Default)]
pub(crate) struct Rows {
    rows: Vec<Value>,
}

impl Rows {
    pub(crate) fn row<const N: usize>(&mut self, cells: [(&str, Value); N]) {
        let cells: Map<String, Value> = cells.into_iter().map(|(name, cell)| (name.to_owned(), cell)).collect();
        self.rows.push(Value::Object(cells));
    }

    pub(crate) fn print(self) {
        print_json(&Value::Array(self.rows));
    }
}

/// Prints an indented JSON value to standard output.
pub fn print_json(value: &Value) {
    print_line(format_args!("{value:#}"));
}

/// `ToolsUtils.prettyPrintTable`: each column as wide as its widest cell, a tab after every cell.
pub(crate) fn tab_table(headers: &[&str], rows: &[Vec<String>]) {
    let mut widths: Vec<usize> = headers.iter().map(|header| header.len()).collect();
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.encode_utf16().count());
        }
    }
    let line = |cells: Vec<&str>| -> String {
        cells.iter().zip(&widths).map(|(cell, width)| format!("{}\t", pad(cell, *width))).collect()
    };
    print_line(line(headers.to_vec()));
    rows.iter().for_each(|row| print_line(line(row.iter().map(String::as_str).collect())));
}
