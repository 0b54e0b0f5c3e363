//! The logins of browsers, which are kept in memory and named by a cookie.

use std::collections::HashMap;
use std::time::Instant;

use andiron_jobs::api::TokenHolder;
use hyper::HeaderMap;
use hyper::header::COOKIE;
use parking_lot::Mutex;
use uuid::Uuid;

use crate::Options;
use crate::host::Credentials;
use crate::limits::{SESSION_TIME_MAX, SESSIONS_MAX};

/// What a browser has proved. By default nothing.
#[derive(Clone, Default)]
pub(crate) struct Session {
    pub(crate) credentials: Option<Credentials>,
    pub(crate) has_spark_token: bool,
    pub(crate) token_holder: Option<TokenHolder>,
}

pub(crate) struct Sessions {
    /// Has the port, because a browser shares cookies between the ports of a host.
    cookie: String,
    is_https: bool,
    open: Mutex<HashMap<Uuid, (Instant, Session)>>,
}

impl Sessions {
    pub(crate) fn new(options: &Options) -> Sessions {
        Sessions { cookie: format!("andiron-{}=", options.port), is_https: options.is_https, open: Mutex::default() }
    }

    fn id(&self, headers: &HeaderMap) -> Option<Uuid> {
        let mut cookies = headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        cookies.find_map(|cookie| Uuid::try_parse_ascii(cookie.trim_ascii().strip_prefix(self.cookie.as_bytes())?).ok())
    }

    pub(crate) fn find(&self, headers: &HeaderMap) -> Session {
        let mut open = self.open.lock();
        open.retain(|_, (began, _)| began.elapsed() < SESSION_TIME_MAX);
        self.id(headers).and_then(|id| open.get(&id)).map(|(_, session)| session.clone()).unwrap_or_default()
    }

    /// Ends the session of a request and opens `next` under a new id. Returns the value of `Set-Cookie`.
    pub(crate) fn replace(&self, headers: &HeaderMap, next: Option<Session>) -> String {
        let mut open = self.open.lock();
        if let Some(id) = self.id(headers) {
            open.remove(&id);
        }

        let attributes = format!("Path=/; HttpOnly; SameSite=Strict{}", if self.is_https { "; Secure" } else { "" });
        let Some(next) = next else { return format!("{}; Max-Age=0; {attributes}", self.cookie) };
        if open.len() >= SESSIONS_MAX
            && let Some((&oldest, _)) = open.iter().min_by_key(|(_, (began, _))| *began)
        {
            open.remove(&oldest);
        }
        let id = Uuid::new_v4();
        open.insert(id, (Instant::now(), next));
        format!("{}{id}; {attributes}", self.cookie)
    }
}
