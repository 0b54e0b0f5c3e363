//! Replaces known secrets in a text, however they are escaped there.

use std::collections::BTreeSet;
use std::ops::Range;

use andiron_secret::{HIDDEN, Secret};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use uuid::Uuid;
use uuid::fmt::Simple;

use super::escapes::readings;
use super::recognition::{entries, is_random};
use crate::limits::{FRAGMENT_BYTES, HELD_BYTES, PASSPHRASE_BYTES_MAX, SECRET_BYTES_MIN, SECRET_PART_BYTES_MIN};

/// Stands before the random part of a run's token, so that every redactor recognises the tokens of all runs.
const TOKEN_PREFIX: &str = "andironrun0";

const BUCKETS: usize = 1021;

/// Makes the token for the run whose sessions have this user.
pub fn new_token(user: &str) -> Secret {
    Secret::new(&format!("{user}:{TOKEN_PREFIX}{}", Uuid::new_v4().simple()))
}

pub struct Redactor {
    /// The forms of all secrets, by the hash of their first bytes.
    forms: Vec<Vec<Vec<u8>>>,
    /// The parts of random keys, by the same hash. A text has them where a key is sliced, or wrapped over several lines.
    fragments: Vec<BTreeSet<[u8; FRAGMENT_BYTES]>>,
}

fn bucket(text: &[u8]) -> usize {
    match *text {
        [a, b, c, d, ..] => u32::from_le_bytes([a, b, c, d]) as usize % BUCKETS,
        _ => 0,
    }
}

impl Redactor {
    pub fn new(secrets: &[String]) -> Redactor {
        let mut redactor = Redactor { forms: vec![Vec::new(); BUCKETS], fragments: vec![BTreeSet::new(); BUCKETS] };
        redactor.add_form(TOKEN_PREFIX.as_bytes());
        secrets.iter().for_each(|secret| redactor.add(secret));
        redactor
    }

    pub fn add(&mut self, secret: &str) {
        self.add_value(secret);
        entries(secret).into_iter().for_each(|entry| self.add_value(entry));
    }

    fn add_value(&mut self, secret: &str) {
        let secret = secret.trim();
        if secret.len() < SECRET_BYTES_MIN {
            return;
        }
        // A secret may be stored with the escaping of a URL or of JSON, which the script undoes.
        for reading in readings(secret.as_bytes()) {
            self.add_form(&reading.bytes);
            reading.bytes.split(|byte| *byte == b'\n').for_each(|line| self.add_form(line.trim_ascii()));
        }
        // Python's `pprint` divides a long string after a space.
        if secret.len() <= PASSPHRASE_BYTES_MAX {
            for (at, _) in secret.match_indices(' ') {
                self.add_form(format!("{}'", &secret[..=at]).as_bytes());
                self.add_form(format!("'{}", &secret[at + 1..]).as_bytes());
            }
        }
        let is_random = is_random(secret);
        if is_random {
            self.add_fragments(secret.as_bytes());
            // Messages have the names of hosts and options in one case.
            self.add_form(secret.to_lowercase().as_bytes());
            self.add_form(secret.to_uppercase().as_bytes());
        }
        self.add_encodings(secret.as_bytes(), is_random);
    }

    fn add_encodings(&mut self, secret: &[u8], is_random: bool) {
        let digits = Vec::from_iter(secret.iter().map(|byte| format!("{byte:02x}")));
        // `show()` has spaces between the bytes of a BINARY.
        for hex in [digits.concat(), digits.join(" ")] {
            self.add_form(hex.as_bytes());
            self.add_form(hex.to_ascii_uppercase().as_bytes());
        }

        // Base64 depends on the position within a longer text, and its first and last letters also on the neighbours.
        for shift in 0..3 {
            let shifted = [&vec![0; shift], secret].concat();
            let own = (shift * 8).div_ceil(6)..shifted.len() * 8 / 6;
            if own.len() >= SECRET_PART_BYTES_MIN {
                for alphabet in [STANDARD_NO_PAD, URL_SAFE_NO_PAD] {
                    let encoded = alphabet.encode(&shifted);
                    let form = &encoded.as_bytes()[own.clone()];
                    self.add_form(form);
                    if is_random {
                        self.add_fragments(form);
                    }
                }
            }
        }
    }

    fn add_fragments(&mut self, form: &[u8]) {
        for fragment in form.windows(FRAGMENT_BYTES) {
            self.fragments[bucket(fragment)].extend(fragment.first_chunk::<FRAGMENT_BYTES>());
        }
    }

    fn add_form(&mut self, form: &[u8]) {
        let known = &mut self.forms[bucket(form)];
        if form.len() >= SECRET_BYTES_MIN && known.iter().all(|known| known != form) {
            known.push(form.to_vec());
        }
    }

    pub fn hide(&self, text: String) -> String {
        let found = self.find(text.as_bytes());
        if found.is_empty() { text } else { String::from_utf8_lossy(&replace(text.as_bytes(), &found)).into_owned() }
    }

    /// Removes as much from the pending output of a process as can be judged, and returns it without secrets.
    pub fn take_ready(&self, pending: &mut Vec<u8>, has_ended: bool) -> Vec<u8> {
        let mut end = if has_ended { pending.len() } else { memchr::memrchr(b'\n', pending).map_or(0, |at| at + 1) };
        let mut found;
        if pending.len() - end > 2 * HELD_BYTES {
            found = self.find(pending);
            end = pending.len() - HELD_BYTES;
            // The cut divides neither a character nor a secret.
            end += pending[end..].iter().take(3).take_while(|byte| **byte & 0xC0 == 0x80).count();
            found.retain(|range| range.start < end);
            end = found.last().map_or(end, |last| last.end.max(end));
        } else {
            found = self.find(&pending[..end]);
        }
        let ready = replace(&pending[..end], &found);
        pending.drain(..end);
        ready
    }

    /// The length of the longest form or fragment with which a text begins.
    fn secret_length(&self, text: &[u8]) -> Option<usize> {
        let bucket = bucket(text);
        let mut longest = None;
        if let Some(first) = text.first_chunk::<FRAGMENT_BYTES>()
            && self.fragments[bucket].contains(first)
        {
            longest = Some(FRAGMENT_BYTES);
        }
        for form in &self.forms[bucket] {
            longest = longest.max(matching_length(form, text));
        }
        longest
    }

    /// The ranges are in order and do not overlap.
    fn find(&self, text: &[u8]) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        let mut start = 0;
        for end in memchr::memchr_iter(b'\n', text).chain([text.len()]) {
            for reading in readings(&text[start..end]) {
                let mut rest = &reading.bytes[..];
                while let [_, after @ ..] = rest {
                    if let Some(length) = self.secret_length(rest) {
                        let at = reading.bytes.len() - rest.len();
                        found.push(start + reading.origin(at)..start + reading.origin(at + length));
                    }
                    rest = after;
                }
            }
            start = end + 1;
        }
        found.sort_by_key(|range| range.start);
        found.dedup_by(|next, earlier| {
            let overlaps = next.start < earlier.end;
            if overlaps {
                earlier.end = earlier.end.max(next.end);
            }
            overlaps
        });
        found
    }
}

/// How much of the beginning of a text is this form of a secret. `show()` and many messages cut a value short with dots.
fn matching_length(form: &[u8], text: &[u8]) -> Option<usize> {
    let common = form.iter().zip(text).take_while(|(expected, byte)| expected == byte).count();
    if common < form.len() {
        return (common >= SECRET_PART_BYTES_MIN && text[common..].starts_with(b"..")).then_some(common);
    }
    let random_bytes = if form == TOKEN_PREFIX.as_bytes() { Simple::LENGTH } else { 0 };
    Some(common + text[common..].iter().take(random_bytes).take_while(|byte| byte.is_ascii_hexdigit()).count())
}

fn replace(text: &[u8], secrets: &[Range<usize>]) -> Vec<u8> {
    let mut result = Vec::with_capacity(text.len());
    let mut copied = 0;
    for secret in secrets {
        result.extend_from_slice(&text[copied..secret.start]);
        result.extend_from_slice(HIDDEN.as_bytes());
        copied = secret.end;
    }
    result.extend_from_slice(&text[copied..]);
    result
}
