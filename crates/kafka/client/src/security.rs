//! The client's TLS and SASL settings: `security.protocol` with `ssl.*` and `sasl.*`.

use std::sync::Arc;

use andiron_protocol::scram::Mechanism;
use andiron_security::secret::Secret;
use andiron_security::tls::{Tls, TlsSettings};

use crate::sasl::Sasl;

/// The settings that `security.protocol` needs, with the key stores loaded and the JAAS configuration parsed.
#[derive(Debug, Clone, Default)]
pub struct Security {
    pub(crate) tls: Option<Tls>,
    pub(crate) sasl: Option<Arc<Sasl>>,
}

impl Security {
    /// A login by SCRAM, or else by PLAIN. TLS is left to the transport.
    pub fn password(scram: Option<Mechanism>, user: String, password: Secret) -> Security {
        let sasl = match scram {
            Some(mechanism) => Sasl::Scram { mechanism, user, password, is_token: false },
            None => Sasl::Plain { user, password },
        };
        Security { tls: None, sasl: Some(Arc::new(sasl)) }
    }

    /// `property` gives a property by its name.
    pub(crate) fn read(
        with_tls: bool,
        with_sasl: bool,
        mut property: impl FnMut(&'static str) -> Option<String>,
    ) -> Result<Security, String> {
        let tls = if with_tls { Some(Tls::new(&TlsSettings::read(&mut property)?)?) } else { None };
        let sasl = if with_sasl { Some(Arc::new(Sasl::read(&mut property)?)) } else { None };
        Ok(Security { tls, sasl })
    }
}
