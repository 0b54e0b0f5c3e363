//! Renews the credentials of a cloud before they expire, and goes on with the old ones while that fails.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::limits::{EXPIRY_MARGIN, RENEWAL_INTERVAL_MAX, RENEWAL_INTERVAL_MIN, RENEWAL_LEAD, RENEWAL_WAIT};

/// Gets new credentials with their expiry. Those without one are not kept.
pub type Issue<T, E> = Box<dyn Fn() -> BoxFuture<'static, Result<(Arc<T>, Option<Instant>), E>> + Send + Sync>;

/// Credentials of the type `T`, from a source whose errors are `E`.
pub struct Renewing<T, E> {
    issue: Issue<T, E>,
    /// The credentials and their expiry.
    held: Mutex<Option<(Arc<T>, Instant)>>,
    was_refused: AtomicBool,
    /// The earliest time of the next renewal. Locked while the source is asked.
    next: Arc<tokio::sync::Mutex<Instant>>,
}

impl<T: Send + Sync + 'static, E: fmt::Display + Send + 'static> Renewing<T, E> {
    /// Does not ask the source yet.
    pub fn new(issue: Issue<T, E>) -> Arc<Self> {
        Arc::new(Self {
            issue,
            held: Mutex::new(None),
            was_refused: AtomicBool::new(false),
            next: Arc::new(tokio::sync::Mutex::new(Instant::now())),
        })
    }

    /// A service has refused the credentials, perhaps because they were revoked. Makes their renewal due.
    pub fn on_refusal(&self) {
        self.was_refused.store(true, Ordering::Relaxed);
    }

    /// Fails only if there are no valid credentials and the source gives none.
    pub async fn get(self: &Arc<Self>) -> Result<Arc<T>, E> {
        if let Some(credentials) = self.valid_for(RENEWAL_LEAD)
            && !self.was_refused.load(Ordering::Relaxed)
        {
            return Ok(credentials);
        }

        if self.valid_for(EXPIRY_MARGIN).is_some()
            && let Ok(mut next) = Arc::clone(&self.next).try_lock_owned()
            && *next <= Instant::now()
        {
            let renewing = Arc::clone(self);
            let task = tokio::spawn(async move {
                let started = Instant::now();
                if let Err(error) = renewing.fetch().await {
                    tracing::warn!(%error, "cannot renew credentials; the old ones are used until they expire");
                }
                // A slow source that gives the same credentials again must not hold up every request.
                *next = Instant::now() + (20 * started.elapsed()).clamp(RENEWAL_INTERVAL_MIN, RENEWAL_INTERVAL_MAX);
            });
            // A renewal that takes longer goes on beside the requests.
            let _ = timeout(RENEWAL_WAIT, task).await;
        }
        if let Some(credentials) = self.valid_for(EXPIRY_MARGIN) {
            return Ok(credentials);
        }

        let _only_caller = self.next.lock().await;
        match self.valid_for(EXPIRY_MARGIN) {
            Some(credentials) => Ok(credentials),
            None => self.fetch().await.or_else(|error| self.valid_for(Duration::ZERO).ok_or(error)),
        }
    }

    fn valid_for(&self, time: Duration) -> Option<Arc<T>> {
        self.held.lock().clone().filter(|(_, expiry)| Instant::now() + time < *expiry).map(|(held, _)| held)
    }

    async fn fetch(&self) -> Result<Arc<T>, E> {
        let (credentials, expiry) = (self.issue)().await?;
        self.was_refused.store(false, Ordering::Relaxed);
        *self.held.lock() = expiry.map(|expiry| (Arc::clone(&credentials), expiry));
        Ok(credentials)
    }
}

impl<T, E> fmt::Debug for Renewing<T, E> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Renewing")
    }
}
