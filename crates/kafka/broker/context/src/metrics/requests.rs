//! The number and duration of requests, by API.

use std::sync::Arc;
use std::time::Instant;

use andiron_protocol::api;
use andiron_protocol::messages::ApiKey;

use super::instruments::Histogram;
use super::{Exposition, Labels};
use crate::session::ListenerType;

/// A histogram for each API key.
pub struct RequestTimes {
    by_key: Vec<Arc<Histogram>>,
    follower_fetches: Arc<Histogram>,
}

/// Measures one request until it is stopped.
pub struct RequestTimer {
    histogram: Arc<Histogram>,
    began: Instant,
}

impl RequestTimer {
    pub(crate) fn stop(self) {
        self.histogram.observe(self.began.elapsed());
    }
}

impl Default for RequestTimes {
    fn default() -> RequestTimes {
        let last = api::BROKER.iter().chain(api::CONTROLLER).map(|api| api.key as i16).max().unwrap_or(0);
        RequestTimes { by_key: (0..=last).map(|_| Arc::default()).collect(), follower_fetches: Arc::default() }
    }
}

impl RequestTimes {
    /// Starts the timer for a request frame, unless its API is unknown.
    pub fn start(&self, frame: &[u8], listener_type: ListenerType) -> Option<RequestTimer> {
        let key = usize::from(u16::from_be_bytes(*frame.first_chunk()?));
        let is_follower = key == ApiKey::Fetch as usize && listener_type == ListenerType::Controller;
        let histogram = if is_follower { &self.follower_fetches } else { self.by_key.get(key)? };
        Some(RequestTimer { histogram: Arc::clone(histogram), began: Instant::now() })
    }

    /// Makes a Fetch count as a follower's.
    pub fn attribute_to_follower(&self, timer: &mut Option<RequestTimer>) {
        timer.iter_mut().for_each(|timer| timer.histogram = Arc::clone(&self.follower_fetches));
    }

    pub fn write(&self, out: &mut Exposition) {
        let named = (0_i16..).zip(&self.by_key).filter_map(|(key, histogram)| match ApiKey::try_from(key).ok()? {
            ApiKey::Fetch => Some(("FetchConsumer".to_owned(), histogram)),
            key => Some((format!("{key:?}"), histogram)),
        });
        let all = named.chain([("FetchFollower".to_owned(), &self.follower_fetches)]);
        let all = all.map(|(name, histogram)| (Labels::of("request", name), &**histogram));

        let counts = all.clone().map(|(labels, histogram)| (labels, histogram.count()));
        out.counter("kafka_network_requestmetrics_requests_total", "Answered requests.")
            .series(counts.filter(|(_, count)| *count > 0));
        out.histograms("andiron_request_duration_seconds", "Time from reading a request to having its response.", all);
    }
}
