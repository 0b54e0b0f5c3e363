//! The interactive shell and its history.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::process::ExitCode;

use andiron_tools::print::{print_error, print_line};
use liner::{BasicCompleter, Context, Editor, Emacs, KeyMap, Prompt};
use termion::event::Key;
use termion::input::TermRead;
use termion::raw::IntoRawMode;

use super::statements;

const HISTORY_VARIABLE: &str = "ANDIRON_SQL_HISTORY";
/// A statement with one of these may have a credential, and is not saved.
const SECRET_WORDS: [&str; 7] = ["password", "secret", "token", "jaas", "user.info", ".key=", ".key ="];

/// Reads statements until Ctrl-D, `exit` or `quit`.
pub(super) fn run(execute: impl Fn(&str) -> anyhow::Result<ExitCode>) -> anyhow::Result<()> {
    print_line("End a statement with a semicolon. SHOW TABLES IN kafka; lists the topics. Ctrl-D exits.");
    let mut context = Context::new();
    let mut history = open_history(&mut context).unwrap_or_else(|error| {
        print_error(format_args!("andiron: the history is not saved ({HISTORY_VARIABLE}): {error}"));
        None
    });
    // One reader for all lines, because it reads ahead in pasted text.
    let mut keys = io::stdin().keys();
    loop {
        let text = match read_statements(&mut context, &mut keys) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(()),
            text => text?,
        };
        if is_exit(&text) {
            return Ok(());
        }
        if text.trim().is_empty() {
            continue;
        }
        context.history.push(text.as_str().into())?;
        if let Some(file) =
            history.as_mut().filter(|_| !SECRET_WORDS.iter().any(|word| text.to_lowercase().contains(word)))
        {
            let _ = file.write_all((serde_json::to_string(&text)? + "\n").as_bytes());
        }
        if let Err(error) = execute(&text) {
            print_error(error);
        }
    }
}

fn is_exit(text: &str) -> bool {
    ["exit", "quit", "\\q"].iter().any(|word| text.trim().trim_end_matches(';').eq_ignore_ascii_case(word))
}

/// Loads the history and opens it for appending. Each line is a JSON string, since a statement can have several lines.
fn open_history(context: &mut Context) -> io::Result<Option<File>> {
    let in_home = || Some(std::env::home_dir()?.join(".andiron_sql_history"));
    let path = std::env::var_os(HISTORY_VARIABLE).map(PathBuf::from).or_else(in_home);
    let Some(path) = path.filter(|path| !path.as_os_str().is_empty()) else { return Ok(None) };
    let file = File::options().read(true).append(true).create(true).mode(0o600).open(path)?;
    for entry in io::read_to_string(&file)?.lines().filter_map(|line| serde_json::from_str::<String>(line).ok()) {
        context.history.push(entry.into())?;
    }
    Ok(Some(file))
}

fn read_statements(context: &mut Context, keys: &mut impl Iterator<Item = io::Result<Key>>) -> io::Result<String> {
    let mut terminal = io::stdout().into_raw_mode()?;
    let mut read_line = |prompt: &str| {
        let mut editor = Editor::new(&mut terminal, Prompt::from(prompt), None, context)?;
        let (mut keymap, mut completer) = (Emacs::new(), BasicCompleter::new(Vec::<String>::new()));
        keymap.init(&mut editor);
        loop {
            match keys.next().ok_or(ErrorKind::UnexpectedEof)?? {
                // The editor would drop the tabs of pasted text.
                Key::Char('\t') => editor.insert_after_cursor('\t')?,
                key if keymap.handle_key(key, &mut editor, &mut completer)? => {
                    return io::Result::Ok(String::from(editor));
                }
                _ => {}
            }
        }
    };
    let mut text = read_line("sql> ")?;
    while !statements::split(&text).is_complete && !is_exit(&text) {
        text = format!("{text}\n{}", read_line("  -> ")?);
    }
    Ok(text)
}
