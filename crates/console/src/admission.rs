//! The console's rules of access, for another service on its port.

use std::net::SocketAddr;

use andiron_metadata::acl::{Operation, Resource};
use hyper::HeaderMap;

use crate::call::Call;
use crate::host::{Credentials, Permissions};
use crate::sessions::Session;
use crate::{ApiError, Code, Console};

/// What an authenticated user may read.
pub struct Admission {
    acls: Permissions,
    /// Whether the user could read any table through the console's SQL.
    pub has_spark_rights: bool,
}

impl Admission {
    pub fn may_read(&self, topic: &str) -> bool {
        (self.acls)(Operation::Read, Resource::Topic(topic))
    }
}

impl Console {
    pub fn needs_login(&self) -> bool {
        self.options.needs_login
    }

    /// Authenticates one request. Credentials count only if the console has a login.
    pub async fn admit(
        &self,
        headers: &HeaderMap,
        credentials: Option<Credentials>,
        spark_token: Option<&str>,
        peer: SocketAddr,
    ) -> Result<Admission, ApiError> {
        self.check_served(headers)?;
        let session = Session { credentials: credentials.filter(|_| self.needs_login()), ..Session::default() };
        let call = Call::authenticate(self, session, peer).await?;

        let has_spark_rights = match (self.engine.as_ref().filter(|engine| engine.has_token()), spark_token) {
            (Some(engine), Some(given)) if engine.accepts(given.trim()) => true,
            (Some(_), Some(_)) => {
                tracing::info!(user = call.user(), "console login failed: invalid token of Spark Connect");
                return Err(Code::LoginFailed.with("invalid token of Spark Connect"));
            }
            (Some(_), None) => false,
            (None, _) => self.options.is_loopback && call.rights.is_unrestricted,
        };
        Ok(Admission { acls: call.rights.acls, has_spark_rights })
    }
}
