//! The output of a process as the lines of a job's log.

use std::collections::VecDeque;

use andiron_jobs::limits::LINE_BYTES_MAX;
use tokio::io::{AsyncRead, AsyncReadExt as _};

use super::Redactor;

/// Hides secrets before it divides a long line, so that none is shown in two halves.
pub struct HiddenLines<'a, R> {
    output: R,
    redactor: &'a Redactor,
    pending: Vec<u8>,
    lines: VecDeque<String>,
}

impl<'a, R: AsyncRead + Unpin> HiddenLines<'a, R> {
    pub fn new(output: R, redactor: &'a Redactor) -> Self {
        Self { output, redactor, pending: Vec::new(), lines: VecDeque::new() }
    }

    pub async fn next(&mut self) -> Option<String> {
        let mut has_ended = false;
        while self.lines.is_empty() && !has_ended {
            self.pending.reserve(LINE_BYTES_MAX);
            has_ended = !matches!(self.output.read_buf(&mut self.pending).await, Ok(1..));
            let ready = self.redactor.take_ready(&mut self.pending, has_ended);
            for line in String::from_utf8_lossy(&ready).lines() {
                let mut rest = line.trim_end();
                while rest.len() > LINE_BYTES_MAX {
                    let (part, after) = rest.split_at(rest.floor_char_boundary(LINE_BYTES_MAX));
                    self.lines.push_back(part.to_owned());
                    rest = after;
                }
                self.lines.push_back(rest.to_owned());
            }
        }
        self.lines.pop_front()
    }
}
