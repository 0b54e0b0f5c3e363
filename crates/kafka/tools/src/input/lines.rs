//! Reads lines as Java's `BufferedReader` does: a line ends at `\n`, `\r` or `\r\n`, and invalid UTF-8 is replaced.

use std::io::{BufRead, Read};

use tokio::sync::mpsc;

/// The maximum number of lines that wait for the receiver.
const LINES_AHEAD_MAX: usize = 1_024;

/// Reads a line without its terminator; `None` at the end of the input.
pub(crate) fn next_line(input: &mut impl BufRead) -> std::io::Result<Option<String>> {
    let mut line = Vec::new();
    loop {
        let available = input.fill_buf()?;
        if available.is_empty() {
            let text = || String::from_utf8_lossy(&line).into_owned();
            return Ok((!line.is_empty()).then(text));
        }
        let end = available.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
        let Some(end) = end else {
            line.extend_from_slice(available);
            let taken = available.len();
            input.consume(taken);
            continue;
        };
        let carriage_return = available[end] == b'\r';
        line.extend_from_slice(&available[..end]);
        input.consume(end + 1);
        if carriage_return && input.fill_buf()?.first() == Some(&b'\n') {
            input.consume(1);
        }
        return Ok(Some(String::from_utf8_lossy(&line).into_owned()));
    }
}

/// Reads lines on a separate thread, so that waiting for a terminal does not block the runtime.
pub(crate) fn read_ahead(input: impl Read + Send + 'static, prompt: fn()) -> mpsc::Receiver<std::io::Result<String>> {
    let (sender, lines) = mpsc::channel(LINES_AHEAD_MAX);
    std::thread::spawn(move || {
        let mut input = std::io::BufReader::new(input);
        loop {
            prompt();
            let line = match next_line(&mut input) {
                Ok(None) => return,
                Ok(Some(line)) => Ok(line),
                Err(error) => Err(error),
            };
            let is_last = line.is_err();
            if sender.blocking_send(line).is_err() || is_last {
                return;
            }
        }
    });
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_end_as_in_java() {
        let mut input: &[u8] = b"a\nb\r\nc\rd\n\n\xff\nlast";
        let mut lines = Vec::new();
        while let Ok(Some(line)) = next_line(&mut input) {
            lines.push(line);
        }
        assert_eq!(lines, ["a", "b", "c", "d", "", "\u{fffd}", "last"]);
    }
}
