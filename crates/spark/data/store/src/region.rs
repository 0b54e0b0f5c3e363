//! Follows a bucket of S3 to the region that the store names, as S3A and botocore do.

use std::collections::BTreeMap;

use andiron_aws::default_endpoint;
use andiron_http::reason::Reason;
use hyper::Uri;
use object_store::client::HttpRequest;
use parking_lot::Mutex;
use url::{Position, Url};

use crate::limits::FOUND_REGIONS_MAX;

/// The region that a store has named, by the bucket's configured URL. Clients with other credentials need not ask again.
static FOUND: Mutex<BTreeMap<Url, String>> = Mutex::new(BTreeMap::new());

/// The region of one bucket.
#[derive(Debug, Clone)]
pub(crate) struct BucketRegion {
    /// The region of the settings.
    pub(crate) configured: String,
    /// The bucket's URL by the settings, with its name in the host or in the path.
    pub(crate) url: Url,
    /// False if the settings forbid any other region.
    pub(crate) is_followed: bool,
}

impl BucketRegion {
    /// The region for which requests are signed.
    pub(crate) fn current(&self) -> String {
        let found = FOUND.lock().get(&self.url).cloned();
        found.filter(|_| self.is_followed).unwrap_or_else(|| self.configured.clone())
    }

    pub(crate) fn has_moved(&self) -> bool {
        self.current() != self.configured
    }

    /// Sends later requests to a region that the store has named. False if they may not go there.
    pub(crate) fn follow(&self, region: &str) -> bool {
        if !self.is_followed || regional_host(region).is_none() {
            return false;
        }
        let mut found = FOUND.lock();
        if found.len() >= FOUND_REGIONS_MAX {
            found.clear();
        }
        found.insert(self.url.clone(), region.to_owned());
        true
    }

    /// The host and port of the settings.
    pub(crate) fn configured_authority(&self) -> &str {
        &self.url[Position::BeforeHost..Position::AfterPort]
    }

    /// The host and port of requests. Only AWS's regional host changes with the region; any other endpoint is the user's choice.
    pub(crate) fn authority(&self) -> String {
        let configured = self.configured_authority();
        let moved = || {
            let bucket_label = configured.strip_suffix(&regional_host(&self.configured)?)?;
            let is_whole_label = bucket_label.is_empty() || bucket_label.ends_with('.');
            let host = regional_host(&self.current())?;
            is_whole_label.then(|| format!("{bucket_label}{host}"))
        };
        moved().unwrap_or_else(|| configured.to_owned())
    }

    /// Gives a request the host of the current region.
    pub(crate) fn address(&self, request: &mut HttpRequest) -> Result<(), hyper::http::Error> {
        let mut parts = request.uri().clone().into_parts();
        parts.authority = Some(self.authority().parse()?);
        *request.uri_mut() = Uri::from_parts(parts)?;
        Ok(())
    }
}

/// Whether a response says that the bucket is in another region. These are the cases of botocore's `S3RegionRedirectorv2`.
pub(crate) fn is_misdirected(reason: &Reason) -> bool {
    match reason.code.as_str() {
        "PermanentRedirect" | "IllegalLocationConstraintException" => true,
        "AuthorizationHeaderMalformed" => reason.region.is_some(),
        _ => matches!(reason.status.as_u16(), 301 | 302 | 307),
    }
}

/// AWS's host of S3 in a region; none if the name cannot be that of a region.
pub(crate) fn regional_host(region: &str) -> Option<String> {
    let endpoint = default_endpoint("s3", region).ok()?;
    endpoint.strip_prefix("https://").map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_virginia(url: &str) -> BucketRegion {
        BucketRegion { configured: "us-east-1".to_owned(), url: url.parse().unwrap(), is_followed: true }
    }

    #[test]
    fn only_a_regional_host_of_aws_changes_with_the_region() {
        for (url, expected) in [
            ("https://moved.s3.us-east-1.amazonaws.com", "moved.s3.eu-west-1.amazonaws.com"),
            ("https://s3.us-east-1.amazonaws.com/with.dots", "s3.eu-west-1.amazonaws.com"),
            ("https://moved.vpce-1.s3.us-east-1.vpce.amazonaws.com", "moved.vpce-1.s3.us-east-1.vpce.amazonaws.com"),
            ("http://minio:9000/moved", "minio:9000"),
        ] {
            let region = in_virginia(url);
            assert!(region.follow("eu-west-1"));
            assert_eq!(region.current(), "eu-west-1");
            assert_eq!(region.authority(), expected);
        }
    }

    #[test]
    fn a_region_is_not_followed_if_its_name_is_invalid_or_the_settings_forbid_it() {
        let region = in_virginia("https://fixed.s3.us-east-1.amazonaws.com");
        assert!(!region.follow("example.com/"));
        assert!(!region.has_moved());

        let fixed = BucketRegion { is_followed: false, ..region.clone() };
        assert!(region.follow("eu-west-1"));
        assert!(!fixed.follow("eu-west-1"));
        assert_eq!(fixed.authority(), "fixed.s3.us-east-1.amazonaws.com");
    }
}
