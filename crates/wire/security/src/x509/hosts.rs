//! Whether a certificate is that of a host, by RFC 2818 and with the messages of Java's `HostnameChecker`.

use std::net::IpAddr;

use super::Certificate;
use super::extensions::GeneralName;

impl Certificate<'_> {
    pub(crate) fn check_host(&self, host: &str) -> Result<(), String> {
        let names = &self.extensions.alternative_names;
        if let Ok(address) = host.parse::<IpAddr>() {
            return match names.contains(&address.into()) {
                true => Ok(()),
                false if names.is_empty() => Err("No subject alternative names present".to_owned()),
                false => Err(format!("No subject alternative names matching IP address {host} found")),
            };
        }

        let host = host.trim_end_matches('.');
        if names.iter().any(|name| matches!(name, GeneralName::Dns(_))) {
            let found = names.iter().any(|name| matches!(name, GeneralName::Dns(name) if matches(host, name)));
            return if found { Ok(()) } else { Err(format!("No subject alternative DNS name matching {host} found.")) };
        }
        match self.subject.common_name() {
            Some(name) if matches(host, &name) => Ok(()),
            _ => Err(format!("No name matching {host} found")),
        }
    }
}

/// Whether a name of a certificate, whose first label may hold a `*`, is that of the host.
pub(super) fn matches(host: &str, name: &str) -> bool {
    let (host, name) = (host.to_ascii_lowercase(), name.to_ascii_lowercase());
    let Some((before, after)) = name.split_once('*') else { return host == name };
    let Some((label_end, domain)) = after.split_once('.') else { return false };
    let Some((label, host_domain)) = host.split_once('.') else { return false };
    // A wildcard needs at least two labels after it.
    !before.contains('.')
        && !label_end.contains('*')
        && domain.contains('.')
        && domain == host_domain
        && label.len() > before.len() + label_end.len()
        && label.starts_with(before)
        && label.ends_with(label_end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_as_in_java() {
        for (host, name) in [
            ("kafka.example.com", "KAFKA.example.com"),
            ("b1.kafka.example.com", "*.kafka.example.com"),
            ("broker-1.example.com", "broker-*.example.com"),
        ] {
            assert!(matches(host, name), "{host} {name}");
        }
        for (host, name) in [
            ("kafka.example.com", "example.com"),
            ("a.b.example.com", "*.example.com"),
            ("example.com", "*.example.com"),
            ("example.com", "*.com"),
            ("localhost", "*"),
            ("b.example.com", "b.*.com"),
        ] {
            assert!(!matches(host, name), "{host} {name}");
        }
    }
}
