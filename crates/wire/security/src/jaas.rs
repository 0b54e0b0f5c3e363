//! `sasl.jaas.config` and JAAS files: login modules and their options, in the syntax that Java's `StreamTokenizer` reads for Kafka.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

use crate::secret::Secret;

/// Names that a message may repeat.
const OPTIONS: [&str; 6] = ["username", "password", "tokenauth", "clientId", "clientSecret", "scope"];

/// The system property that names a JAAS file.
pub const FILE_PROPERTY: &str = "java.security.auth.login.config";
const NO_ENTRY: &str = "Could not find a 'KafkaClient' entry in the JAAS configuration.";

/// The entries of a JAAS file.
#[derive(Debug, Clone, Default)]
pub struct JaasFile(BTreeMap<String, Vec<LoginModule>>);

impl JaasFile {
    /// Reads `Name { module; ... };` any number of times. The errors show no value.
    pub fn parse(text: &str) -> Result<JaasFile, String> {
        let chars = text.chars().peekable();
        let mut tokens = Tokens { chars, marks: &[';', '=', '{', '}'] };
        let mut entries = BTreeMap::new();
        while let Some(first) = tokens.find(|token| !matches!(token, Token::Mark(';'))) {
            let (Some(name), Some(Token::Mark('{'))) = (first.text(), tokens.next()) else {
                return Err("expected the name of an entry and '{' in the JAAS file".to_owned());
            };

            let mut modules = Vec::new();
            loop {
                match tokens.next() {
                    Some(Token::Mark('}')) => break,
                    Some(first) => modules.push(module(first, &mut tokens)?),
                    None => return Err(format!("the entry {name} of the JAAS file lacks its '}}'")),
                }
            }
            if entries.insert(name.clone(), modules).is_some() {
                return Err(format!("Can not specify multiple entries for {name}"));
            }
        }
        Ok(JaasFile(entries))
    }

    /// The modules of an entry, unless it has none.
    pub fn entry(&self, name: &str) -> Option<&[LoginModule]> {
        self.0.get(name).map(Vec::as_slice).filter(|modules| !modules.is_empty())
    }
}

/// The JAAS file that options of a JVM name.
pub fn file_of_java_options(options: &str) -> Option<&str> {
    let prefix = format!("-D{FILE_PROPERTY}=");
    let file = options.split_whitespace().rev().find_map(|option| option.strip_prefix(&prefix))?;
    // A second `=` tells Java to use this file alone.
    Some(file.trim_start_matches('=').trim_start_matches("file:"))
}

/// A login module with its options.
#[derive(Debug, Clone)]
pub struct LoginModule {
    /// The class with its package.
    pub class: String,
    /// Passwords among them.
    pub options: BTreeMap<String, Secret>,
}

impl LoginModule {
    /// The class without its package.
    pub fn simple_name(&self) -> &str {
        self.class.rsplit('.').next().unwrap_or_default()
    }

    /// An option's value.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(Secret::expose)
    }

    /// An option that must be there.
    pub fn required(&self, name: &str) -> Result<&str, String> {
        self.option(name).ok_or_else(|| format!("the option {name} of {} is missing (sasl.jaas.config)", self.class))
    }

    /// The module of `sasl.jaas.config`, or else that of the JAAS file which `KAFKA_OPTS` names.
    pub fn configured(jaas_config: Option<String>) -> Result<LoginModule, String> {
        match jaas_config {
            Some(text) => Self::parse(&text).map_err(|error| format!("{error} (sasl.jaas.config)")),
            None => Self::of_java_options(&std::env::var("KAFKA_OPTS").unwrap_or_default()),
        }
    }

    /// The first module of the entry `KafkaClient` in the file that options of a JVM name.
    fn of_java_options(options: &str) -> Result<LoginModule, String> {
        let Some(file) = file_of_java_options(options) else {
            return Err(format!("{NO_ENTRY} System property '{FILE_PROPERTY}' is not set (sasl.jaas.config)"));
        };
        let located = |reason: String| format!("{reason} ({file}, named in KAFKA_OPTS)");
        let text =
            andiron_text::read(file).map_err(|error| located(format!("the JAAS file cannot be read: {error}")))?;

        let file = JaasFile::parse(&text).map_err(located)?;
        file.entry("KafkaClient").and_then(<[_]>::first).cloned().ok_or_else(|| located(NO_ENTRY.to_owned()))
    }

    /// Reads the text. The errors are Java's and show names, never values.
    pub fn parse(text: &str) -> Result<LoginModule, String> {
        let mut tokens = Tokens { chars: text.chars().peekable(), marks: &[';', '='] };
        let mut modules = Vec::new();
        while let Some(token) = tokens.next() {
            modules.push(module(token, &mut tokens)?);
        }
        match (modules.len(), modules.pop()) {
            (1, Some(module)) => Ok(module),
            (0, _) => Err("Login module not specified in JAAS config".to_owned()),
            (more, _) => Err(format!("JAAS config property contains {more} login modules, should be 1 module")),
        }
    }
}

fn module(first: Token, tokens: &mut Tokens<'_>) -> Result<LoginModule, String> {
    let class = first.text().ok_or("Login module not specified in JAAS config")?;
    let flag = tokens.next().ok_or("Login module control flag not specified in JAAS config")?;
    let flag = flag.text().ok_or("Login module control flag is not available in the JAAS config")?;
    if !["REQUIRED", "REQUISITE", "SUFFICIENT", "OPTIONAL"].contains(&flag.to_ascii_uppercase().as_str()) {
        // Where the flag was forgotten, an option stands here, which may be the password.
        return Err("Invalid login module control flag in JAAS config".to_owned());
    }
    let mut options = BTreeMap::new();
    loop {
        let key = match tokens.next() {
            None => return Err("JAAS config entry not terminated by semi-colon".to_owned()),
            Some(Token::Mark(';')) => return Ok(LoginModule { class, options }),
            Some(token) => token.text().unwrap_or_else(|| "null".to_owned()),
        };
        let value = match tokens.next() {
            Some(Token::Mark('=')) => tokens.next().and_then(Token::text),
            _ => None,
        };
        let value = value.ok_or_else(|| {
            // A quotation mark inside a password makes its rest look like a name.
            let shown = if OPTIONS.contains(&key.as_str()) { format!(" for key '{key}'") } else { String::new() };
            format!("Value not specified{shown} in JAAS config")
        })?;
        options.insert(key, Secret::new(&value));
    }
}

enum Token {
    Text(String),
    /// `=` or `;`, in a file also a brace.
    Mark(char),
}

impl Token {
    fn text(self) -> Option<String> {
        match self {
            Token::Text(text) => Some(text),
            Token::Mark(_) => None,
        }
    }
}

struct Tokens<'a> {
    chars: Peekable<Chars<'a>>,
    marks: &'static [char],
}

impl Tokens<'_> {
    /// From `/*` to `*/`, else to the end of the line: any slash outside of quotes begins a comment.
    fn skip_comment(&mut self) {
        if self.chars.next_if_eq(&'*').is_none() {
            while self.chars.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {}
            return;
        }
        let mut before = ' ';
        for c in self.chars.by_ref() {
            if before == '*' && c == '/' {
                return;
            }
            before = c;
        }
    }

    /// Up to the same quotation mark or the end of the line.
    fn quoted(&mut self, mark: char) -> String {
        let mut text = String::new();
        while let Some(c) = self.chars.next_if(|c| !matches!(c, '\n' | '\r')) {
            match c {
                c if c == mark => return text,
                '\\' => text.extend(self.escaped()),
                c => text.push(c),
            }
        }
        text
    }

    fn escaped(&mut self) -> Option<char> {
        Some(match self.chars.next()? {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            first @ '0'..='7' => {
                let mut value = first.to_digit(8)?;
                let more = if first <= '3' { 2 } else { 1 };
                for _ in 0..more {
                    let Some(digit) = self.chars.next_if(|c| c.is_digit(8)) else { break };
                    value = value * 8 + digit.to_digit(8)?;
                }
                char::from_u32(value)?
            }
            other => other,
        })
    }
}

impl Iterator for Tokens<'_> {
    type Item = Token;

    fn next(&mut self) -> Option<Token> {
        let marks = self.marks;
        let is_word = |c: &char| *c > ' ' && !matches!(c, '/' | '"' | '\'') && !marks.contains(c);
        loop {
            match self.chars.next()? {
                c if c <= ' ' => {}
                '/' => self.skip_comment(),
                mark @ ('"' | '\'') => return Some(Token::Text(self.quoted(mark))),
                mark if marks.contains(&mark) => return Some(Token::Mark(mark)),
                first => {
                    let mut word = String::from(first);
                    while let Some(c) = self.chars.next_if(is_word) {
                        word.push(c);
                    }
                    return Some(Token::Text(word));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(text: &str) -> Vec<(String, String)> {
        let module = LoginModule::parse(text).unwrap();
        module.options.into_iter().map(|(name, value)| (name, value.expose().to_owned())).collect()
    }

    #[test]
    fn texts_as_people_paste_them() {
        let plain = "org.apache.kafka.common.security.plain.PlainLoginModule required \n username=\"$ConnectionString\"  \
                     password=\"Endpoint=sb://x.example/;SharedAccessKey=a/b+c=\";";
        assert_eq!(
            options(plain),
            [("password", "Endpoint=sb://x.example/;SharedAccessKey=a/b+c="), ("username", "$ConnectionString")]
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
        );
        let one_line = options("a.B Required q='a\\\"b\\\\c\\101\\n' n=12-3 /* no */; // end");
        assert_eq!(one_line, [("n", "12-3"), ("q", "a\"b\\cA\n")].map(|(n, v)| (n.to_owned(), v.to_owned())));
    }

    #[test]
    fn a_file_named_in_the_options_of_the_jvm_gives_its_client_entry() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let options = format!("-Xmx1g -D{FILE_PROPERTY}={}", file.path().display());
        let server = "KafkaServer { a.B required username=KafkaClient; };";
        std::fs::write(
            file.path(),
            format!("{server}\n// clients\nKafkaClient{{\n c.D required\n username=\"me\";}};"),
        )
        .unwrap();
        let module = LoginModule::of_java_options(&options).unwrap();
        assert_eq!((module.class.as_str(), module.option("username")), ("c.D", Some("me")));

        let marked = "\u{feff}KafkaClient {\r\n e.F required;\r\n};\r\n";
        for bytes in [marked.as_bytes().to_vec(), marked.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
            std::fs::write(file.path(), bytes).unwrap();
            assert_eq!(LoginModule::of_java_options(&options).unwrap().class, "e.F");
        }

        std::fs::write(file.path(), server).unwrap();
        assert!(LoginModule::of_java_options(&options).unwrap_err().starts_with(NO_ENTRY));
    }

    #[test]
    fn errors_are_javas_and_show_no_password() {
        for (text, error) in [
            ("", "Login module not specified in JAAS config"),
            ("a.B", "Login module control flag not specified in JAAS config"),
            ("a.B password=hunter2;", "Invalid login module control flag in JAAS config"),
            ("a.B required password=\"hunter2\"", "JAAS config entry not terminated by semi-colon"),
            ("a.B required password=;", "Value not specified for key 'password' in JAAS config"),
            ("a.B required password hunter2;", "Value not specified for key 'password' in JAAS config"),
            ("a.B required username=\"u\" password=\"x\"hunter2\";", "Value not specified in JAAS config"),
            ("a.B required; c.D required;", "JAAS config property contains 2 login modules, should be 1 module"),
        ] {
            assert_eq!(LoginModule::parse(text).unwrap_err(), error, "{text}");
        }
        assert!(!format!("{:?}", LoginModule::parse("a.B required p=hunter2;").unwrap()).contains("hunter2"));
    }
}
