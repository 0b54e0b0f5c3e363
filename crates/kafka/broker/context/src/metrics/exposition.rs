//! Writes Prometheus' text format, version 0.0.4.

use std::fmt::{Display, Write as _};

/// The labels of a series, escaped.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Labels(String);

impl Labels {
    /// One label.
    pub fn of(name: &str, value: impl Display) -> Labels {
        Labels::default().and(name, value)
    }

    /// These labels and one more.
    pub fn and(&self, name: &str, value: impl Display) -> Labels {
        let mut value = value.to_string();
        if value.contains(['\\', '"', '\n']) {
            value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        }
        let separator = if self.0.is_empty() { "" } else { "," };
        Labels([&self.0, separator, name, "=\"", &value, "\""].concat())
    }

    /// The length of their text.
    pub fn bytes(&self) -> usize {
        self.0.len()
    }
}

/// The text of one scrape. Each family is to be begun once.
#[derive(Debug, Default)]
pub struct Exposition(String);

impl Exposition {
    /// An empty text with room for `bytes`.
    pub fn with_capacity(bytes: usize) -> Exposition {
        Exposition(String::with_capacity(bytes))
    }

    /// Begins a family of counters.
    pub fn counter<'a>(&'a mut self, name: &'a str, help: &'a str) -> Family<'a> {
        self.family(name, "counter", help)
    }

    /// Begins a family of gauges. One with a suffix that is reserved for histograms is declared untyped.
    pub fn gauge<'a>(&'a mut self, name: &'a str, help: &'a str) -> Family<'a> {
        let is_reserved = name.ends_with("_count") || name.ends_with("_sum");
        self.family(name, if is_reserved { "untyped" } else { "gauge" }, help)
    }

    pub(super) fn family<'a>(&'a mut self, name: &'a str, kind: &'a str, help: &'a str) -> Family<'a> {
        Family { text: &mut self.0, name, header: Some((kind, help)) }
    }

    /// All that was written.
    pub fn into_text(self) -> String {
        self.0
    }
}

/// The series of one name. A family without series leaves no text.
#[derive(Debug)]
#[must_use]
pub struct Family<'a> {
    text: &'a mut String,
    name: &'a str,
    /// The type and the help, until they are written.
    header: Option<(&'a str, &'a str)>,
}

impl Family<'_> {
    /// Writes the only series.
    pub fn value(mut self, value: impl Display) {
        self.sample("", &Labels::default(), value);
    }

    /// Writes one series for each item.
    pub fn series<L: std::borrow::Borrow<Labels>>(mut self, all: impl IntoIterator<Item = (L, impl Display)>) {
        all.into_iter().for_each(|(labels, value)| self.sample("", labels.borrow(), value));
    }

    pub(super) fn sample(&mut self, suffix: &str, Labels(labels): &Labels, value: impl Display) {
        let name = self.name;
        if let Some((kind, help)) = self.header.take() {
            let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        }

        let (open, close) = if labels.is_empty() { ("", " ") } else { ("{", "} ") };
        self.text.extend([name, suffix, open, labels, close]);
        let _ = writeln!(self.text, "{value}");
    }
}
