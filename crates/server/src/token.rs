//! The token that clients of Spark Connect present.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use andiron_security::secret::{SPARK_CONNECT_TOKEN_VARIABLE as TOKEN_VARIABLE, Secret};

use crate::StartError;

/// The setting of the token.
pub const SPARK_CONNECT_TOKEN: &str = "spark.connect.authenticate.token";

/// A token that fits into a header.
#[derive(Debug, Clone)]
pub struct Token(pub(crate) Secret);

impl Token {
    /// The value of the setting, or else that of the environment variable.
    ///
    /// # Errors
    /// If no client could send it. An empty token is usually a secret that was not filled in, so it does not turn the check off.
    pub fn configured(setting: Option<&str>) -> Result<Option<Token>, StartError> {
        let (name, token) = match (setting, std::env::var_os(TOKEN_VARIABLE)) {
            (Some(token), _) => (SPARK_CONNECT_TOKEN, token.to_owned()),
            (None, Some(token)) => (TOKEN_VARIABLE, token.to_string_lossy().into_owned()),
            (None, None) => return Ok(None),
        };
        Token::parse(name, &token).map(Some)
    }

    /// `name` stands for the token in the error.
    pub(crate) fn parse(name: &str, token: &str) -> Result<Token, StartError> {
        let token = token.trim();
        if token.is_empty() || !token.chars().all(|c| matches!(c, ' '..='~')) {
            return Err(StartError::Protection(format!("{name} must be one or more printable ASCII characters")));
        }
        Ok(Token(Secret::new(token)))
    }

    /// Appends the token to `sc://host:port`. The parameter `token` would make PySpark expect TLS; unknown ones become headers.
    pub fn add_to_url(&self, url: &str) -> String {
        format!("{url}/;authorization=Bearer%20{}", utf8_percent_encode(self.0.expose(), NON_ALPHANUMERIC))
    }
}
