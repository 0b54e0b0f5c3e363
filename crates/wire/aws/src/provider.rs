//! Keeps the credentials of a source, and renews them.

mod issuer;

use std::sync::Arc;

use andiron_http::renewal::{Issue, Renewing};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use self::issuer::Issuer;
use crate::limits::SHARED_PROVIDERS_MAX;
use crate::{Credentials, Error, Source};

/// The oldest comes first.
static SHARED: Mutex<Vec<(Source, Provider)>> = Mutex::new(Vec::new());

/// The current credentials of one source. Clones share them.
#[derive(Debug, Clone)]
pub struct Provider(Arc<Renewing<Credentials, Error>>);

impl Provider {
    /// A provider for a client that keeps it. Sends no request.
    pub fn new(source: Source) -> Self {
        let issuer = Arc::new(Issuer::new(source));
        let issue: Issue<Credentials, Error> = Box::new(move || {
            let issuer = Arc::clone(&issuer);
            Box::pin(async move {
                let issued = issuer.issue().await?;
                Ok((Arc::new(issued.credentials), Instant::now().checked_add(issued.lifetime)))
            })
        });
        Self(Renewing::new(issue))
    }

    /// The provider that short-lived clients with this source share, so that not each of them asks it.
    pub fn of(source: &Source) -> Self {
        let mut shared = SHARED.lock();
        if let Some((_, provider)) = shared.iter().find(|(known, _)| known == source) {
            return provider.clone();
        }
        if shared.len() >= SHARED_PROVIDERS_MAX {
            shared.remove(0);
        }
        let provider = Self::new(source.clone());
        shared.push((source.clone(), provider.clone()));
        provider
    }

    /// A service has refused the credentials, so the next request asks the source again.
    pub fn on_refusal(&self) {
        self.0.on_refusal();
    }

    /// The credentials for one request.
    pub fn credentials(&self) -> BoxFuture<'_, Result<Arc<Credentials>, Error>> {
        Box::pin(self.0.get())
    }
}
