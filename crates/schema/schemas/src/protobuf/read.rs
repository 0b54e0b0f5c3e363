//! The tokenizer for `.proto` files.

pub(super) struct Reader<'a> {
    text: &'a str,
    offset: usize,
}

pub(super) type ParseResult<T> = Result<T, String>;

impl<'a> Reader<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Reader { text, offset: 0 }
    }

    pub(super) fn error(&self, reason: &str) -> String {
        let before = &self.text[..self.offset.min(self.text.len())];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        format!("Syntax error at {line}:{column}: {reason}")
    }

    /// The next character that is neither space nor comment.
    pub(super) fn peek(&mut self) -> ParseResult<Option<char>> {
        let bytes = self.text.as_bytes();
        loop {
            match bytes.get(self.offset) {
                Some(b' ' | b'\t' | b'\r' | b'\n') => self.offset += 1,
                Some(b'/') => {
                    let rest = &self.text[self.offset..];
                    let length = if rest.starts_with("//") {
                        rest.find('\n').unwrap_or(rest.len())
                    } else if rest.starts_with("/*") {
                        rest.find("*/").map(|end| end + 2).ok_or_else(|| self.error("unterminated comment"))?
                    } else {
                        return Err(self.error("unexpected '/'"));
                    };
                    self.offset += length;
                }
                _ => return Ok(self.text[self.offset..].chars().next()),
            }
        }
    }

    pub(super) fn take(&mut self, wanted: char) -> ParseResult<bool> {
        let is_next = self.peek()? == Some(wanted);
        if is_next {
            self.offset += wanted.len_utf8();
        }
        Ok(is_next)
    }

    pub(super) fn require(&mut self, wanted: char) -> ParseResult<()> {
        if self.take(wanted)? {
            return Ok(());
        }
        let found = self.peek()?.map_or("the end of the file".to_owned(), |found| format!("'{found}'"));
        Err(self.error(&format!("expected '{wanted}' but was {found}")))
    }

    /// Reads letters, digits, `_`, `-` and, with `dots`, also `.`.
    fn word_with(&mut self, dots: bool) -> ParseResult<String> {
        self.peek()?;
        let rest = &self.text[self.offset..];
        let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-' || (dots && c == '.');
        let end = rest.find(|c| !is_part(c)).unwrap_or(rest.len());
        if end == 0 {
            return Err(self.error("expected a word"));
        }
        self.offset += end;
        Ok(rest[..end].to_owned())
    }

    pub(super) fn word(&mut self) -> ParseResult<String> {
        self.word_with(true)
    }

    /// A name of a field or constant.
    pub(super) fn name(&mut self) -> ParseResult<String> {
        let word = self.word()?;
        if word.starts_with(|c: char| c.is_ascii_digit()) {
            return Err(self.error("field and constant names cannot start with a digit"));
        }
        Ok(word)
    }

    /// Reads one part of an option name. The flag tells whether it is in parentheses.
    pub(super) fn option_name(&mut self, dots: bool) -> ParseResult<(String, bool)> {
        if self.take('(')? {
            let name = self.word()?;
            self.require(')')?;
            return Ok((name, true));
        }
        if self.take('[')? {
            let name = self.word()?;
            self.require(']')?;
            return Ok((format!("[{name}]"), false));
        }
        Ok((self.word_with(dots)?, false))
    }

    pub(super) fn int(&mut self) -> ParseResult<i32> {
        let word = self.word()?;
        let hex = word.strip_prefix("0x").or_else(|| word.strip_prefix("0X"));
        let number = hex.map_or_else(|| word.parse().ok(), |digits| i32::from_str_radix(digits, 16).ok());
        number.ok_or_else(|| self.error(&format!("expected an integer but was {word}")))
    }

    /// Reads the rest of a type that starts with `word`: the key and value types of a map.
    pub(super) fn data_type(&mut self, word: String) -> ParseResult<String> {
        if word != "map" || !self.take('<')? {
            return Ok(word);
        }
        let key = self.word()?;
        self.require(',')?;
        let value = self.word()?;
        self.require('>')?;
        Ok(format!("map<{key}, {value}>"))
    }

    /// Reads a string literal and concatenates adjacent ones.
    pub(super) fn string(&mut self) -> ParseResult<String> {
        let mut bytes = Vec::new();
        let mut is_first = true;
        loop {
            let quote = match self.peek()? {
                Some(quote @ ('"' | '\'')) => quote,
                _ if is_first => return Err(self.error("expected quoted string")),
                _ => return Ok(String::from_utf8_lossy(&bytes).into_owned()),
            };
            is_first = false;
            self.offset += 1;
            loop {
                let Some(found) = self.text[self.offset..].chars().next() else {
                    return Err(self.error("unterminated string"));
                };
                self.offset += found.len_utf8();
                match found {
                    found if found == quote => break,
                    '\\' => self.escape(&mut bytes)?,
                    found => bytes.extend_from_slice(found.encode_utf8(&mut [0; 4]).as_bytes()),
                }
            }
        }
    }

    fn escape(&mut self, bytes: &mut Vec<u8>) -> ParseResult<()> {
        let Some(c) = self.text[self.offset..].chars().next() else { return Err(self.error("unterminated string")) };
        let code = match c {
            'a' => 0x07,
            'b' => 0x08,
            'f' => 0x0C,
            'n' => b'\n',
            'r' => b'\r',
            't' => b'\t',
            'v' => 0x0B,
            'x' | 'X' | '0'..='7' => {
                let is_hex = !c.is_ascii_digit();
                let start = self.offset + usize::from(is_hex);
                let (radix, digits_max) = if is_hex { (16, 2) } else { (8, 3) };
                let rest = &self.text[start..];
                let length = rest.chars().take(digits_max).take_while(|c| c.is_digit(radix)).count();
                let code = u32::from_str_radix(&rest[..length], radix).ok().and_then(|code| u8::try_from(code).ok());
                self.offset = start + length;
                bytes.push(code.ok_or_else(|| self.error("expected a digit after \\x or \\X"))?);
                return Ok(());
            }
            other => {
                self.offset += other.len_utf8();
                bytes.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes());
                return Ok(());
            }
        };
        self.offset += 1;
        bytes.push(code);
        Ok(())
    }
}
