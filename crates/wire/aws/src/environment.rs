//! The variables of AWS's libraries, and the regions and endpoints that they name.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::Error;
use crate::profiles::{DEFAULT_PROFILE, ProfileFiles};

pub(crate) const PROFILE: &str = "AWS_PROFILE";
const USE_FIPS: &str = "AWS_USE_FIPS_ENDPOINT";
pub(crate) const CONFIG_FILE: &str = "AWS_CONFIG_FILE";
pub(crate) const CREDENTIALS_FILE: &str = "AWS_SHARED_CREDENTIALS_FILE";
pub(crate) const TOKEN_FILE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
pub(crate) const ROLE_ARN: &str = "AWS_ROLE_ARN";
pub(crate) const CONTAINER_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
pub(crate) const KEY_VARIABLES: [&str; 3] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];

/// The names that the first SDK for Java and the AWS CLI also read.
const OLDER_NAMES: [(&str, &str); 4] = [
    (KEY_VARIABLES[0], "AWS_ACCESS_KEY"),
    (KEY_VARIABLES[1], "AWS_SECRET_KEY"),
    (PROFILE, "AWS_DEFAULT_PROFILE"),
    (CREDENTIALS_FILE, "AWS_CREDENTIAL_PROFILES_FILE"),
];

/// The system properties of the SDKs for Java, after `aws.`. The launcher of `andiron run` needs them before there is a server,
/// and has a copy.
const JAVA_PROPERTIES: [(&str, &str); 15] = [
    ("accessKeyId", KEY_VARIABLES[0]),
    ("configFile", CONFIG_FILE),
    ("endpointUrl", "AWS_ENDPOINT_URL"),
    ("endpointUrlGlue", "AWS_ENDPOINT_URL_GLUE"),
    ("endpointUrlS3", "AWS_ENDPOINT_URL_S3"),
    ("endpointUrlSts", "AWS_ENDPOINT_URL_STS"),
    ("profile", PROFILE),
    ("region", "AWS_REGION"),
    ("roleArn", ROLE_ARN),
    ("roleSessionName", "AWS_ROLE_SESSION_NAME"),
    ("secretAccessKey", KEY_VARIABLES[1]),
    ("secretKey", KEY_VARIABLES[1]),
    ("sessionToken", KEY_VARIABLES[2]),
    ("sharedCredentialsFile", CREDENTIALS_FILE),
    ("webIdentityTokenFile", TOKEN_FILE),
];

const QUOTES: [char; 2] = ['"', '\''];

type Variables<'a> = Box<dyn Fn(&str) -> Option<String> + Send + Sync + 'a>;

fn value_in(variables: &Variables<'_>, name: &str) -> Option<String> {
    variables(name).or_else(|| variables(OLDER_NAMES.iter().find(|(current, _)| *current == name)?.1))
}

/// Environment variables, and the files of profiles that they lead to.
pub struct Environment<'a> {
    inherited: Variables<'a>,
    own: Variables<'a>,
}

impl<'a> Environment<'a> {
    /// The variables of this process, after the properties in its `KAFKA_OPTS`.
    pub fn of_process() -> Self {
        let of_java = variables_of_java(&std::env::var("KAFKA_OPTS").unwrap_or_default());
        Self::new(move |name| of_java.get(name).cloned().or_else(|| std::env::var(name).ok()))
    }

    /// Only these variables.
    pub fn new(variables: impl Fn(&str) -> Option<String> + Send + Sync + 'a) -> Self {
        Self { inherited: Box::new(variables), own: Box::new(|_| None) }
    }

    /// Adds the variables of a job or a session, which prevail.
    #[must_use]
    pub fn with_own(self, variables: impl Fn(&str) -> Option<String> + Send + Sync + 'a) -> Self {
        Self { own: Box::new(variables), ..self }
    }

    /// The trimmed value, unless it is empty.
    pub fn variable(&self, name: &str) -> Option<String> {
        let [key_id, _, token] = KEY_VARIABLES;
        // A token is valid only with its key.
        let is_inherited = name != token || !self.is_own(key_id);
        let value = value_in(&self.own, name).or_else(|| value_in(&self.inherited, name).filter(|_| is_inherited))?;
        Some(value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    /// The value of the first of these variables that is set. An own one comes before all that are inherited.
    pub fn first_of(&self, names: &[&str]) -> Option<String> {
        names.iter().filter(|name| self.is_own(name)).chain(names).find_map(|name| self.variable(name))
    }

    /// A script often only passes on what it has inherited, or the name of the default profile.
    pub(crate) fn is_own(&self, name: &str) -> bool {
        let Some(value) = value_in(&self.own, name).filter(|value| !value.trim().is_empty()) else { return false };
        let default = (name == PROFILE).then(|| DEFAULT_PROFILE.to_owned());
        value_in(&self.inherited, name).or(default) != Some(value)
    }

    /// Whether a variable names the profile, which must then exist.
    pub(crate) fn names_profile(&self) -> bool {
        self.variable(PROFILE).is_some() && (self.is_own(PROFILE) || value_in(&self.inherited, PROFILE).is_some())
    }

    /// The variables with the keys or the profile, if the default order takes those.
    pub fn identity_variables(&self) -> BTreeMap<String, String> {
        let profile = self.variable(TOKEN_FILE).is_none().then_some(PROFILE);
        KEY_VARIABLES
            .into_iter()
            .chain(profile)
            .filter_map(|name| Some((name.to_owned(), self.variable(name)?)))
            .collect()
    }

    pub(crate) fn is_true(&self, name: &str) -> bool {
        self.variable(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn profile_files(&self) -> ProfileFiles {
        let file = |variable: &str, default: &str| self.path(self.variable(variable).as_deref().unwrap_or(default));
        ProfileFiles {
            config: file(CONFIG_FILE, "~/.aws/config"),
            credentials: file(CREDENTIALS_FILE, "~/.aws/credentials"),
        }
    }

    /// None for a path below the home directory, if there is none.
    pub(crate) fn path(&self, text: &str) -> Option<PathBuf> {
        match text.strip_prefix("~/") {
            Some(relative) => Some(PathBuf::from(self.variable("HOME")?).join(relative)),
            None => Some(text.into()),
        }
    }

    pub(crate) fn profile_name(&self) -> String {
        self.variable(PROFILE).unwrap_or_else(|| DEFAULT_PROFILE.to_owned())
    }

    /// The first of these variables that is set, or else a property of the profile.
    pub(crate) fn setting(&self, variables: &[&str], property: &str) -> Result<Option<String>, Error> {
        match self.first_of(variables) {
            Some(value) => Ok(Some(value)),
            None => Ok(self.profile_files().read()?.property(&self.profile_name(), property)),
        }
    }

    /// The region of the variables, or else of the profile. [`crate::Region`] can go on to the machine's.
    pub fn region(&self) -> Result<Option<String>, Error> {
        self.setting(&["AWS_REGION", "AWS_DEFAULT_REGION"], "region")
    }

    /// Whether the endpoints of the variables and of the profile are turned off.
    pub fn ignores_endpoints(&self) -> bool {
        self.is_true("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS")
    }

    /// The endpoint that the variables or the profile give a service such as `sts`. None if its public endpoint is to be used.
    pub fn endpoint(&self, service: &str) -> Result<Option<String>, Error> {
        let named = self.named_endpoint(service)?;
        if named.is_none() {
            reject_fips(self.setting(&[USE_FIPS], "use_fips_endpoint")?, service)?;
        }
        Ok(named)
    }

    /// For a client that reads no profile: fails if the variables forbid the public endpoint of a service.
    pub fn check_public_endpoint(&self, service: &str) -> Result<(), Error> {
        reject_fips(self.variable(USE_FIPS), service)
    }

    fn named_endpoint(&self, service: &str) -> Result<Option<String>, Error> {
        if self.ignores_endpoints() {
            return Ok(None);
        }
        match self.first_of(&[&endpoint_variable(service), "AWS_ENDPOINT_URL"]) {
            Some(endpoint) => Ok(Some(endpoint)),
            None => Ok(self.profile_files().read()?.endpoint(&self.profile_name(), service)),
        }
    }
}

fn endpoint_variable(service: &str) -> String {
    format!("AWS_ENDPOINT_URL_{}", service.to_ascii_uppercase())
}

/// Requests that must go to an endpoint with FIPS must not go to the ordinary one.
fn reject_fips(use_fips: Option<String>, service: &str) -> Result<(), Error> {
    if !use_fips.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Ok(());
    }
    let variable = endpoint_variable(service);
    Err(Error::Unsupported(format!("{USE_FIPS} or use_fips_endpoint (give the FIPS endpoint in {variable})")))
}

/// The variables that the options of a JVM stand for, as `-Daws.accessKeyId` does for `AWS_ACCESS_KEY_ID`. The last option prevails.
pub fn variables_of_java(options: &str) -> BTreeMap<String, String> {
    let [key_id, secret_key, token] = KEY_VARIABLES;
    let mut variables = BTreeMap::new();
    for option in java_options(options).map(|option| option.replace(QUOTES, "")) {
        if let Some((property, value)) = option.strip_prefix("-Daws.").and_then(|rest| rest.split_once('='))
            && let Some((_, name)) = JAVA_PROPERTIES.iter().find(|(known, _)| *known == property)
            && !value.is_empty()
        {
            variables.insert((*name).to_owned(), value.to_owned());
        }
    }
    // No part of another key may show through.
    for part in [secret_key, token] {
        if variables.contains_key(key_id) {
            variables.entry(part.to_owned()).or_default();
        } else {
            variables.remove(part);
        }
    }
    variables
}

/// Splits the options of a JVM at the blanks outside of quotes.
pub fn java_options(options: &str) -> impl Iterator<Item = &str> {
    let mut open_quote = None;
    let ends_word = move |c: char| {
        if open_quote == Some(c) {
            open_quote = None;
        } else if QUOTES.contains(&c) {
            open_quote.get_or_insert(c);
        }
        c.is_whitespace() && open_quote.is_none()
    };
    options.split(ends_word)
}
