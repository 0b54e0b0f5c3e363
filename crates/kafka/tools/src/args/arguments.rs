//! Parses arguments as argparse4j does: unique prefixes of options, repeated values, mutually exclusive groups, and
//! subcommands with their own options. Error messages are argparse4j's, but on one line: argparse4j wraps and justifies
//! them to 75 columns.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::print::{print_error, print_line};

/// How many values an argument takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arity {
    /// No value (`storeTrue`).
    Nothing,
    /// One value. If the argument is repeated, the last value counts.
    One,
    /// One value for each occurrence; all are kept (`append`).
    Each,
    /// One or more values (`nargs("+")`). If the argument is repeated, the last list counts.
    Many,
}

/// The Java type of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Text,
    Int,
    Long,
    Short,
    Double,
}

/// A named argument.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Arg {
    /// The names with dashes. The first is the key in [`Arguments`].
    pub(crate) names: &'static [&'static str],
    pub(crate) takes: Arity,
    pub(crate) kind: Kind,
    pub(crate) required: bool,
    /// The mutually exclusive group.
    pub(crate) group: Option<&'static str>,
    /// The allowed values; empty allows all.
    pub(crate) choices: &'static [&'static str],
    /// The help text.
    pub(crate) about: &'static str,
}

/// An argument with one string value.
pub(crate) const fn arg(names: &'static [&'static str], about: &'static str) -> Arg {
    Arg { names, takes: Arity::One, kind: Kind::Text, required: false, group: None, choices: &[], about }
}

/// An argument without a value.
pub(crate) const fn switch(names: &'static [&'static str], about: &'static str) -> Arg {
    Arg { takes: Arity::Nothing, ..arg(names, about) }
}

impl Arg {
    pub(crate) const fn required(self) -> Arg {
        Arg { required: true, ..self }
    }

    pub(crate) const fn kind(self, kind: Kind) -> Arg {
        Arg { kind, ..self }
    }

    pub(crate) const fn takes(self, takes: Arity) -> Arg {
        Arg { takes, ..self }
    }

    pub(crate) const fn group(self, group: &'static str) -> Arg {
        Arg { group: Some(group), ..self }
    }

    pub(crate) const fn choices(self, choices: &'static [&'static str]) -> Arg {
        Arg { choices, ..self }
    }

    fn title(&self) -> String {
        self.names.join("/")
    }

    fn check(&self, value: &str) -> Result<(), String> {
        let name = match self.kind {
            Kind::Text => None,
            Kind::Int => value.parse::<i32>().is_err().then_some("Integer"),
            Kind::Long => value.parse::<i64>().is_err().then_some("Long"),
            Kind::Short => value.parse::<i16>().is_err().then_some("Short"),
            Kind::Double => value.trim().parse::<f64>().is_err().then_some("Double"),
        };
        if let Some(name) = name {
            let is_integer = value.parse::<i128>().is_ok();
            let reason = match self.kind {
                Kind::Short if is_integer => format!("Value out of range. Value:\"{value}\" Radix:10"),
                _ => format!("For input string: \"{value}\""),
            };
            return Err(format!("argument {}: could not convert '{value}' to {name} ({reason})", self.title()));
        }
        if !self.choices.is_empty() && !self.choices.contains(&value) {
            let choices = self.choices.join(",");
            return Err(format!("argument {}: invalid choice: '{value}' (choose from {{{choices}}})", self.title()));
        }
        Ok(())
    }
}

/// A subcommand.
#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) name: &'static str,
    pub(crate) args: &'static [Arg],
    /// The help text.
    pub(crate) about: &'static str,
}

/// The arguments of one tool.
#[derive(Debug)]
pub(crate) struct Parser {
    pub(crate) tool: &'static str,
    /// The program name in error messages.
    pub(crate) prog: &'static str,
    /// The description in the help.
    pub(crate) about: &'static str,
    /// Arguments before the subcommand.
    pub(crate) args: &'static [Arg],
    /// The groups that require one of their arguments.
    pub(crate) required_groups: &'static [&'static str],
    pub(crate) commands: &'static [Command],
    /// Whether the tool accepts `--json`.
    pub(crate) json: bool,
}

/// Why parsing returned no arguments.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ParseExit {
    /// The help was requested and has been printed.
    Help,
    /// An error message.
    Invalid(String),
    /// The words that match no argument.
    Unrecognized(String),
}

impl fmt::Display for ParseExit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ParseExit::Help => f.write_str("help"),
            ParseExit::Invalid(message) => f.write_str(message),
            ParseExit::Unrecognized(words) => write!(f, "unrecognized arguments: '{words}'"),
        }
    }
}

const HELP: Arg = switch(&["-h", "--help"], "Print this help.");
const JSON: Arg = switch(&["--json"], "Print tables as JSON.");

/// A parsed command line.
#[derive(Debug, Default)]
pub(crate) struct Arguments {
    /// The subcommand.
    pub(crate) command: Option<&'static str>,
    values: BTreeMap<&'static str, Vec<String>>,
}

impl Arguments {
    /// Whether the argument is present. `name` is its first name.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.values.get(name)?.last().map(String::as_str)
    }

    pub(crate) fn all(&self, name: &str) -> &[String] {
        self.values.get(name).map(Vec::as_slice).unwrap_or_default()
    }

    /// The value as a number. Parsing has checked its type.
    pub(crate) fn number<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.text(name)?.trim().parse().ok()
    }

    pub(crate) fn json(&self) -> bool {
        self.has("--json")
    }
}

struct ParseState<'a> {
    words: std::iter::Peekable<std::slice::Iter<'a, String>>,
    is_after_separator: bool,
    found: Arguments,
    /// The error for a missing argument, from the outermost parser. Any other error takes precedence.
    missing: Option<String>,
}

impl Parser {
    pub(crate) fn parse(&self, words: &[String]) -> Result<Arguments, ParseExit> {
        let mut state = ParseState {
            words: words.iter().peekable(),
            is_after_separator: false,
            found: Arguments::default(),
            missing: None,
        };
        let args = self.with_common_args(self.args);
        let rest = state.read(&args, self, None)?;
        if let Some(word) = rest {
            if self.commands.is_empty() {
                return Err(state.unrecognized(&word));
            }
            state.check_required(&args, self.required_groups);
            let Some(command) = self.commands.iter().find(|command| command.name == word) else {
                let names: Vec<String> = self.commands.iter().map(|command| format!("'{}'", command.name)).collect();
                return Err(ParseExit::Invalid(format!("invalid choice: '{word}' (choose from {})", names.join(", "))));
            };
            state.found.command = Some(command.name);
            let args = self.with_common_args(command.args);
            if let Some(word) = state.read(&args, self, Some(command))? {
                return Err(state.unrecognized(&word));
            }
            state.check_required(&args, self.required_groups);
        } else if self.commands.is_empty() {
            state.check_required(&args, self.required_groups);
        } else {
            return Err(ParseExit::Invalid("too few arguments".to_owned()));
        }
        state.missing.map_or(Ok(state.found), |missing| Err(ParseExit::Invalid(missing)))
    }

    fn with_common_args(&self, args: &[Arg]) -> Vec<Arg> {
        let json = self.json.then_some(JSON);
        [HELP].into_iter().chain(args.iter().copied()).chain(json).collect()
    }

    /// `handleError`: prints the usage and the message to standard error.
    pub(crate) fn print_error(&self, message: &str) {
        print_error(self.usage(None));
        print_error(format!("{}: error: {message}", self.prog));
    }

    /// Like [`Parser::parse`], but prints errors and returns the exit code. That is `help_code` after `--help`.
    pub(crate) fn parse_or_exit(&self, words: &[String], help_code: u8) -> Result<Arguments, u8> {
        self.parse(words).map_err(|exit| {
            if exit == ParseExit::Help {
                return help_code;
            }
            self.print_error(&exit.to_string());
            if let ParseExit::Unrecognized(unknown) = &exit
                && unknown.starts_with("--")
                && let Some(option) = self.closest_option(unknown)
            {
                print_error(format!("Did you mean {option}?"));
            }
            1
        })
    }

    fn closest_option(&self, unknown: &str) -> Option<&'static str> {
        let args = self.args.iter().chain(self.commands.iter().flat_map(|command| command.args));
        let names = args.flat_map(|arg| arg.names).copied();
        let (distance, name) = names.map(|name| (crate::args::options::distance(unknown, name), name)).min()?;
        (distance <= (unknown.len() / 3).max(1)).then_some(name)
    }

    fn usage(&self, command: Option<&Command>) -> String {
        match command {
            Some(command) => format!("usage: {} <options> {} <options>", self.prog, command.name),
            None if self.commands.is_empty() => format!("usage: {} <options>", self.prog),
            None => {
                let names: Vec<&str> = self.commands.iter().map(|command| command.name).collect();
                format!("usage: {} <options> {{{}}} ...", self.prog, names.join(","))
            }
        }
    }

    /// Prints the help of the tool or of one of its commands.
    pub(crate) fn help(&self, command: Option<&Command>) {
        print_line(format_args!(
            "{}\n\n{}\n",
            self.usage(command),
            command.map_or(self.about, |command| command.about)
        ));
        for arg in self.with_common_args(command.map_or(self.args, |command| command.args)) {
            let value = match arg.takes {
                Arity::Nothing => "",
                Arity::One | Arity::Each => " <value>",
                Arity::Many => " <value> ...",
            };
            print_line(format_args!("  {}{value}\n      {}", arg.names.join(", "), arg.about));
        }
        if command.is_none() {
            for command in self.commands {
                print_line(format_args!("  {}\n      {}", command.name, command.about));
            }
        }
    }

    /// For completions: the name of each option, whether it takes a value, and its help text.
    pub(crate) fn words(&self) -> Vec<(&'static str, bool, &'static str)> {
        let all = self.args.iter().chain(self.commands.iter().flat_map(|command| command.args));
        let mut words: BTreeMap<&str, (&'static str, bool, &'static str)> = BTreeMap::new();
        for arg in all {
            let name = arg.names.iter().find(|name| name.starts_with("--")).copied().unwrap_or(arg.names[0]);
            words.insert(name, (name.trim_start_matches('-'), arg.takes != Arity::Nothing, arg.about));
        }
        words.into_values().collect()
    }
}

impl ParseState<'_> {
    fn is_flag(&self, word: &str) -> bool {
        // A negative number is a value.
        !self.is_after_separator && word.len() > 1 && word.starts_with('-') && word.parse::<f64>().is_err()
    }

    fn unrecognized(&self, word: &str) -> ParseExit {
        let rest: Vec<String> = std::iter::once(word.to_owned()).chain(self.words.clone().cloned()).collect();
        ParseExit::Unrecognized(rest.join(" "))
    }

    /// Parses arguments up to the first positional word, and returns that word.
    fn read(&mut self, args: &[Arg], parser: &Parser, command: Option<&Command>) -> Result<Option<String>, ParseExit> {
        let mut in_group: BTreeMap<&str, Arg> = BTreeMap::new();
        while let Some(word) = self.words.next() {
            if word == "--" && !self.is_after_separator {
                self.is_after_separator = true;
                continue;
            }
            if !self.is_flag(word) {
                return Ok(Some(word.clone()));
            }

            let (name, attached) = match word.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (word.as_str(), None),
            };
            let Some((arg, attached)) = find(args, name, attached, word)? else {
                return Err(ParseExit::Unrecognized(word.clone()));
            };
            if arg.names == HELP.names {
                parser.help(command);
                return Err(ParseExit::Help);
            }

            if let Some(group) = arg.group {
                let first = in_group.entry(group).or_insert(arg);
                if first.names != arg.names {
                    return Err(ParseExit::Invalid(format!(
                        "argument {}: not allowed with argument {}",
                        arg.title(),
                        first.title()
                    )));
                }
            }
            self.take(&arg, attached)?;
        }
        Ok(None)
    }

    fn take(&mut self, arg: &Arg, attached: Option<String>) -> Result<(), ParseExit> {
        let mut values = Vec::new();
        if arg.takes == Arity::Nothing {
            if let Some(value) = attached {
                return Err(ParseExit::Invalid(format!(
                    "argument {}: ignore implicit argument '{value}'",
                    arg.title()
                )));
            }
        } else {
            let values_max = if arg.takes == Arity::Many { usize::MAX } else { 1 };
            let is_attached = attached.is_some();
            values.extend(attached);
            while !is_attached && values.len() < values_max {
                let next = self.words.peek().map(|word| (*word).clone());
                let Some(next) = next.filter(|next| !self.is_flag(next) && (next != "--" || self.is_after_separator))
                else {
                    break;
                };
                self.words.next();
                values.push(next);
            }
            if values.is_empty() {
                let how_many = if arg.takes == Arity::Many { "1 argument(s)" } else { "one argument" };
                return Err(ParseExit::Invalid(format!("argument {}: expected {how_many}", arg.title())));
            }
            values.iter().try_for_each(|value| arg.check(value)).map_err(ParseExit::Invalid)?;
        }

        let slot = self.found.values.entry(arg.names[0]).or_default();
        if arg.takes != Arity::Each {
            slot.clear();
        }
        slot.extend(values);
        Ok(())
    }

    /// Records a missing required argument: the last one, or else the last required group.
    fn check_required(&mut self, args: &[Arg], groups: &[&str]) {
        if self.missing.is_some() {
            return;
        }
        let absent = |arg: &&Arg| arg.required && !self.found.has(arg.names[0]);
        if let Some(arg) = args.iter().rev().find(absent) {
            self.missing = Some(format!("argument {} is required", arg.title()));
            return;
        }
        for group in groups {
            let in_group: Vec<&Arg> = args.iter().filter(|arg| arg.group == Some(group)).collect();
            // A group belongs either to the tool or to its subcommands.
            if !in_group.is_empty() && !in_group.iter().any(|arg| self.found.has(arg.names[0])) {
                let names: String = in_group.iter().map(|arg| format!("{} ", arg.title())).collect();
                self.missing = Some(format!("one of the arguments {names}is required"));
            }
        }
    }
}

type OptionMatch = Option<(Arg, Option<String>)>;

/// Finds an argument by its exact name, by a unique prefix, or by its short name with an attached value.
fn find(args: &[Arg], name: &str, attached: Option<String>, word: &str) -> Result<OptionMatch, ParseExit> {
    let exact = args.iter().find(|arg| arg.names.contains(&name));
    if let Some(arg) = exact {
        return Ok(Some((*arg, attached)));
    }
    let names: BTreeSet<&str> = args.iter().flat_map(|arg| arg.names).copied().collect();
    let candidates: Vec<&str> = names.iter().copied().filter(|known| known.starts_with(name)).collect();
    match candidates.as_slice() {
        [] => {}
        [only] => return Ok(args.iter().find(|arg| arg.names.contains(only)).map(|arg| (*arg, attached))),
        several => {
            let several = several.join(", ");
            return Err(ParseExit::Invalid(format!("ambiguous option: {name} could match {several}")));
        }
    }
    if name.starts_with("--") {
        return Ok(None);
    }
    let letter = args.iter().find(|arg| {
        arg.takes != Arity::Nothing && arg.names.iter().any(|known| known.len() == 2 && word.starts_with(known))
    });
    Ok(letter.map(|arg| (*arg, Some(word[2..].to_owned()))))
}

#[cfg(test)]
mod tests;
