//! Splits CSV text into cells. Quotes are handled as by univocity's parser under Spark's settings: a quoted value ends
//! at a quote that is followed by a delimiter. After a quote that is neither escaped nor closing, the value is plain
//! text up to the next delimiter.
//!
//! The parser works on bytes. A multi-byte delimiter, quote, escape or comment marker (`§`, `||`) is replaced in the
//! input by a placeholder, a byte that never occurs in UTF-8, and is restored in the values.

use std::borrow::Cow;

use super::options::{CsvFormat, UnescapedQuotes};
use crate::search::{equal, find, find_text, first, repeated};

/// A cell of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cell<'a> {
    /// There is nothing between two delimiters.
    Missing,
    /// An empty quoted value.
    Empty,
    Text(&'a str),
}

/// The location of a cell's text.
#[derive(Debug, Clone, Copy)]
enum FieldSpan {
    Missing,
    Empty,
    Input(usize, usize),
    Scratch(usize, usize),
}

/// What ends a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordEnd {
    /// The end of the text: the caller passes one line at a time.
    Text,
    /// A line separator of one or two bytes.
    Separator(u8, Option<u8>),
}

impl RecordEnd {
    /// Detects the line separator from its first occurrence: `\r\n`, `\r` or `\n`.
    pub fn detect(text: &str) -> Self {
        let bytes = text.as_bytes();
        match bytes.iter().position(|b| matches!(b, b'\n' | b'\r')) {
            Some(at) if bytes[at] == b'\r' && bytes.get(at + 1) == Some(&b'\n') => Self::Separator(b'\r', Some(b'\n')),
            Some(at) if bytes[at] == b'\r' => Self::Separator(b'\r', None),
            _ => Self::Separator(b'\n', None),
        }
    }
}

/// The text ended within a record.
struct EndOfText;

/// A violated parser setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refused {
    /// `maxColumns`.
    TooManyColumns(usize),
    /// `maxCharsPerColumn`.
    TooLong(usize),
    /// `unescapedQuoteHandling=RAISE_ERROR`.
    UnescapedQuote,
}

/// A reusable record parser, which holds the cells of the last record.
pub struct Records<'f> {
    format: &'f CsvFormat,
    cells: Vec<FieldSpan>,
    scratch: Vec<u8>,
    /// The offset in `scratch` of the value that is being built.
    value: usize,
    at: usize,
    start: usize,
    end: RecordEnd,
    /// The current character and, within a quoted value, the previous one.
    current: u8,
    previous: u8,
    unescaped: bool,
    refused: Option<Refused>,
}

const NEWLINE: u8 = b'\n';

impl<'f> Records<'f> {
    pub fn new(format: &'f CsvFormat, end: RecordEnd) -> Self {
        Self {
            format,
            cells: Vec::new(),
            scratch: Vec::new(),
            value: 0,
            at: 0,
            start: 0,
            end,
            current: 0,
            previous: 0,
            unescaped: false,
            refused: None,
        }
    }

    /// The number of cells in the last record.
    pub fn len(&self) -> usize {
        self.cells.len()
    }

    pub fn is_empty(&self) -> bool {
        self.cells.is_empty()
    }

    /// The offset of the last record in its text.
    pub fn start(&self) -> usize {
        self.start
    }

    /// Returns a cell of the last record, which must have been read from `text`, or `None` after the last cell.
    #[inline]
    pub fn cell<'a>(&'a self, text: &'a str, index: usize) -> Option<Cell<'a>> {
        Some(match *self.cells.get(index)? {
            FieldSpan::Missing => Cell::Missing,
            FieldSpan::Empty => Cell::Empty,
            FieldSpan::Input(from, to) => Cell::Text(text.get(from..to).unwrap_or_default()),
            FieldSpan::Scratch(from, to) => {
                Cell::Text(std::str::from_utf8(&self.scratch[from..to]).unwrap_or_default())
            }
        })
    }

    /// Parses one line without its line separator. An empty record has no cells.
    pub fn line(&mut self, text: &str) -> Result<(), Refused> {
        self.at = 0;
        self.cells.clear();
        self.scratch.clear();
        self.value = 0;
        let bytes = text.as_bytes();
        if !self.format.placeholders.is_empty() {
            return self.record(&with_signs(text, self.format));
        }
        if self.format.is_plain && self.plain_line(bytes) {
            return self.check_limits(bytes);
        }
        self.cells.clear();
        self.record(bytes)
    }

    /// The fast path for a line without quotes. Returns false if it finds a quote.
    #[inline]
    fn plain_line(&mut self, bytes: &[u8]) -> bool {
        let CsvFormat { delimiter, quote, .. } = *self.format;
        let (delimiters, quotes) = (repeated(delimiter), repeated(quote));
        let (words, rest) = bytes.as_chunks::<8>();
        let mut from = 0;
        let mut cut = |to: usize, cells: &mut Vec<FieldSpan>| {
            cells.push(if from == to { FieldSpan::Missing } else { FieldSpan::Input(from, to) });
            from = to + 1;
        };

        for (i, word) in words.iter().enumerate() {
            let word = u64::from_le_bytes(*word);
            if equal(word, quotes) != 0 {
                return false;
            }
            let mut found = equal(word, delimiters);
            while found != 0 {
                cut(i * 8 + first(found), &mut self.cells);
                found &= found - 1;
            }
        }

        for (i, byte) in rest.iter().enumerate() {
            if *byte == quote {
                return false;
            }
            if *byte == delimiter {
                cut(words.len() * 8 + i, &mut self.cells);
            }
        }
        cut(bytes.len(), &mut self.cells);
        true
    }

    /// Parses the next record at or after offset `from` of a text that [`with_signs`] has prepared. Returns the offset
    /// of the record's end, or `None` at the end of the text.
    pub fn read_next(&mut self, bytes: &[u8], from: usize) -> Result<Option<usize>, Refused> {
        self.at = from;
        while self.at < bytes.len() {
            self.cells.clear();
            self.scratch.clear();
            self.value = 0;
            self.record(bytes)?;
            if !self.cells.is_empty() {
                return Ok(Some(self.at));
            }
        }
        Ok(None)
    }

    fn check_limits(&self, bytes: &[u8]) -> Result<(), Refused> {
        let format = self.format;
        if self.cells.len() > format.max_columns {
            return Err(Refused::TooManyColumns(format.max_columns));
        }
        if let Some(max) = format.max_chars {
            // Java counts UTF-16 units.
            let exceeds = |text: &[u8]| text.len() > max && String::from_utf8_lossy(text).encode_utf16().count() > max;
            let long = |span: &FieldSpan| match *span {
                FieldSpan::Input(from, to) => bytes.get(from..to).is_some_and(exceeds),
                FieldSpan::Scratch(from, to) => exceeds(&self.scratch[from..to]),
                FieldSpan::Missing | FieldSpan::Empty => false,
            };
            if self.cells.iter().any(long) {
                return Err(Refused::TooLong(max));
            }
        }
        Ok(())
    }

    /// Reads one record, which may have no cells if the line is empty or a comment.
    fn record(&mut self, bytes: &[u8]) -> Result<(), Refused> {
        self.start = self.at;
        self.previous = 0;
        self.unescaped = false;
        if self.read_record(bytes).is_err() {
            self.end_of_text(self.start < bytes.len());
        }
        if let Some(refused) = self.refused.take() {
            return Err(refused);
        }
        self.check_limits(bytes)
    }

    /// Reads the next character. Any line separator is returned as `NEWLINE`.
    #[inline]
    fn read(&mut self, bytes: &[u8]) -> Result<u8, EndOfText> {
        let byte = *bytes.get(self.at).ok_or(EndOfText)?;
        self.at += 1;
        if let RecordEnd::Separator(first, second) = self.end
            && byte == first
        {
            match second {
                None => return Ok(NEWLINE),
                Some(second) if bytes.get(self.at) == Some(&second) => {
                    self.at += 1;
                    return Ok(NEWLINE);
                }
                Some(_) => {}
            }
        }
        Ok(byte)
    }

    fn advance(&mut self, bytes: &[u8]) -> Result<(), EndOfText> {
        self.current = self.read(bytes)?;
        Ok(())
    }

    fn read_record(&mut self, bytes: &[u8]) -> Result<(), EndOfText> {
        let CsvFormat { delimiter, quote, .. } = *self.format;
        self.current = 0;
        self.advance(bytes)?;
        if self.format.comment == Some(self.current) {
            while self.current != NEWLINE {
                self.current = self.read(bytes).unwrap_or(NEWLINE);
            }
            return Ok(());
        }

        // If leading whitespace is ignored, a blank line is an empty record.
        self.skip_whitespace(bytes)?;
        while self.current != NEWLINE {
            self.skip_whitespace(bytes)?;
            if self.current == delimiter || self.current == NEWLINE {
                self.cells.push(FieldSpan::Missing);
            } else if self.current == quote {
                self.quoted_cell(bytes)?;
            } else {
                self.plain_cell(bytes)?;
            }
            if self.current != NEWLINE {
                // After a delimiter there is always a cell, even at the end of the line.
                self.previous = 0;
                self.advance(bytes)?;
                if self.current == NEWLINE {
                    self.cells.push(FieldSpan::Missing);
                }
            }
        }
        Ok(())
    }

    /// Skips whitespace before a value if `ignoreLeadingWhiteSpace` is set.
    fn skip_whitespace(&mut self, bytes: &[u8]) -> Result<(), EndOfText> {
        let CsvFormat { delimiter, quote, trim_leading, .. } = *self.format;
        while trim_leading
            && self.current <= b' '
            && self.current != delimiter
            && self.current != NEWLINE
            && self.current != quote
        {
            self.advance(bytes)?;
        }
        Ok(())
    }

    /// Reads an unquoted cell, whose first character has been consumed.
    fn plain_cell(&mut self, bytes: &[u8]) -> Result<(), EndOfText> {
        let from = self.at - 1;
        let mut to = from;
        while let Some(&byte) = bytes.get(to) {
            if byte == self.format.delimiter || self.ends_record(bytes, to) {
                break;
            }
            to += 1;
        }

        if to == bytes.len()
            && let Some(newline) = find(NEWLINE, &bytes[from..])
        {
            // The last value of a text ends at any newline, whatever the line separator is.
            to = from + newline;
        }

        let mut last = to;
        if self.format.trim_trailing {
            while last > from && bytes[last - 1] <= b' ' {
                last -= 1;
            }
        }

        self.at = to;
        let span = if last == from { FieldSpan::Missing } else { self.span(bytes, from, last) };
        self.cells.push(span);
        self.previous = 0;
        // The end of the text also ends the record.
        self.current = self.read(bytes).unwrap_or(NEWLINE);
        Ok(())
    }

    #[inline]
    fn ends_record(&self, bytes: &[u8], at: usize) -> bool {
        match self.end {
            RecordEnd::Text => false,
            RecordEnd::Separator(first, None) => bytes[at] == first,
            RecordEnd::Separator(first, Some(second)) => bytes[at] == first && bytes.get(at + 1) == Some(&second),
        }
    }

    /// Returns the span of a range of the input. If the format has placeholders, copies the range and restores them.
    fn span(&mut self, bytes: &[u8], from: usize, to: usize) -> FieldSpan {
        if self.format.placeholders.is_empty() {
            return FieldSpan::Input(from, to);
        }
        let start = self.scratch.len();
        self.scratch.extend_from_slice(&bytes[from..to]);
        self.restore_markers(start);
        self.value = self.scratch.len();
        FieldSpan::Scratch(start, self.value)
    }

    fn restore_markers(&mut self, from: usize) {
        if self.scratch[from..].iter().any(|b| *b >= 0xf8) {
            let value = self.scratch.split_off(from);
            for byte in value {
                match self.format.placeholders.iter().find(|(placeholder, _)| *placeholder == byte) {
                    Some((_, marker)) => self.scratch.extend_from_slice(marker.as_bytes()),
                    None => self.scratch.push(byte),
                }
            }
        }
    }

    /// Adds the value that was built in `scratch` as a cell.
    fn push_value(&mut self, trim: bool) {
        let mut end = self.scratch.len();
        if trim {
            while end > self.value && self.scratch[end - 1] <= b' ' {
                end -= 1;
            }
        }
        self.scratch.truncate(end);
        self.restore_markers(self.value);
        let end = self.scratch.len();
        self.cells.push(if end == self.value { FieldSpan::Empty } else { FieldSpan::Scratch(self.value, end) });
        self.value = end;
    }

    /// Reads a quoted cell, whose opening quote has been consumed.
    fn quoted_cell(&mut self, bytes: &[u8]) -> Result<(), EndOfText> {
        if let Some(close) = self.closing_quote(bytes) {
            let span = if close == self.at { FieldSpan::Empty } else { self.span(bytes, self.at, close) };
            self.cells.push(span);
            self.at = close + 1;
            self.previous = 0;
            self.current = self.read(bytes).unwrap_or(NEWLINE);
            return Ok(());
        }

        self.value = self.scratch.len();
        self.previous = 0;
        self.unescaped = false;
        let trim = self.quoted_value(bytes)?;
        if self.format.unescaped_quotes == UnescapedQuotes::SkipValue && self.unescaped {
            self.scratch.truncate(self.value);
            self.cells.push(FieldSpan::Missing);
        } else {
            self.push_value(trim);
        }
        Ok(())
    }

    /// The fast path for a quoted value. Returns the offset of its closing quote if the value has no escape or line
    /// separator, and the first quote is followed by the end of the cell.
    fn closing_quote(&self, bytes: &[u8]) -> Option<usize> {
        let CsvFormat { delimiter, quote, escape, escape_escape, .. } = *self.format;
        let mut at = self.at;
        loop {
            let byte = *bytes.get(at)?;
            if byte == quote {
                let closes = bytes.get(at + 1).is_none_or(|next| *next == delimiter || self.ends_record(bytes, at + 1));
                return closes.then_some(at);
            }
            if byte == escape && bytes.get(at + 1).is_some_and(|next| *next == quote || *next == escape_escape) {
                return None;
            }
            if self.ends_record(bytes, at) {
                return None;
            }
            at += 1;
        }
    }

    /// Reads a quoted value character by character, and returns whether trailing whitespace must be trimmed. Afterwards
    /// `current` is the character that ended the value.
    fn quoted_value(&mut self, bytes: &[u8]) -> Result<bool, EndOfText> {
        let CsvFormat { delimiter, quote, escape, escape_escape, .. } = *self.format;
        self.advance(bytes)?;

        loop {
            let ends = self.current <= b' ' || self.current == delimiter || self.current == NEWLINE;
            if self.previous == quote && ends {
                break;
            }
            if self.current == quote || self.current == escape {
                self.escaped();
                self.previous = self.current;
                self.advance(bytes)?;
                if self.unescaped && (self.current == delimiter || self.current == NEWLINE) {
                    return Ok(false);
                }
                continue;
            }

            if self.previous == quote {
                // The previous quote did not close the value.
                self.scratch.push(quote);
                return self.plain_after_quote(bytes);
            }

            if self.previous != 0 && (self.previous == escape || self.previous == escape_escape) {
                self.scratch.push(self.previous);
            }
            while self.current != quote && self.current != escape && self.current != escape_escape {
                self.scratch.push(self.current);
                self.advance(bytes)?;
            }
            self.previous = self.current;
            self.advance(bytes)?;
        }
        if self.current == delimiter || self.current == NEWLINE {
            return Ok(false);
        }

        // Whitespace between the closing quote and the delimiter is ignored. If other text follows, it is part of the
        // value.
        let mut whitespace = Vec::new();
        while self.current <= b' ' && self.current != delimiter {
            whitespace.push(self.current);
            self.advance(bytes)?;
            if self.current == NEWLINE {
                return Ok(false);
            }
        }
        if self.current == delimiter {
            return Ok(false);
        }

        self.scratch.push(quote);
        self.scratch.extend_from_slice(&whitespace);
        self.plain_after_quote(bytes)
    }

    /// Handles a quote or an escape character within a quoted value.
    fn escaped(&mut self) {
        let CsvFormat { quote, escape, escape_escape, .. } = *self.format;
        if self.current == escape && self.previous == escape_escape && escape_escape != 0 {
            self.scratch.push(escape);
            self.current = 0;
        } else if self.previous == escape {
            if self.current == quote {
                self.scratch.push(quote);
                self.current = 0;
            } else {
                self.scratch.push(self.previous);
            }
        } else if self.previous == quote {
            self.unescaped |= self.current != quote;
            self.scratch.push(quote);
        }
    }

    /// Handles a quote that is neither escaped nor closing. `current` is the character after it.
    fn plain_after_quote(&mut self, bytes: &[u8]) -> Result<bool, EndOfText> {
        let CsvFormat { delimiter, quote, trim_trailing, .. } = *self.format;
        self.unescaped = true;
        match self.format.unescaped_quotes {
            UnescapedQuotes::RaiseError => {
                self.refused = Some(Refused::UnescapedQuote);
                Err(EndOfText)
            }
            UnescapedQuotes::StopAtClosingQuote => {
                self.scratch.push(self.current);
                self.previous = self.current;
                self.quoted_value(bytes)
            }
            handling @ (UnescapedQuotes::StopAtDelimiter
            | UnescapedQuotes::SkipValue
            | UnescapedQuotes::BackToDelimiter) => {
                let value = self.value;
                self.scratch.insert(value, quote);
                if handling == UnescapedQuotes::BackToDelimiter {
                    self.back_to_delimiter();
                }
                while self.current != delimiter && self.current != NEWLINE {
                    self.scratch.push(self.current);
                    // The end of the text completes the value.
                    self.previous = 0;
                    self.current = self.read(bytes).unwrap_or(NEWLINE);
                }
                Ok(trim_trailing)
            }
        }
    }

    /// Splits the value read so far at the delimiters that were treated as quoted text.
    fn back_to_delimiter(&mut self) {
        while let Some(found) = find(self.format.delimiter, &self.scratch[self.value..]) {
            let end = self.value + found;
            self.cells.push(if end == self.value { FieldSpan::Missing } else { FieldSpan::Scratch(self.value, end) });
            self.value = end + 1;
        }
    }

    /// Completes the last cell when the text ends within a record.
    fn end_of_text(&mut self, has_text: bool) {
        let CsvFormat { quote, delimiter, trim_trailing, .. } = *self.format;
        let closed = self.current == quote && self.previous == quote;
        if self.current == quote && !closed && !self.unescaped {
            self.scratch.push(quote);
        }
        if self.scratch.len() > self.value || closed || (self.previous != 0 && self.current != delimiter) {
            self.push_value(self.unescaped && trim_trailing);
        } else if has_text {
            self.cells.push(FieldSpan::Missing);
        }
    }
}

/// Replaces each multi-byte marker of the format by its placeholder.
pub fn with_signs<'a>(text: &'a str, format: &CsvFormat) -> Cow<'a, [u8]> {
    let mut bytes = Cow::Borrowed(text.as_bytes());
    for (placeholder, marker) in &format.placeholders {
        let (marker, mut out, mut from) = (marker.as_bytes(), Vec::new(), 0);
        while let Some(at) = find_text(marker, &bytes[from..]) {
            out.extend_from_slice(&bytes[from..from + at]);
            out.push(*placeholder);
            from += at + marker.len();
        }
        if from > 0 {
            out.extend_from_slice(&bytes[from..]);
            bytes = Cow::Owned(out);
        }
    }
    bytes
}
