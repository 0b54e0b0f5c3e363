//! Aligned tables: each column is as wide as its widest cell, and numbers are right-aligned.

use crate::print::print_line;

#[derive(Debug, Clone)]
pub struct Cell {
    text: String,
    is_number: bool,
}

impl Cell {
    /// Left-aligned text, with control characters escaped.
    pub fn text(text: impl AsRef<str>) -> Cell {
        Cell { text: printable(text.as_ref()), is_number: false }
    }

    /// A right-aligned number.
    pub fn number(text: String) -> Cell {
        Cell { text, is_number: true }
    }
}

/// Escapes control characters, so that the text fits on one line and cannot control a terminal.
pub fn printable(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() { out.extend(c.escape_default()) } else { out.push(c) }
    }
    out
}

pub fn table(headers: &[&str], rows: &[Vec<Cell>]) {
    lines(headers, rows).iter().for_each(print_line);
}

pub fn lines(headers: &[&str], rows: &[Vec<Cell>]) -> Vec<String> {
    let width = |at: usize| {
        let cells = rows.iter().filter_map(|row| row.get(at)).map(|cell| cell.text.chars().count());
        cells.chain([headers[at].len()]).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..headers.len()).map(width).collect();
    let is_number = |at: usize| rows.iter().filter_map(|row| row.get(at)).any(|cell| cell.is_number);
    let line = |cells: Vec<(&str, bool)>| {
        let cells = cells
            .iter()
            .zip(&widths)
            .map(|((text, right), width)| if *right { format!("{text:>width$}") } else { format!("{text:width$}") });
        cells.collect::<Vec<String>>().join("  ").trim_end().to_owned()
    };
    let head = line(headers.iter().enumerate().map(|(at, header)| (*header, is_number(at))).collect());
    let body = rows.iter().map(|row| line(row.iter().map(|cell| (cell.text.as_str(), cell.is_number)).collect()));
    std::iter::once(head).chain(body).collect()
}

/// Formats a size with three significant digits.
pub fn bytes(bytes: i64) -> String {
    const UNITS: [&str; 6] = ["kB", "MB", "GB", "TB", "PB", "EB"];
    if bytes < 1_000 {
        return format!("{bytes} B");
    }
    let mut size = bytes as f64 / 1_000.0;
    let mut unit = 0;
    while size >= 999.5 && unit + 1 < UNITS.len() {
        size /= 1_000.0;
        unit += 1;
    }
    let digits = if size < 9.995 { 2 } else { usize::from(size < 99.95) };
    format!("{size:.digits$} {}", UNITS[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_and_control_characters_shown() {
        let rows = [
            vec![Cell::text("a\x1b[31m"), Cell::number("1".into()), Cell::text("x")],
            vec![Cell::text("é"), Cell::number("1200".into()), Cell::text("")],
        ];
        assert_eq!(
            lines(&["GROUP", "LAG", "TOPICS"], &rows),
            ["GROUP         LAG  TOPICS", "a\\u{1b}[31m     1  x", "é            1200",]
        );
    }

    #[test]
    fn bytes_have_three_digits() {
        let sizes = [0, 999, 1_000, 12_345, 999_499, 999_500, 1_234_567_890, i64::MAX];
        assert_eq!(sizes.map(bytes), ["0 B", "999 B", "1.00 kB", "12.3 kB", "999 kB", "1.00 MB", "1.23 GB", "9.22 EB"]);
    }
}
