//! CSV text into cells, with the reading of quotes that univocity's parser has under Spark's settings: a quoted value ends at
//! a quote with a separator behind it, and a quote that is neither escaped nor closing makes the value plain text up to the
//! next separator.
//!
//! The work is on bytes. A sign of the format that is longer than a byte (`§`, `||`) is replaced in the text by a byte that
//! UTF-8 never uses, and put back in the values.

use std::borrow::Cow;

use super::options::{CsvFormat, UnescapedQuotes};
use crate::search::{equal, find, find_text, first, repeated};

/// A cell of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cell<'a> {
    /// Nothing stands between two separators.
    Missing,
    /// Quotes with nothing in them.
    Empty,
    /// Text.
    Text(&'a str),
}

/// Where the text of a cell is.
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
    /// The end of the text: each line is given by itself.
    Text,
    /// One character, or two.
    Separator(u8, Option<u8>),
}

impl RecordEnd {
    /// The first line end of a text: `\r\n`, `\r` or `\n`.
    pub fn detect(text: &str) -> Self {
        let bytes = text.as_bytes();
        match bytes.iter().position(|b| matches!(b, b'\n' | b'\r')) {
            Some(at) if bytes[at] == b'\r' && bytes.get(at + 1) == Some(&b'\n') => Self::Separator(b'\r', Some(b'\n')),
            Some(at) if bytes[at] == b'\r' => Self::Separator(b'\r', None),
            _ => Self::Separator(b'\n', None),
        }
    }
}

/// More text was expected.
struct EndOfText;

/// What a value has that the format does not allow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refused {
    /// `maxColumns`.
    TooManyColumns(usize),
    /// `maxCharsPerColumn`.
    TooLong(usize),
    /// `unescapedQuoteHandling=RAISE_ERROR`.
    UnescapedQuote,
}

/// Reads records of one text after another.
pub struct Records<'f> {
    format: &'f CsvFormat,
    cells: Vec<FieldSpan>,
    scratch: Vec<u8>,
    /// Where the value under construction begins in `scratch`.
    value: usize,
    at: usize,
    start: usize,
    end: RecordEnd,
    /// The last character and the one before it, where a quoted value needs them.
    now: u8,
    before: u8,
    unescaped: bool,
    refused: Option<Refused>,
}

const NEWLINE: u8 = b'\n';

impl<'f> Records<'f> {
    /// A reader of records that end as told.
    pub fn new(format: &'f CsvFormat, end: RecordEnd) -> Self {
        Self {
            format,
            cells: Vec::new(),
            scratch: Vec::new(),
            value: 0,
            at: 0,
            start: 0,
            end,
            now: 0,
            before: 0,
            unescaped: false,
            refused: None,
        }
    }

    /// How many cells the last record has.
    pub fn len(&self) -> usize {
        self.cells.len()
    }

    /// Whether the last record had nothing in it.
    pub fn is_empty(&self) -> bool {
        self.cells.is_empty()
    }

    /// Where the last record begins in its text.
    pub fn start(&self) -> usize {
        self.start
    }

    /// A cell of the last record, which was read from this text; none behind the last one.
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

    /// Reads a line that has no line end. An empty record has no cells.
    pub fn line(&mut self, text: &str) -> Result<(), Refused> {
        self.at = 0;
        self.cells.clear();
        self.scratch.clear();
        self.value = 0;
        let bytes = text.as_bytes();
        if !self.format.signs.is_empty() {
            return self.record(&with_signs(text, self.format));
        }
        if self.format.is_plain && self.plain_line(bytes) {
            return self.check();
        }
        self.cells.clear();
        self.record(bytes)
    }

    /// Cuts a line without quotes at its separators; false if there is a quote.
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

    /// Reads the next record of a text (as [`with_signs`] gives it) from a position on; where it ends, or none at the end of
    /// the text.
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

    fn check(&self) -> Result<(), Refused> {
        let format = self.format;
        if self.cells.len() > format.max_columns {
            return Err(Refused::TooManyColumns(format.max_columns));
        }
        if let Some(max) = format.max_chars {
            let long = |p: &FieldSpan| matches!(p, FieldSpan::Input(a, b) | FieldSpan::Scratch(a, b) if b - a > max);
            if self.cells.iter().any(long) {
                return Err(Refused::TooLong(max));
            }
        }
        Ok(())
    }

    /// Reads one record, which may have no cells if the line is empty or a comment.
    fn record(&mut self, bytes: &[u8]) -> Result<(), Refused> {
        self.start = self.at;
        self.before = 0;
        self.unescaped = false;
        if self.read_record(bytes).is_err() {
            self.end_of_text(self.start < bytes.len());
        }
        if let Some(refused) = self.refused.take() {
            return Err(refused);
        }
        self.check()
    }

    /// The next character; a line end is one, whatever it is in the file.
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
        self.now = self.read(bytes)?;
        Ok(())
    }

    fn read_record(&mut self, bytes: &[u8]) -> Result<(), EndOfText> {
        let CsvFormat { delimiter, quote, .. } = *self.format;
        self.now = 0;
        self.advance(bytes)?;
        if self.format.comment == Some(self.now) {
            while self.now != NEWLINE {
                self.now = self.read(bytes).unwrap_or(NEWLINE);
            }
            return Ok(());
        }
        // A line of nothing but blanks is then an empty one.
        self.skip_blanks(bytes)?;
        while self.now != NEWLINE {
            self.skip_blanks(bytes)?;
            if self.now == delimiter || self.now == NEWLINE {
                self.cells.push(FieldSpan::Missing);
            } else if self.now == quote {
                self.quoted_cell(bytes)?;
            } else {
                self.plain_cell(bytes)?;
            }
            if self.now != NEWLINE {
                // A separator: a cell follows, if only an empty one at the end of the line.
                self.before = 0;
                self.advance(bytes)?;
                if self.now == NEWLINE {
                    self.cells.push(FieldSpan::Missing);
                }
            }
        }
        Ok(())
    }

    /// Passes over blanks before a value if they do not count.
    fn skip_blanks(&mut self, bytes: &[u8]) -> Result<(), EndOfText> {
        let CsvFormat { delimiter, quote, trim_leading, .. } = *self.format;
        while trim_leading && self.now <= b' ' && self.now != delimiter && self.now != NEWLINE && self.now != quote {
            self.advance(bytes)?;
        }
        Ok(())
    }

    /// A cell whose first character, already read, is no quote.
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
            // The last value of a text ends at any newline, whatever ends the records before it.
            to = from + newline;
        }
        let mut last = to;
        if self.format.trim_trailing {
            while last > from && bytes[last - 1] <= b' ' {
                last -= 1;
            }
        }
        self.at = to;
        let place = if last == from { FieldSpan::Missing } else { self.place(bytes, from, last) };
        self.cells.push(place);
        self.now = 0;
        self.before = 0;
        match self.read(bytes) {
            Ok(byte) => {
                self.now = byte;
                Ok(())
            }
            Err(EndOfText) => {
                // Nothing is left to be closed.
                self.now = NEWLINE;
                Ok(())
            }
        }
    }

    #[inline]
    fn ends_record(&self, bytes: &[u8], at: usize) -> bool {
        match self.end {
            RecordEnd::Text => false,
            RecordEnd::Separator(first, None) => bytes[at] == first,
            RecordEnd::Separator(first, Some(second)) => bytes[at] == first && bytes.get(at + 1) == Some(&second),
        }
    }

    /// Input as it is, or with the signs of the format put back.
    fn place(&mut self, bytes: &[u8], from: usize, to: usize) -> FieldSpan {
        if self.format.signs.is_empty() {
            return FieldSpan::Input(from, to);
        }
        let start = self.scratch.len();
        self.scratch.extend_from_slice(&bytes[from..to]);
        self.put_signs_back(start);
        self.value = self.scratch.len();
        FieldSpan::Scratch(start, self.value)
    }

    fn put_signs_back(&mut self, from: usize) {
        if self.scratch[from..].iter().any(|b| *b >= 0xf8) {
            let value = self.scratch.split_off(from);
            for byte in value {
                match self.format.signs.iter().find(|(stands_for, _)| *stands_for == byte) {
                    Some((_, sign)) => self.scratch.extend_from_slice(sign.as_bytes()),
                    None => self.scratch.push(byte),
                }
            }
        }
    }

    /// Ends the value that was put together.
    fn push_value(&mut self, trim: bool) {
        let mut end = self.scratch.len();
        if trim {
            while end > self.value && self.scratch[end - 1] <= b' ' {
                end -= 1;
            }
        }
        self.scratch.truncate(end);
        self.put_signs_back(self.value);
        let end = self.scratch.len();
        self.cells.push(if end == self.value { FieldSpan::Empty } else { FieldSpan::Scratch(self.value, end) });
        self.value = end;
    }

    /// A cell whose first character, already read, is a quote.
    fn quoted_cell(&mut self, bytes: &[u8]) -> Result<(), EndOfText> {
        if let Some(close) = self.closing_quote(bytes) {
            let place = if close == self.at { FieldSpan::Empty } else { self.place(bytes, self.at, close) };
            self.cells.push(place);
            self.at = close + 1;
            self.before = 0;
            self.now = self.read(bytes).unwrap_or(NEWLINE);
            return Ok(());
        }
        self.value = self.scratch.len();
        self.before = 0;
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

    /// The quote that ends the value at the present place, if it has neither escapes nor line ends in it and a separator
    /// follows the first quote.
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

    /// A quoted value character by character; says whether blanks at its end are to go. Afterwards `now` is what ended it.
    fn quoted_value(&mut self, bytes: &[u8]) -> Result<bool, EndOfText> {
        let CsvFormat { delimiter, quote, escape, escape_escape, .. } = *self.format;
        self.advance(bytes)?;
        loop {
            let ends = self.now <= b' ' || self.now == delimiter || self.now == NEWLINE;
            if self.before == quote && ends {
                break;
            }
            if self.now == quote || self.now == escape {
                self.escaped();
                self.before = self.now;
                self.advance(bytes)?;
                if self.unescaped && (self.now == delimiter || self.now == NEWLINE) {
                    return Ok(false);
                }
                continue;
            }
            if self.before == quote {
                // The quote before this character closed nothing.
                self.scratch.push(quote);
                return self.plain_after_quote(bytes);
            }
            if self.before != 0 && (self.before == escape || self.before == escape_escape) {
                self.scratch.push(self.before);
            }
            while self.now != quote && self.now != escape && self.now != escape_escape {
                self.scratch.push(self.now);
                self.advance(bytes)?;
            }
            self.before = self.now;
            self.advance(bytes)?;
        }
        if self.now == delimiter || self.now == NEWLINE {
            return Ok(false);
        }
        // Blanks between the closing quote and the separator do not count; anything else makes them part of the value.
        let mut blanks = Vec::new();
        while self.now <= b' ' && self.now != delimiter {
            blanks.push(self.now);
            self.advance(bytes)?;
            if self.now == NEWLINE {
                return Ok(false);
            }
        }
        if self.now == delimiter {
            return Ok(false);
        }
        self.scratch.push(quote);
        self.scratch.extend_from_slice(&blanks);
        self.plain_after_quote(bytes)
    }

    /// A quote or an escape within a quoted value.
    fn escaped(&mut self) {
        let CsvFormat { quote, escape, escape_escape, .. } = *self.format;
        if self.now == escape && self.before == escape_escape && escape_escape != 0 {
            self.scratch.push(escape);
            self.now = 0;
        } else if self.before == escape {
            if self.now == quote {
                self.scratch.push(quote);
                self.now = 0;
            } else {
                self.scratch.push(self.before);
            }
        } else if self.before == quote {
            self.unescaped |= self.now != quote;
            self.scratch.push(quote);
        }
    }

    /// The value has a quote that is neither escaped nor closing; `now` is the character behind it.
    fn plain_after_quote(&mut self, bytes: &[u8]) -> Result<bool, EndOfText> {
        let CsvFormat { delimiter, quote, trim_trailing, .. } = *self.format;
        self.unescaped = true;
        match self.format.unescaped_quotes {
            UnescapedQuotes::RaiseError => {
                self.refused = Some(Refused::UnescapedQuote);
                Err(EndOfText)
            }
            UnescapedQuotes::StopAtClosingQuote => {
                self.scratch.push(self.now);
                self.before = self.now;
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
                while self.now != delimiter && self.now != NEWLINE {
                    self.scratch.push(self.now);
                    // The text may end here: the value is then complete.
                    self.before = 0;
                    self.now = self.read(bytes).unwrap_or(NEWLINE);
                }
                Ok(trim_trailing)
            }
        }
    }

    /// Separators that were taken for text are separators after all.
    fn back_to_delimiter(&mut self) {
        while let Some(found) = find(self.format.delimiter, &self.scratch[self.value..]) {
            let end = self.value + found;
            self.cells.push(if end == self.value { FieldSpan::Missing } else { FieldSpan::Scratch(self.value, end) });
            self.value = end + 1;
        }
    }

    /// The text ended within a record: what was begun is a cell.
    fn end_of_text(&mut self, any: bool) {
        let CsvFormat { quote, delimiter, trim_trailing, .. } = *self.format;
        let closed = self.now == quote && self.before == quote;
        if self.now == quote && !closed && !self.unescaped {
            self.scratch.push(quote);
        }
        if self.scratch.len() > self.value || closed || (self.before != 0 && self.now != delimiter) {
            self.push_value(self.unescaped && trim_trailing);
        } else if any {
            self.cells.push(FieldSpan::Missing);
        }
    }
}

/// The text with every longer sign of the format replaced by its byte.
pub fn with_signs<'a>(text: &'a str, format: &CsvFormat) -> Cow<'a, [u8]> {
    let mut bytes = Cow::Borrowed(text.as_bytes());
    for (stands_for, sign) in &format.signs {
        let (sign, mut out, mut from) = (sign.as_bytes(), Vec::new(), 0);
        while let Some(at) = find_text(sign, &bytes[from..]) {
            out.extend_from_slice(&bytes[from..from + at]);
            out.push(*stands_for);
            from += at + sign.len();
        }
        if from > 0 {
            out.extend_from_slice(&bytes[from..]);
            bytes = Cow::Owned(out);
        }
    }
    bytes
}
