//! `basic.auth.*` and `bearer.auth.*`: the credentials of Confluent's client.

use andiron_http::Credentials;
use andiron_http::oauth::{TokenError, Tokens};
use andiron_security::jaas::LoginModule;
use andiron_security::secret::Secret;

const BASIC_SOURCE: &str = "basic.auth.credentials.source";
const BEARER_SOURCE: &str = "bearer.auth.credentials.source";
const ISSUER: &str = "bearer.auth.issuer.endpoint.url";

/// Gives the value of a property unless it is blank.
type Property<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The credentials of a client.
#[derive(Debug)]
pub(super) struct Authentication {
    source: Source,
    /// The settings that a 401 points to.
    pub(super) settings: &'static str,
    /// Headers that Confluent Cloud needs next to a token.
    pub(super) headers: Vec<(String, Secret)>,
}

#[derive(Debug)]
enum Source {
    /// The user and password in the address, if it has them.
    Url,
    Fixed(Credentials),
    OAuth(Box<Tokens>),
}

impl Authentication {
    /// Without a `credentials.source`, a token is preferred to `basic.auth.user.info`, and that to the address.
    pub(super) fn read(urls: &str, property: Property<'_>) -> Result<Self, String> {
        let given = |name: &str| property(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty());
        let mut pool = given("bearer.auth.identity.pool.id");

        let (source, settings) = match (given(BASIC_SOURCE), given(BEARER_SOURCE)) {
            (Some(_), Some(_)) => {
                return Err(format!("Only one of '{BASIC_SOURCE}' and '{BEARER_SOURCE}' may be specified"));
            }
            (Some(source), None) => basic(&source, urls.contains('@'), &given)?,
            (None, Some(source)) if source == "SASL_OAUTHBEARER_INHERIT" => {
                let module = LoginModule::configured(given("sasl.jaas.config"))?;
                pool = pool.or_else(|| module.option("extension_identityPoolId").map(str::to_owned));
                (inherited_oauth(&module, &given)?, "the OAuth client of sasl.jaas.config")
            }
            (None, Some(source)) => bearer(&source, &given, property)?,
            (None, None) if given("bearer.auth.token").is_some() => bearer("STATIC_TOKEN", &given, property)?,
            (None, None) if given(ISSUER).is_some() && given("basic.auth.user.info").is_none() => {
                (Source::Url, "bearer.auth.credentials.source, which must be OAUTHBEARER for an issuer to be asked")
            }
            (None, None) => (user_info(&given), "basic.auth.user.info or bearer.auth.token"),
        };

        let headers =
            [("target-sr-cluster", given("bearer.auth.logical.cluster")), ("confluent-identity-pool-id", pool)];
        let headers = headers.into_iter().filter_map(|(name, value)| Some((name.to_owned(), Secret::new(&value?))));
        Ok(Self { source, settings, headers: headers.collect() })
    }

    /// The credentials of the next request; none for those in the address.
    pub(super) async fn credentials(&self) -> Result<Option<Credentials>, String> {
        match &self.source {
            Source::Url => Ok(None),
            Source::Fixed(credentials) => Ok(Some(credentials.clone())),
            Source::OAuth(tokens) => match tokens.token().await {
                Ok(token) => Ok(Some(Credentials::Bearer(token))),
                Err(TokenError::Fatal(reason) | TokenError::Retriable(reason)) => Err(reason),
            },
        }
    }

    /// Drops a token that the registry refused. Returns whether the next request has other credentials.
    pub(super) async fn renew(&self) -> bool {
        let Source::OAuth(tokens) = &self.source else { return false };
        tokens.forget().await;
        true
    }
}

fn user_info(given: Property<'_>) -> Source {
    given("basic.auth.user.info").map_or(Source::Url, |user| Source::Fixed(Credentials::Basic(Secret::new(&user))))
}

fn basic(source: &str, url_has_user: bool, given: Property<'_>) -> Result<(Source, &'static str), String> {
    match source {
        "URL" if url_has_user => Ok((Source::Url, "the user and password in the address")),
        "USER_INFO" if !url_has_user && given("basic.auth.user.info").is_none() => {
            Err(format!("UserInfo must be provided when {BASIC_SOURCE} is set to USER_INFO (basic.auth.user.info)"))
        }
        "URL" | "USER_INFO" => Ok((user_info(given), "basic.auth.user.info")),
        "SASL_INHERIT" => {
            let module = LoginModule::configured(given("sasl.jaas.config"))?;
            let user = format!("{}:{}", module.required("username")?, module.required("password")?);
            Ok((Source::Fixed(Credentials::Basic(Secret::new(&user))), "username and password in sasl.jaas.config"))
        }
        _ => Err(format!("{BASIC_SOURCE}={source} is not supported; it can be URL, USER_INFO or SASL_INHERIT")),
    }
}

fn bearer(source: &str, given: Property<'_>, property: Property<'_>) -> Result<(Source, &'static str), String> {
    let required = |name: &str| given(name).ok_or_else(|| format!("{BEARER_SOURCE}={source} needs {name}"));
    match source {
        "STATIC_TOKEN" => {
            let token = Secret::new(&required("bearer.auth.token")?);
            Ok((Source::Fixed(Credentials::Bearer(token)), "bearer.auth.token"))
        }
        "OAUTHBEARER" => {
            let client = (required("bearer.auth.client.id")?, Secret::new(&required("bearer.auth.client.secret")?));
            let tokens = Tokens::of_client(ISSUER, &required(ISSUER)?, client, given("bearer.auth.scope"), property)?;
            Ok((Source::OAuth(Box::new(tokens)), "bearer.auth.client.id and bearer.auth.scope"))
        }
        _ => Err(format!(
            "{BEARER_SOURCE}={source} is not supported; it can be STATIC_TOKEN, OAUTHBEARER or SASL_OAUTHBEARER_INHERIT"
        )),
    }
}

/// The OAuth client of Kafka's settings; those of the registry take precedence.
fn inherited_oauth(module: &LoginModule, given: Property<'_>) -> Result<Source, String> {
    let first = |own: &str, kafkas: &str, option: &str| {
        given(own).or_else(|| given(kafkas)).or_else(|| module.option(option).map(str::to_owned))
    };
    let missing = |what: &str| format!("{BEARER_SOURCE}=SASL_OAUTHBEARER_INHERIT needs {what}");

    let (setting, url) = [ISSUER, "sasl.oauthbearer.token.endpoint.url"]
        .into_iter()
        .find_map(|name| Some((name, given(name)?)))
        .ok_or_else(|| missing("sasl.oauthbearer.token.endpoint.url"))?;
    let id = first("bearer.auth.client.id", "sasl.oauthbearer.client.credentials.client.id", "clientId")
        .ok_or_else(|| missing("clientId in sasl.jaas.config"))?;
    let secret =
        first("bearer.auth.client.secret", "sasl.oauthbearer.client.credentials.client.secret", "clientSecret")
            .ok_or_else(|| missing("clientSecret in sasl.jaas.config"))?;
    let scope = first("bearer.auth.scope", "sasl.oauthbearer.scope", "scope");

    let ssl = |name: &str| module.option(name).map(str::to_owned);
    Ok(Source::OAuth(Box::new(Tokens::of_client(setting, &url, (id, Secret::new(&secret)), scope, &ssl)?)))
}
