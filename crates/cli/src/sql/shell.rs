//! The interactive shell and its history.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::process::ExitCode;

use andiron_tools::print::{print_error, print_line};
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{CompletionType, Config, Context, Editor, Helper};

use super::statements;

const HISTORY_VARIABLE: &str = "ANDIRON_SQL_HISTORY";
const HISTORY_ENTRIES_MAX: usize = 1000;
/// A statement with one of these may have a credential, and is not saved.
const SECRET_WORDS: [&str; 7] = ["password", "secret", "token", "jaas", "user.info", ".key=", ".key ="];

type SqlEditor = Editor<SqlHelper, DefaultHistory>;

/// Reads statements until Ctrl-D, `exit` or `quit`.
pub(super) fn run(execute: impl Fn(&str) -> anyhow::Result<ExitCode>) -> anyhow::Result<()> {
    print_line("End a statement with a semicolon. SHOW TABLES IN kafka; lists the topics. Ctrl-D exits.");
    let mut editor = new_editor()?;
    let mut history_file = open_history(&mut editor).unwrap_or_else(|error| {
        print_error(format_args!("andiron: the history is not saved ({HISTORY_VARIABLE}): {error}"));
        None
    });
    loop {
        let text = match editor.readline("sql> ") {
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(()),
            Err(ReadlineError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
                // The rest of the line is still unread, and must not run as a statement of its own.
                anyhow::bail!("the input is not valid UTF-8; set the terminal's encoding to UTF-8")
            }
            text => text?,
        };
        if is_exit(&text) {
            return Ok(());
        }
        if text.trim().is_empty() {
            continue;
        }
        editor.add_history_entry(text.as_str())?;
        if let Some(file) = &mut history_file
            && !may_contain_secret(&text)
        {
            let line = serde_json::to_string(&text)? + "\n";
            let _ = file.write_all(line.as_bytes());
        }
        if let Err(error) = execute(&text) {
            print_error(error);
        }
    }
}

fn new_editor() -> rustyline::Result<SqlEditor> {
    // `List` inserts a single candidate at once; the default cycles through the candidates with each Tab.
    let config = Config::builder().completion_type(CompletionType::List).max_history_size(HISTORY_ENTRIES_MAX)?;
    let mut editor = Editor::with_config(config.build())?;
    editor.set_helper(Some(SqlHelper));
    Ok(editor)
}

fn is_exit(text: &str) -> bool {
    ["exit", "quit", "\\q"].iter().any(|word| text.trim().trim_end_matches(';').eq_ignore_ascii_case(word))
}

fn may_contain_secret(text: &str) -> bool {
    let lowercase = text.to_lowercase();
    SECRET_WORDS.iter().any(|word| lowercase.contains(word))
}

/// Loads the history and opens it for appending. Each line is a JSON string, since a statement can have several lines.
///
/// The editor's own history file would also get the statements with secrets, which must stay in memory.
fn open_history(editor: &mut SqlEditor) -> rustyline::Result<Option<File>> {
    let in_home = || Some(std::env::home_dir()?.join(".andiron_sql_history"));
    let path = std::env::var_os(HISTORY_VARIABLE).map(PathBuf::from).or_else(in_home);
    let Some(path) = path.filter(|path| !path.as_os_str().is_empty()) else { return Ok(None) };
    let file = File::options().read(true).append(true).create(true).mode(0o600).open(path)?;
    for entry in io::read_to_string(&file)?.lines().filter_map(|line| serde_json::from_str::<String>(line).ok()) {
        editor.add_history_entry(entry)?;
    }
    Ok(Some(file))
}

struct SqlHelper;

impl Validator for SqlHelper {
    /// Enter starts a new line until the last statement has its semicolon.
    fn validate(&self, context: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        let text = context.input();
        if statements::split(text).is_complete || is_exit(text) {
            Ok(ValidationResult::Valid(None))
        } else {
            Ok(ValidationResult::Incomplete)
        }
    }
}

impl Completer for SqlHelper {
    type Candidate = &'static str;

    /// Tab inserts itself. The editor would drop the tabs of text that is pasted without bracketed paste.
    fn complete(&self, _: &str, cursor: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<&'static str>)> {
        Ok((cursor, vec!["\t"]))
    }
}

impl Hinter for SqlHelper {
    type Hint = String;
}

impl Highlighter for SqlHelper {}

impl Helper for SqlHelper {}
