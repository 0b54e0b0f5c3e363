//! The parsers of security settings and of what a peer says about itself. Each is given the whole input.

use andiron_broker::config::Providers;
use andiron_metadata::config::properties;
use andiron_registry::users::Users;
use andiron_security::jaas::{JaasFile, LoginModule};
use andiron_security::jwt::KeySet;
use andiron_security::principal::MappingRules;

const PROVIDER: [(&str, &str); 2] = [
    ("config.providers", "env"),
    ("config.providers.env.class", "org.apache.kafka.common.config.provider.EnvVarConfigProvider"),
];

/// Parses one input in every way.
pub fn security(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let _ = (JaasFile::parse(&text), KeySet::parse(data));
    let _ = MappingRules::parse("DEFAULT").map(|rules| rules.user_of_certificate(data));
    let _ = text.split_once('\n').map(|(rules, subject)| MappingRules::parse(rules)?.user(subject));
    if let Ok(Ok(users)) = properties::parse(&andiron_text::decode_latin1(data)).map(Users::parse) {
        let _ = (users.authenticate("Basic YWxpY2U6c2VjcmV0"), users.authenticate(&text));
    }

    let settings = PROVIDER.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let resolved = Providers::new(settings.iter()).resolve("key", &text);
    assert!(text.contains("${env:") || resolved.as_deref() == Ok(&*text));

    // Any text can be a password.
    let escaped = text.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r");
    let escaped = if cfg!(feature = "planted") { escaped } else { escaped.replace('"', "\\\"") };
    let module = LoginModule::parse(&format!("a.B required password=\"{escaped}\";"));
    assert_eq!(module.as_ref().map(|module| module.option("password")), Ok(Some(&*text)));
}
