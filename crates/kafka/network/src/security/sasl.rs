//! The SASL mechanisms of a listener and the node's own login, from `sasl.*` and JAAS.

use std::sync::Arc;

use andiron_client::NodeLogin;
use andiron_protocol::scram;
use andiron_security::jaas::{FILE_PROPERTY, JaasFile, LoginModule};
use andiron_security::jwt::{Trust, Validator};
use andiron_security::sasl::{Mechanism, Method};

use super::Scope;
use super::jwks::{self, KeySource};

const MECHANISMS: [&str; 4] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"];
const ENABLED: &str = "sasl.enabled.mechanisms";
const HANDLER: &str = "sasl.server.callback.handler.class";
const PACKAGE: &str = "org.apache.kafka.common.security.";
const PLAIN_MODULE: &str = "PlainLoginModule";
const OAUTH_MODULE: &str = "OAuthBearerLoginModule";

/// What a listener offers its clients.
pub struct SaslListener {
    pub(crate) mechanisms: Vec<Mechanism>,
    pub(crate) keys: Option<Arc<KeySource>>,
    /// `sasl.server.max.receive.size`
    pub(crate) frame_bytes_max: usize,
}

impl SaslListener {
    pub(super) fn new(scope: Scope<'_>, jaas: Option<&JaasFile>) -> Result<SaslListener, String> {
        let names = scope.list(ENABLED);
        if names.is_empty() {
            return Err(format!("{ENABLED} is empty"));
        }
        names.iter().try_for_each(|name| check_mechanism(name, ENABLED))?;

        let frame_bytes_max = usize::try_from(scope.number("sasl.server.max.receive.size")).unwrap_or(0);
        let mut listener = SaslListener { mechanisms: Vec::new(), keys: None, frame_bytes_max };
        for name in &names {
            let scope = Scope { mechanism: Some(name), ..scope };
            let method = listener.method(scope, name, &modules(scope, jaas)?)?;
            let session_ms_max = Some(scope.number("connections.max.reauth.ms")).filter(|ms| *ms > 0);
            listener.mechanisms.push(Mechanism { method, session_ms_max });
        }
        Ok(listener)
    }

    /// The mechanisms that take a user and a password.
    pub fn password_methods(&self) -> impl Iterator<Item = &Method> {
        self.mechanisms
            .iter()
            .map(|mechanism| &mechanism.method)
            .filter(|method| !matches!(method, Method::OauthBearer(_)))
    }

    fn method(&mut self, scope: Scope<'_>, name: &str, modules: &[LoginModule]) -> Result<Method, String> {
        let (signed, unsecured) =
            ("OAuthBearerValidatorCallbackHandler", "OAuthBearerUnsecuredValidatorCallbackHandler");
        let handler =
            class(scope, HANDLER, &["PlainServerCallbackHandler", "ScramServerCallbackHandler", signed, unsecured])?;
        if let Some(mechanism) = scram::Mechanism::of_name(name) {
            return Ok(Method::Scram(mechanism));
        }
        if name == "PLAIN" {
            // The first module that has a user counts.
            let options = modules
                .iter()
                .rev()
                .filter(|module| module.simple_name() == PLAIN_MODULE)
                .flat_map(|module| &module.options);
            let users =
                options.filter_map(|(name, password)| Some((name.strip_prefix("user_")?.to_owned(), password.clone())));
            return Ok(Method::Plain(users.collect()));
        }

        let module = modules.iter().find(|module| module.simple_name() == OAUTH_MODULE);
        let module = module.ok_or_else(|| format!("OAUTHBEARER needs the {OAUTH_MODULE} (sasl.jaas.config)"))?;
        let validator =
            class(scope, "sasl.oauthbearer.jwt.validator.class", &["DefaultJwtValidator", "BrokerJwtValidator"])?;
        let asks_for_signatures =
            handler == signed || validator == "BrokerJwtValidator" || !scope.get(jwks::URL).is_empty();
        if handler == unsecured || !asks_for_signatures {
            tracing::warn!(
                listener = scope.listener,
                "OAUTHBEARER accepts unsecured tokens, so any client can be any user; set {}",
                jwks::URL
            );
            return unsecured_validator(module).map(Method::OauthBearer);
        }

        let source = self.keys.insert(KeySource::open(scope, module)?);
        let issuer = scope.given("sasl.oauthbearer.expected.issuer").filter(|issuer| !issuer.is_empty());
        if issuer.is_none() && scope.get("sasl.oauthbearer.allow.unverified.issuer") != "true" {
            tracing::warn!(
                listener = scope.listener,
                "OAUTHBEARER accepts tokens of any issuer; set sasl.oauthbearer.expected.issuer"
            );
        }
        let audiences = scope.list("sasl.oauthbearer.expected.audience");
        let allows_any = audiences.is_empty() && scope.get("sasl.oauthbearer.allow.unverified.audience") == "true";
        Ok(Method::OauthBearer(Validator {
            subject_claim: scope.get("sasl.oauthbearer.sub.claim.name"),
            clock_skew_ms: scope.number("sasl.oauthbearer.clock.skew.seconds") * 1_000,
            trust: Trust::Signed {
                keys: Arc::clone(&source.keys),
                issuer,
                audiences: (!allows_any).then_some(audiences),
            },
        }))
    }
}

fn unsecured_validator(module: &LoginModule) -> Result<Validator, String> {
    let option = |name: &str, default| module.option(&format!("unsecuredValidator{name}")).map_or(default, str::trim);
    let skew = option("AllowableClockSkewMs", "0").parse::<u32>();
    Ok(Validator {
        subject_claim: option("PrincipalClaimName", "sub").to_owned(),
        clock_skew_ms: skew
            .map_err(|_| "unsecuredValidatorAllowableClockSkewMs is no number (sasl.jaas.config)")?
            .into(),
        trust: Trust::Unsecured {
            scope_claim: option("ScopeClaimName", "scope").to_owned(),
            required_scopes: option("RequiredScope", "").split_whitespace().map(str::to_owned).collect(),
        },
    })
}

/// How this node logs in at a listener of other nodes.
pub(super) fn login(scope: Scope<'_>, jaas: Option<&JaasFile>) -> Result<NodeLogin, String> {
    let (mechanism, module) = login_module(scope, jaas)?;
    let scope = Scope { mechanism: Some(&mechanism), ..scope };
    // The validator is that of the listener's clients.
    NodeLogin::new(&mechanism, module, |key| scope.given(key).filter(|_| !key.ends_with("validator.class")))
}

/// The mechanism and the module of that login.
pub(super) fn login_module(scope: Scope<'_>, jaas: Option<&JaasFile>) -> Result<(String, LoginModule), String> {
    let to_controller = scope.config.is_controller_listener(scope.listener);
    let key = if to_controller { "sasl.mechanism.controller.protocol" } else { "sasl.mechanism.inter.broker.protocol" };
    let mechanism = scope.get(key);
    check_mechanism(&mechanism, key)?;
    if scope.is_own() && !scope.list(ENABLED).contains(&mechanism) {
        return Err(format!("{key} must be included in {ENABLED}"));
    }

    let scope = Scope { mechanism: Some(&mechanism), ..scope };
    let fits = |module: &LoginModule| match &*mechanism {
        "OAUTHBEARER" => module.simple_name() == OAUTH_MODULE,
        _ => module.option("username").is_some(),
    };
    match modules(scope, jaas)?.into_iter().find(fits) {
        Some(module) => Ok((mechanism, module)),
        None => Err(format!(
            "no login module has the username and password with which this node logs in by {mechanism} (sasl.jaas.config)"
        )),
    }
}

fn check_mechanism(name: &str, key: &str) -> Result<(), String> {
    if MECHANISMS.contains(&name) {
        return Ok(());
    }
    Err(format!("the SASL mechanism {name} is not supported: set {key} to {}", MECHANISMS.join(" or ")))
}

/// The login modules of a mechanism: that of its setting, or those of the listener's or the server's entry in the file.
fn modules(scope: Scope<'_>, jaas: Option<&JaasFile>) -> Result<Vec<LoginModule>, String> {
    let key = format!("listener.name.{}.{}.sasl.jaas.config", scope.listener, scope.mechanism.unwrap_or_default())
        .to_ascii_lowercase();
    let entry = format!("{}.KafkaServer", scope.listener.to_ascii_lowercase());
    let modules = match scope.of_mechanism("sasl.jaas.config") {
        Some(text) => vec![LoginModule::parse(&text).map_err(|reason| format!("{reason} ({key})"))?],
        None => {
            let missing = || {
                format!(
                    "Could not find a 'KafkaServer' or '{entry}' entry in the JAAS configuration: set {key}, or {FILE_PROPERTY} to a file that has one"
                )
            };
            jaas.and_then(|file| file.entry(&entry).or(file.entry("KafkaServer"))).ok_or_else(missing)?.to_vec()
        }
    };

    let known = [PLAIN_MODULE, "ScramLoginModule", OAUTH_MODULE];
    match modules.iter().find(|module| kafka_class(&module.class, &known).is_none()) {
        Some(module) => {
            Err(format!("the login module {} is not supported, only Kafka's {}", module.class, known.join(", ")))
        }
        None => Ok(modules),
    }
}

/// The simple name of the class in a setting; empty if there is none.
fn class(scope: Scope<'_>, key: &str, known: &[&'static str]) -> Result<&'static str, String> {
    match &*scope.get(key) {
        "" => Ok(""),
        class => kafka_class(class, known)
            .ok_or_else(|| format!("{key}={class} is not supported: Java classes cannot be loaded")),
    }
}

/// A class of another package may have the same name and other rules.
fn kafka_class(class: &str, known: &[&'static str]) -> Option<&'static str> {
    let name = class.strip_prefix(PACKAGE)?.rsplit('.').next()?;
    known.iter().copied().find(|known| *known == name)
}
