//! How a client and its brokers come to trust one another: `security.protocol` with `ssl.*` and `sasl.*`.

use std::sync::Arc;

use andiron_security::tls::{Tls, TlsSettings};

use crate::sasl::Sasl;

/// What `security.protocol` asks for, with the stores read and the login module understood.
#[derive(Debug, Clone, Default)]
pub struct Security {
    pub(crate) tls: Option<Tls>,
    pub(crate) sasl: Option<Arc<Sasl>>,
}

impl Security {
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
