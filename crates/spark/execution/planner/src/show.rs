//! Rows as the text of `show`, of the console sink and of notebooks.

use andiron_values::SparkError;
use andiron_values::datetime::Zone;
use andiron_values::print::Printer;
use arrow::array::RecordBatch;

use crate::resolved::OutputColumn;

/// The first rows as strings, and whether there are more.
pub struct Cells {
    header: Vec<String>,
    rows: Vec<Vec<String>>,
    more: bool,
}

pub fn cells_of(
    batches: &[RecordBatch],
    columns: &[OutputColumn],
    row_limit: usize,
    truncate: usize,
    zone: Zone,
) -> Result<Cells, SparkError> {
    let mut rows = Vec::new();
    let mut more = false;

    for batch in batches {
        let printers = batch
            .columns()
            .iter()
            .zip(columns)
            .zip(batch.schema_ref().fields())
            .map(|((c, column), field)| Printer::of_column(c, zone, &column.spark_type(field)?))
            .collect::<Result<Vec<_>, _>>()?;
        for row in 0..batch.num_rows() {
            if rows.len() == row_limit {
                more = true;
                break;
            }
            let line = printers.iter().map(|printer| {
                let mut text = String::new();
                printer.write_or_null(row, &mut text);
                truncated(escaped(&text), truncate)
            });
            rows.push(line.collect());
        }
    }
    Ok(Cells { header: columns.iter().map(|c| escaped(&c.name)).collect(), rows, more })
}

/// The HTML table for notebooks.
pub fn html_text(cells: &Cells) -> String {
    let html = |text: &str| text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let line = |tag: &str, cells: &[String]| {
        let cells: String = cells.iter().map(|c| format!("<{tag}>{}</{tag}>", html(c))).collect();
        format!("<tr>{cells}</tr>\n")
    };

    let mut out = "<table border='1'>\n".to_owned();
    out.push_str(&line("th", &cells.header));
    for row in &cells.rows {
        out.push_str(&line("td", row));
    }
    out.push_str("</table>\n");
    if cells.more {
        out.push_str(&only_top(cells.rows.len()));
    }
    out
}

fn only_top(rows: usize) -> String {
    format!("only showing top {rows} {}\n", if rows == 1 { "row" } else { "rows" })
}

/// Escapes the control characters that would break a line of the table.
fn escaped(text: &str) -> String {
    if !text.contains(|c: char| c.is_control()) {
        return text.to_owned();
    }
    let mut out = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        match c {
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{c}' => out.push_str("\\f"),
            '\u{8}' => out.push_str("\\b"),
            '\u{b}' => out.push_str("\\v"),
            '\u{7}' => out.push_str("\\a"),
            c => out.push(c),
        }
    }
    out
}

fn truncated(text: String, truncate: usize) -> String {
    if truncate == 0 || text.chars().count() <= truncate {
        return text;
    }
    // With fewer than four characters there is no room for dots.
    if truncate < 4 {
        return text.chars().take(truncate).collect();
    }
    text.chars().take(truncate - 3).chain("...".chars()).collect()
}

/// The number of terminal columns that a text takes. East Asian wide characters take two.
fn width(text: &str) -> usize {
    let is_wide = |c: char| {
        matches!(u32::from(c), 0x1100..=0x115F | 0x2E80..=0xA4CF | 0xAC00..=0xD7A3 | 0xF900..=0xFAFF)
            || matches!(u32::from(c), 0xFE30..=0xFE6F | 0xFF00..=0xFF60 | 0xFFE0..=0xFFE6)
    };
    text.chars().map(|c| if is_wide(c) { 2 } else { c.len_utf16() }).sum()
}

pub fn table_text(cells: &Cells, truncate: usize) -> String {
    const MIN_WIDTH: usize = 3;
    let mut widths: Vec<usize> = cells.header.iter().map(|c| width(c).max(MIN_WIDTH)).collect();
    for row in &cells.rows {
        for (w, cell) in widths.iter_mut().zip(row) {
            *w = (*w).max(width(cell));
        }
    }

    let separator: String = {
        let mut separator = "+".to_owned();
        for w in &widths {
            separator.push_str(&"-".repeat(*w));
            separator.push('+');
        }
        separator.push('\n');
        separator
    };
    // Cells are right-aligned if truncation is on, and left-aligned otherwise.
    let line = |cells: &[String]| {
        let mut line = "|".to_owned();
        for (cell, w) in cells.iter().zip(&widths) {
            let pad = " ".repeat(w.saturating_sub(width(cell)));
            if truncate > 0 {
                line.push_str(&pad);
                line.push_str(cell);
            } else {
                line.push_str(cell);
                line.push_str(&pad);
            }
            line.push('|');
        }
        line.push('\n');
        line
    };

    let mut out = separator.clone();
    if cells.header.is_empty() {
        // Spark prints `++` and `||` for a relation without columns.
        "++\n".clone_into(&mut out);
        out.push_str("||\n++\n");
        for _ in &cells.rows {
            out.push_str("||\n");
        }
        out.push_str("++\n");
    } else {
        out.push_str(&line(&cells.header));
        out.push_str(&separator);
        for row in &cells.rows {
            out.push_str(&line(row));
        }
        out.push_str(&separator);
    }
    if cells.more {
        out.push_str(&only_top(cells.rows.len()));
    }
    out
}

pub fn vertical_text(cells: &Cells) -> String {
    if cells.rows.is_empty() {
        return "(0 rows)\n".to_owned();
    }
    let name_width = cells.header.iter().map(|c| width(c)).max().unwrap_or(0).max(3);
    let value_width = cells.rows.iter().flatten().map(|c| width(c)).max().unwrap_or(0).max(3);

    let mut out = String::new();
    for (i, row) in cells.rows.iter().enumerate() {
        let head = format!("-RECORD {i}");
        out.push_str(&format!("{head:-<w$}\n", w = name_width + value_width + 5));
        for (name, value) in cells.header.iter().zip(row) {
            let name_pad = " ".repeat(name_width - width(name));
            let value_pad = " ".repeat(value_width - width(value));
            out.push_str(&format!(" {name}{name_pad} | {value}{value_pad} \n"));
        }
    }
    if cells.more {
        out.push_str(&only_top(cells.rows.len()));
    }
    out
}
