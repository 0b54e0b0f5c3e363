//! Prints the result of a statement. CSV and JSON are written as their rows arrive.

use std::borrow::Cow;
use std::io::{self, BufWriter, Write};

use andiron_connect_client::{Column, Rows, SparkSession};
use andiron_server::without_formula;
use andiron_tools::print::print_error;
use andiron_tools::print::table::{self, Cell, printable};

/// A table is held in memory to find the widths of its columns.
const TABLE_ROWS: i32 = 1_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Format {
    /// Aligned columns
    #[default]
    Table,
    /// With a header line; null is an empty field, and text that looks like a formula gets an apostrophe
    Csv,
    /// CSV with unchanged text, for programs
    RawCsv,
    /// One object a line
    Json,
}

pub(super) async fn print(
    session: &SparkSession,
    sql: &str,
    format: Format,
    rows_max: Option<i32>,
) -> anyhow::Result<()> {
    let table_rows = rows_max.unwrap_or(TABLE_ROWS);
    // One row more shows whether a table is complete.
    let mut rows = session.sql(sql, if format == Format::Table { Some(table_rows + 1) } else { rows_max }).await?;
    let mut out = BufWriter::new(io::stdout());
    match format {
        _ if rows.columns.is_empty() => {}
        Format::Table => write_table(&mut out, rows, table_rows.unsigned_abs() as usize).await?,
        Format::Csv | Format::RawCsv => {
            write_csv(&mut out, format, rows.columns.iter().map(|column| Some(&*column.name)))?;
            while let Some(chunk) = rows.next_text().await? {
                chunk.iter().try_for_each(|row| write_csv(&mut out, format, row.iter().map(Option::as_deref)))?;
            }
        }
        Format::Json => {
            while let Some(chunk) = rows.next_json().await? {
                chunk.iter().try_for_each(|row| writeln!(out, "{row}"))?;
            }
        }
    }
    Ok(out.flush()?)
}

async fn write_table(out: &mut impl Write, mut rows: Rows, rows_max: usize) -> anyhow::Result<()> {
    let mut values = Vec::new();
    while let Some(chunk) = rows.next_text().await? {
        values.extend(chunk);
    }
    let is_cut = values.len() > rows_max;
    values.truncate(rows_max);
    // EXPLAIN and SHOW CREATE TABLE return one text of several lines.
    if let [row] = &values[..]
        && let [Some(text)] = &row[..]
        && text.contains('\n')
    {
        values = text.lines().map(|line| vec![Some(line.to_owned())]).collect();
    }

    let cell = |(value, column): (Option<String>, &Column)| {
        let text = value.unwrap_or_else(|| "NULL".to_owned());
        if column.is_numeric { Cell::number(text) } else { Cell::text(text) }
    };
    let cells: Vec<Vec<Cell>> =
        values.into_iter().map(|row| row.into_iter().zip(&rows.columns).map(cell).collect()).collect();
    let names: Vec<String> = rows.columns.iter().map(|column| printable(&column.name)).collect();
    for line in table::lines(&names.iter().map(String::as_str).collect::<Vec<_>>(), &cells) {
        writeln!(out, "{line}")?;
    }
    out.flush()?;
    if is_cut {
        print_error(format_args!("only showing top {rows_max} rows; use --max-rows, or --format csv for all"));
    }
    Ok(())
}

/// An empty string is quoted to tell it from null, as Spark and PostgreSQL do.
fn write_csv<'a>(
    out: &mut impl Write,
    format: Format,
    fields: impl Iterator<Item = Option<&'a str>>,
) -> io::Result<()> {
    let quoted = |text: &'a str| {
        let text = if format == Format::RawCsv { Cow::Borrowed(text) } else { without_formula(text) };
        if text.is_empty() || text.contains([',', '"', '\n', '\r']) {
            format!("\"{}\"", text.replace('"', "\"\"")).into()
        } else {
            text
        }
    };
    writeln!(out, "{}", fields.map(|field| field.map(quoted).unwrap_or_default()).collect::<Vec<_>>().join(","))
}
