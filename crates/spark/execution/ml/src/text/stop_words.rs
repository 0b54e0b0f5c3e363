//! `StopWordsRemover`.

use andiron_function_def::table::{list, range, text};
use andiron_plan::spec::DataType;
use andiron_values::SparkError;
use arrow::array::{Array as _, ArrayRef};
use serde::{Deserialize, Serialize};

use super::tokens::{each_words, lower_case, words_type};
use crate::attributes;
use crate::dictionary::Dictionary;
use crate::frame::{Frame, output, requirement};
use crate::function::Function;
use crate::params::Params;

pub(crate) const DEFAULT_LOCALE: &str = "en_US";

pub(crate) fn defaults(language: &str) -> Result<Vec<String>, SparkError> {
    let lists = || include_str!("stop_words.tsv").lines().filter_map(|line| line.split_once('\t'));
    let Some((_, words)) = lists().find(|(known, _)| *known == language) else {
        let known = Vec::from_iter(lists().map(|(known, _)| known)).join(", ");
        return Err(requirement(format!("{language} is not in the supported language list: {known}.")));
    };
    Ok(words.split(' ').map(str::to_owned).collect())
}

pub(crate) fn remove(params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
    // Spark takes the whole name for the language, so `tr_TR` has the usual rules.
    let case = match params.text("locale", DEFAULT_LOCALE)?.as_str() {
        _ if params.or("caseSensitive", false)? => Case::Sensitive,
        "tr" | "az" => Case::Turkish,
        "lt" => return Err(SparkError::unsupported("the locale lt of StopWordsRemover")),
        _ => Case::Usual,
    };
    let words: Vec<String> = params.optional("stopWords")?.map_or_else(|| defaults("english"), Ok)?;
    let words = Vec::from_iter(words.iter().map(|word| case.folded(word, &mut String::new()).to_owned()));
    let columns = params.column_pairs()?.into_iter().map(|(input, name)| {
        let function = RemoveWords { words: Dictionary::new(words.clone()), case };
        Ok(output(&name, frame.call(function, vec![frame.words(&input)?.expr]), attributes::sized(None)))
    });
    frame.add(columns.collect::<Result<_, SparkError>>()?)
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Case {
    Sensitive,
    Usual,
    Turkish,
}

impl Case {
    fn folded<'a>(self, word: &'a str, buffer: &'a mut String) -> &'a str {
        match self {
            Self::Sensitive => word,
            Self::Usual => lower_case(word, buffer),
            Self::Turkish => {
                *buffer = word.replace("I\u{307}", "i").replace('İ', "i").replace('I', "ı").to_lowercase();
                buffer
            }
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct RemoveWords {
    words: Dictionary,
    case: Case,
}

impl Function for RemoveWords {
    const NAME: &'static str = "StopWordsRemover";

    fn returns(&self) -> DataType {
        words_type()
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let lists = list(&arguments[0])?;
        let (words, removed, mut buffer) = (text(lists.values())?, self.words.positions(), String::new());
        each_words(arguments, &mut |row, out| {
            for word in range(lists.value_offsets(), row).map(|at| words.is_valid(at).then(|| words.value(at))) {
                if word.is_none_or(|word| !removed.contains_key(self.case.folded(word, &mut buffer))) {
                    out.append_option(word);
                }
            }
            Ok(())
        })
    }
}
