//! The settings while the rules complete them, before they are validated.

use std::collections::BTreeMap;

pub(super) const VOTERS: &str = "controller.quorum.voters";
pub(super) const PROTOCOL_MAP: &str = "listener.security.protocol.map";
pub(super) const CONTROLLER_NAMES: &str = "controller.listener.names";

/// Not `Debug`, because values may be secret.
#[derive(Default)]
pub(super) struct Settings(BTreeMap<String, String>);

/// A listener that the node opens or connects to.
pub(super) struct Listener {
    /// In upper case.
    pub(super) name: String,
    pub(super) protocol: String,
    pub(super) is_controller: bool,
}

impl Listener {
    pub(super) fn has_tls(&self) -> bool {
        matches!(&*self.protocol, "SSL" | "SASL_SSL")
    }

    pub(super) fn has_sasl(&self) -> bool {
        matches!(&*self.protocol, "SASL_PLAINTEXT" | "SASL_SSL")
    }

    pub(super) fn is_secured(&self) -> bool {
        self.has_tls() || self.has_sasl()
    }
}

/// The key of a setting for one listener.
pub(super) fn listener_key(listener: &str, key: &str) -> String {
    format!("listener.name.{listener}.{key}").to_ascii_lowercase()
}

impl Settings {
    pub(super) fn given(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// A value, unless it is empty.
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.given(key).map(str::trim).filter(|value| !value.is_empty())
    }

    pub(super) fn list(&self, key: &str) -> Vec<String> {
        let elements = self.get(key).unwrap_or_default().split(',').map(str::trim);
        elements.filter(|element| !element.is_empty()).map(str::to_owned).collect()
    }

    pub(super) fn keys(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }

    pub(super) fn extend(&mut self, pairs: impl IntoIterator<Item = (String, String)>) {
        self.0.extend(pairs);
    }

    pub(super) fn set(&mut self, key: &str, value: impl Into<String>) {
        self.0.insert(key.to_owned(), value.into());
    }

    /// Sets a key that is missing or empty.
    pub(super) fn set_default(&mut self, key: &str, value: impl Into<String>) {
        if self.get(key).is_none() {
            self.set(key, value);
        }
    }

    pub(super) fn append(&mut self, key: &str, element: String) {
        self.set(key, [self.list(key), vec![element]].concat().join(","));
    }

    /// Removes a key, and returns its value unless that is empty.
    pub(super) fn take(&mut self, key: &str) -> Option<String> {
        self.0.remove(key).filter(|value| !value.is_empty())
    }

    /// What precedes the colon in each element of a list of listeners or protocols, in upper case.
    pub(super) fn names(&self, key: &str) -> Vec<String> {
        let name = |element: &String| element.split(':').next().unwrap_or_default().trim().to_ascii_uppercase();
        self.list(key).iter().map(name).collect()
    }

    /// How many controllers the settings name.
    pub(super) fn controller_count(&self) -> usize {
        self.list(VOTERS).len().max(self.list("controller.quorum.bootstrap.servers").len())
    }

    pub(super) fn listeners(&self) -> Vec<Listener> {
        let (controllers, map) = (self.names(CONTROLLER_NAMES), self.list(PROTOCOL_MAP));
        let listener = |name: String| {
            let mut pairs = map.iter().filter_map(|pair| pair.split_once(':'));
            let mapped = pairs.rfind(|(known, _)| known.trim().eq_ignore_ascii_case(&name));
            let protocol = mapped.map_or(&*name, |(_, protocol)| protocol.trim()).to_ascii_uppercase();
            Listener { is_controller: controllers.contains(&name), name, protocol }
        };

        let of_broker = self.names("listeners").into_iter().filter(|name| !controllers.contains(name));
        of_broker.chain(controllers.clone()).map(listener).collect()
    }

    /// The text of a properties file, in ASCII.
    pub(super) fn to_properties(&self) -> String {
        self.0.iter().map(|(key, value)| format!("{}={}\n", escape(key, " :=#!"), escape(value, ""))).collect()
    }
}

fn escape(text: &str, separators: &str) -> String {
    let escaped = |unit: u16| match char::from_u32(unit.into()) {
        Some(plain @ ' '..='~') if plain == '\\' || separators.contains(plain) => format!("\\{plain}"),
        Some(plain @ ' '..='~') => plain.to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    text.encode_utf16().map(escaped).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_key_and_value_is_read_back_from_the_file() {
        let pairs = [("#a b:c", "one\nlisteners=two\\"), ("key", "=grüß 🔑\r")];
        let pairs = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mut settings = Settings::default();
        settings.extend(pairs.clone());
        assert_eq!(andiron_metadata::config::properties::parse(&settings.to_properties()).unwrap(), pairs);
    }
}
