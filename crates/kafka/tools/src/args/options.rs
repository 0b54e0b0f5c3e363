//! Parses options as joptsimple does, which most of Kafka's tools use: `--name value` or `--name=value`, with one or
//! two dashes and without abbreviations. Other words are allowed and ignored. Error messages are joptsimple's.

use std::collections::BTreeMap;

use andiron_java::hash::in_hash_order;

use crate::failure::{JavaException, ToolExit};
use crate::print::{print_error, print_line};

/// Whether an option takes a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arity {
    Nothing,
    /// A required value, with its placeholder in the help.
    Value(&'static str),
    /// An optional value, with its placeholder in the help.
    MaybeValue(&'static str),
}

/// One option of a tool.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Flag {
    /// The name, without dashes.
    pub(crate) name: &'static str,
    pub(crate) takes: Arity,
    /// The help text.
    pub(crate) about: &'static str,
    /// Whether joptsimple itself requires the option (`required()`).
    pub(crate) required: bool,
    /// The option is allowed only together with one of these (`availableIf`). Empty means no restriction.
    pub(crate) only_with: &'static [&'static str],
}

/// An option without a value.
pub(crate) const fn flag(name: &'static str, about: &'static str) -> Flag {
    Flag { name, takes: Arity::Nothing, about, required: false, only_with: &[] }
}

/// An option with a required value.
pub(crate) const fn value(name: &'static str, what: &'static str, about: &'static str) -> Flag {
    Flag { name, takes: Arity::Value(what), about, required: false, only_with: &[] }
}

/// An option with an optional value.
pub(crate) const fn maybe_value(name: &'static str, what: &'static str, about: &'static str) -> Flag {
    Flag { name, takes: Arity::MaybeValue(what), about, required: false, only_with: &[] }
}

impl Flag {
    /// joptsimple's `required()`.
    pub(crate) const fn required(self) -> Flag {
        Flag { required: true, ..self }
    }

    /// joptsimple's `availableIf`.
    pub(crate) const fn only_with(self, others: &'static [&'static str]) -> Flag {
        Flag { only_with: others, ..self }
    }
}

/// The options of one tool.
#[derive(Debug)]
pub(crate) struct ToolSpec {
    pub(crate) tool: &'static str,
    /// The description, shown above the help and when the tool is called without arguments.
    pub(crate) about: &'static str,
    /// The tool's own options, without `--help`, `--version` and `--json`.
    pub(crate) flags: &'static [Flag],
    /// Whether the tool accepts `--json`.
    pub(crate) json: bool,
}

const HELP: Flag = flag("help", "Print this help.");
const VERSION: Flag = flag("version", "Print the version.");
const JSON: Flag = flag("json", "Print tables as JSON.");

impl ToolSpec {
    /// All options, the common ones last.
    pub(crate) fn all(&self) -> impl Iterator<Item = Flag> {
        let common = [HELP, VERSION].into_iter().chain(self.json.then_some(JSON));
        self.flags.iter().copied().chain(common)
    }

    fn find(&self, name: &str) -> Option<Flag> {
        self.all().find(|flag| flag.name == name)
    }

    /// The help text, which is Andiron's own.
    pub(crate) fn help(&self) -> String {
        let head = |flag: &Flag| match flag.takes {
            Arity::Nothing => format!("  --{}", flag.name),
            Arity::Value(what) => format!("  --{} <{what}>", flag.name),
            Arity::MaybeValue(what) => format!("  --{} [{what}]", flag.name),
        };
        let width = self.all().map(|flag| head(&flag).len()).max().unwrap_or(0).min(HELP_COLUMN_MAX);
        let mut text = format!("Usage: {} <options>\n", self.tool);
        for flag in self.all() {
            let head = head(&flag);
            let gap =
                if head.len() > width { format!("\n{}", " ".repeat(width)) } else { " ".repeat(width - head.len()) };
            text.push_str(&format!("{head}{gap}  {}\n", flag.about));
        }
        text
    }

    /// Parses a command line. [`ToolSpec::handle_help_and_version`] handles `--help`, `--version` and an empty command
    /// line.
    pub(crate) fn parse(&'static self, args: &[String]) -> Result<ParsedArgs, JavaException> {
        let mut opts = ParsedArgs {
            spec: self,
            seen: BTreeMap::new(),
            order: Vec::new(),
            rest: Vec::new(),
            word_count: args.len(),
        };
        let mut args = args.iter().peekable();
        let mut is_after_separator = false;
        while let Some(word) = args.next() {
            let dashes = if is_after_separator { 0 } else { dashes(word) };
            if word == "--" && !is_after_separator {
                is_after_separator = true;
                continue;
            }
            if dashes == 0 {
                opts.rest.push(word.clone());
                continue;
            }

            let body = &word[dashes..];
            let (name, attached) = match body.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (body, None),
            };
            let Some(flag) = self.find(name) else {
                // After a single dash, joptsimple reads an unknown name as short options and rejects the first.
                let first = if dashes == 1 {
                    body.chars().next().map(String::from).unwrap_or_default()
                } else {
                    name.to_owned()
                };
                return Err(self.unrecognized(&first));
            };
            opts.order.push(flag.name);
            let values = opts.seen.entry(flag.name).or_default();

            match flag.takes {
                Arity::Nothing => {}
                Arity::Value(_) => match attached.or_else(|| args.next().cloned()) {
                    Some(value) => values.push(value),
                    None => {
                        return Err(JavaException::new(
                            "joptsimple.OptionMissingRequiredArgumentException",
                            format!("Option {name} requires an argument"),
                        ));
                    }
                },
                Arity::MaybeValue(_) => {
                    let next = args.peek().filter(|next| self::dashes(next) == 0).map(|next| (*next).clone());
                    if let Some(value) = attached {
                        values.push(value);
                    } else if let Some(value) = next {
                        args.next();
                        values.push(value);
                    }
                }
            }
        }
        opts.check()?;
        Ok(opts)
    }

    /// `CommandLineUtils.maybePrintHelpOrVersion`: exits with the help if there are no arguments or `--help`, and with
    /// the version on `--version`.
    pub(crate) fn handle_help_and_version(&self, opts: &ParsedArgs) -> Result<(), ToolExit> {
        if opts.word_count == 0 || opts.has("help") {
            return Err(ToolExit::Usage(self.about.to_owned()));
        }
        if opts.has("version") {
            print_line(crate::KAFKA_VERSION);
            return Err(ToolExit::Exit(0));
        }
        Ok(())
    }

    /// Turns a tool's outcome into its exit code. `report` prints an exception in the tool's own format.
    pub(crate) fn end(&self, outcome: Result<(), ToolExit>, report: impl FnOnce(&JavaException) -> u8) -> u8 {
        match outcome {
            Ok(()) => 0,
            Err(ToolExit::Exit(code)) => code,
            Err(ToolExit::Usage(message)) => self.usage(&message),
            Err(ToolExit::Exception(exception)) => {
                let code = report(&exception);
                if let Some(option) = exception.closest_option {
                    print_error(format!("Did you mean --{option}?"));
                }
                code
            }
        }
    }

    /// `CommandLineUtils.printUsageAndExit`: prints the message and the help, and returns the exit code.
    pub(crate) fn usage(&self, message: &str) -> u8 {
        print_error(message);
        print_error(self.help());
        1
    }

    /// Like [`ToolSpec::parse`], for the tools that report invalid options with the help.
    pub(crate) fn parse_or_usage(&'static self, args: &[String]) -> Result<ParsedArgs, ToolExit> {
        self.parse(args).map_err(|exception| {
            ToolExit::Exit(self.end(Err(exception.into()), |exception| self.usage(exception.text())))
        })
    }

    fn unrecognized(&self, name: &str) -> JavaException {
        let closest = self.all().map(|flag| (distance(name, flag.name), flag.name)).min();
        let closest = closest.filter(|(distance, _)| *distance <= (name.chars().count() / 3).max(1));
        let message = format!("{name} is not a recognized option");
        JavaException {
            closest_option: closest.map(|(_, option)| option),
            ..JavaException::new("joptsimple.UnrecognizedOptionException", message)
        }
    }
}

/// The help text of a wider option begins on the next line.
const HELP_COLUMN_MAX: usize = 38;

fn dashes(word: &str) -> usize {
    if word.starts_with("--") {
        2
    } else if word.len() > 1 && word.starts_with('-') {
        1
    } else {
        0
    }
}

/// The Levenshtein distance.
pub(crate) fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.chars().enumerate() {
        let mut diagonal = i;
        let mut left = i + 1;
        for (j, y) in b.iter().enumerate() {
            let up = row[j + 1];
            let here = (diagonal + usize::from(x != *y)).min(up + 1).min(left + 1);
            row[j] = left;
            diagonal = up;
            left = here;
        }
        row[b.len()] = left;
    }
    row[b.len()]
}

/// The exception for an option whose value is not a number.
pub(crate) fn unreadable(name: &str, text: &str) -> JavaException {
    let cause = JavaException::number_format(text);
    JavaException {
        cause: Some(Box::new(cause.wrapped_in("joptsimple.internal.ReflectionException"))),
        ..JavaException::new(
            "joptsimple.OptionArgumentConversionException",
            format!("Cannot parse argument '{text}' of option {name}"),
        )
    }
}

/// A parsed command line.
#[derive(Debug)]
pub(crate) struct ParsedArgs {
    spec: &'static ToolSpec,
    seen: BTreeMap<&'static str, Vec<String>>,
    order: Vec<&'static str>,
    rest: Vec<String>,
    word_count: usize,
}

impl ParsedArgs {
    fn check(&self) -> Result<(), JavaException> {
        if self.has("help") || self.has("version") {
            return Ok(());
        }
        let names = |names: Vec<&'static str>| names.join(", ");
        let missing: Vec<&str> = self.spec.all().filter(|f| f.required && !self.has(f.name)).map(|f| f.name).collect();
        if !missing.is_empty() {
            let message = format!("Missing required option(s) [{}]", names(in_hash_order(missing)));
            return Err(JavaException::new("joptsimple.MissingRequiredOptionsException", message));
        }
        let unavailable = |f: &Flag| self.has(f.name) && !f.only_with.is_empty() && !self.any(f.only_with);
        let unavailable: Vec<&str> = self.spec.all().filter(unavailable).map(|f| f.name).collect();
        if !unavailable.is_empty() {
            let message =
                format!("Option(s) [{}] are unavailable given other options on the command line", names(unavailable));
            return Err(JavaException::new("joptsimple.UnavailableOptionException", message));
        }
        Ok(())
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        debug_assert!(self.spec.find(name).is_some() || name == "json", "{} has no --{name}", self.spec.tool);
        self.seen.contains_key(name)
    }

    pub(crate) fn any(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.has(name))
    }

    /// How many of the options are present.
    pub(crate) fn count(&self, names: &[&str]) -> usize {
        names.iter().filter(|name| self.has(name)).count()
    }

    /// All values of an option, in order.
    pub(crate) fn all(&self, name: &str) -> &[String] {
        self.seen.get(name).map(Vec::as_slice).unwrap_or_default()
    }

    /// The value of an option. Fails if there are several.
    pub(crate) fn one(&self, name: &str) -> Result<Option<&str>, JavaException> {
        match self.all(name) {
            [] => Ok(None),
            [value] => Ok(Some(value)),
            _ => Err(JavaException::new(
                "joptsimple.MultipleArgumentsForOptionException",
                format!("Found multiple arguments for option {name}, but you asked for only one"),
            )),
        }
    }

    fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, JavaException> {
        self.one(name)?.map(|text| text.parse().map_err(|_| unreadable(name, text))).transpose()
    }

    /// The value as Java's `Integer`.
    pub(crate) fn int(&self, name: &str) -> Result<Option<i32>, JavaException> {
        self.number(name)
    }

    /// The value as Java's `Long`.
    pub(crate) fn long(&self, name: &str) -> Result<Option<i64>, JavaException> {
        self.number(name)
    }

    /// Every occurrence of the options, in the order of the command line.
    pub(crate) fn in_order(&self, names: &[&str]) -> Vec<&'static str> {
        self.order.iter().copied().filter(|name| names.contains(name)).collect()
    }

    /// The positional arguments.
    pub(crate) fn rest(&self) -> &[String] {
        &self.rest
    }

    pub(crate) fn json(&self) -> bool {
        self.has("json")
    }

    /// `CommandLineUtils.checkRequiredArgs`.
    pub(crate) fn require(&self, names: &[&str]) -> Result<(), ToolExit> {
        match names.iter().find(|name| !self.has(name)) {
            Some(missing) => Err(ToolExit::Usage(format!("Missing required argument \"[{missing}]\""))),
            None => Ok(()),
        }
    }

    /// `CommandLineUtils.checkInvalidArgs`: fails if `used` is present together with one of `others`.
    pub(crate) fn forbid(&self, used: &str, others: &[&str]) -> Result<(), ToolExit> {
        match others.iter().find(|other| **other != used && self.has(other)) {
            Some(other) if self.has(used) => {
                Err(ToolExit::Usage(format!("Option \"[{used}]\" can't be used with option \"[{other}]\"")))
            }
            _ => Ok(()),
        }
    }

    /// `CommandLineUtils.checkOneOfArgs`.
    pub(crate) fn exactly_one(&self, names: &[&str]) -> Result<(), ToolExit> {
        if self.count(names) == 1 {
            return Ok(());
        }
        let names: Vec<String> = names.iter().map(|name| format!("[{name}]")).collect();
        Err(ToolExit::Usage(format!("Exactly one of the following arguments is required: {}", names.join(", "))))
    }
}

#[cfg(test)]
mod tests;
