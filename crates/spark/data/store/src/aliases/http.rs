//! Translates between keys and their aliases, in the HTTP messages that `object_store` sends and receives.

use std::borrow::Cow;
use std::sync::Arc;

use async_trait::async_trait;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::azure::{AzureAuthorizer, AzureCredentialProvider};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::path::Path;
use object_store::{ClientOptions, GetOptions, ObjectStore};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quick_xml::escape::{escape, unescape};
use reqwest::header::AUTHORIZATION;
use reqwest::{Method, StatusCode};

use super::{EMPTY_NAME, alias, substitutes};
use crate::region::BucketRegion;

/// The elements for the entries of a listing, each with the element for its key and the suffix that a key has there.
const ENTRIES: [(&str, &str, &str); 4] =
    [("Contents", "Key", ""), ("CommonPrefixes", "Prefix", "/"), ("Blob", "Name", ""), ("BlobPrefix", "Name", "/")];

/// Adds the translation to a connector, or to one of its clients.
#[derive(Debug, Clone)]
pub(crate) struct Aliasing<T> {
    pub(crate) inner: T,
    pub(crate) signer: Signer,
}

/// Signs a request again that is changed or repeated.
#[derive(Debug, Clone)]
pub(crate) enum Signer {
    S3(AwsCredentialProvider, Arc<BucketRegion>),
    Azure(AzureCredentialProvider),
    /// For a store that takes only tokens.
    None,
}

/// Marks a HEAD request that is to be sent as DELETE.
#[derive(Clone)]
struct Deletion;

/// Deletes one object by DELETE, and ends with `NotFound` if it succeeds. `object_store` itself would name it in the
/// body of a bulk request, where XML cannot hold every key and no alias is translated.
pub(crate) async fn delete(store: &dyn ObjectStore, key: &Path) -> object_store::Result<Path> {
    let mut options = GetOptions { head: true, ..GetOptions::default() };
    options.extensions.insert(Deletion);
    store.get_opts(key, options).await.map(|_| key.clone())
}

impl Signer {
    /// The region of a bucket of S3.
    pub(crate) fn region(&self) -> Option<&BucketRegion> {
        match self {
            Self::S3(_, region) => Some(region),
            Self::Azure(_) | Self::None => None,
        }
    }

    /// Replaces a signature that covers the URL, and addresses the request to the bucket's region. A token stays valid.
    pub(crate) async fn sign(&self, request: &mut HttpRequest) -> object_store::Result<()> {
        let signature = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let signature = signature.unwrap_or_default().to_owned();
        match self {
            Self::S3(provider, region) => {
                region
                    .address(request)
                    .map_err(|error| object_store::Error::Generic { store: "S3", source: error.into() })?;
                // An anonymous request stays without a signature.
                if !signature.is_empty() {
                    let credential = provider.get_credential().await?;
                    let digest = body_digest(request);
                    request.headers_mut().remove("x-amz-security-token");
                    AwsAuthorizer::new(&credential, "s3", &region.current()).authorize(request, digest.as_deref());
                }
            }
            Self::Azure(provider) => {
                if let Some(account) = signature.strip_prefix("SharedKey ").and_then(|rest| rest.split(':').next()) {
                    let credential = provider.get_credential().await?;
                    request.headers_mut().remove(AUTHORIZATION);
                    AzureAuthorizer::new(&credential, account).authorize(request);
                }
            }
            Self::None => {}
        }
        Ok(())
    }
}

/// That of the first signature. `object_store` does not compute one for the body of an upload.
fn body_digest(request: &HttpRequest) -> Option<Vec<u8>> {
    let hex = request.headers().get("x-amz-content-sha256")?.to_str().ok()?;
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok()).collect()
}

impl<T: HttpConnector> HttpConnector for Aliasing<T> {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Aliasing { inner: self.inner.connect(options)?, signer: self.signer.clone() }))
    }
}

#[async_trait]
impl HttpService for Aliasing<HttpClient> {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_deletion = request.extensions().get::<Deletion>().is_some();
        let stored_url = unaliased_url(&request.uri().to_string());
        if let Some(url) = &stored_url {
            *request.uri_mut() = hyper::Uri::try_from(url.as_str()).map_err(permanent)?;
        }
        if is_deletion {
            *request.method_mut() = Method::DELETE;
        }
        if stored_url.is_some() || is_deletion {
            self.signer.sign(&mut request).await.map_err(permanent)?;
        }

        let is_listing = is_listing(&request);
        let (mut head, mut body) = self.inner.execute(request).await?.into_parts();
        if head.status.is_success() && is_deletion {
            head.status = StatusCode::NOT_FOUND;
        } else if head.status.is_success() && is_listing {
            let listing = String::from_utf8(body.bytes().await?.into()).map_err(permanent)?;
            body = ENTRIES.into_iter().fold(listing, with_aliases).into();
        }
        Ok(HttpResponse::from_parts(head, body))
    }
}

pub(crate) fn is_listing(request: &HttpRequest) -> bool {
    let query = request.uri().query().unwrap_or_default();
    query.split('&').any(|parameter| ["list-type=2", "comp=list"].contains(&parameter))
}

/// An error that `object_store` does not retry.
pub(crate) fn permanent(error: impl std::error::Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}

/// None if the URL has no alias.
fn unaliased_url(url: &str) -> Option<String> {
    if !url.contains("%EF%B7") && !url.contains("%F0%9F%BF") {
        return None;
    }
    let encoded = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    // Only the client of Cloud Storage encodes the dot.
    let empty_name = encoded(EMPTY_NAME);
    let mut original = url.replace(&empty_name, "").replace(&empty_name.replace("%2E", "."), "");
    for (control, substitute) in substitutes() {
        original = original.replace(&encoded(&substitute.to_string()), &encoded(&control.to_string()));
    }
    (original != url).then_some(original)
}

/// Replaces the keys in one kind of entries with their aliases, and leaves out the entries whose key has none.
fn with_aliases(listing: String, (entry, key, suffix): (&str, &str, &str)) -> String {
    let [entry_start, entry_end, key_start, key_end] =
        [format!("<{entry}>"), format!("</{entry}>"), format!("<{key}>"), format!("</{key}>")];
    let translated = |content: &str| {
        let Some((before, text, after)) = element(content, &key_start, &key_end) else {
            return Some(content.to_owned());
        };
        let text = unescape(text).unwrap_or(Cow::Borrowed(text));
        let alias = alias(text.strip_suffix(suffix).unwrap_or(&text))?;
        Some([before, &key_start, &escaped_key(&alias), suffix, &key_end, after].concat())
    };

    let (mut result, mut rest) = (String::with_capacity(listing.len()), listing.as_str());
    while let Some((before, content, after)) = element(rest, &entry_start, &entry_end) {
        result += before;
        if let Some(content) = translated(content) {
            result.extend([entry_start.as_str(), &content, &entry_end]);
        }
        rest = after;
    }
    result + rest
}

/// `object_store`'s parser follows XML 1.1, which reads these two characters as a line feed unless they are references.
fn escaped_key(key: &str) -> String {
    escape(key).replace('\u{85}', "&#x85;").replace('\u{2028}', "&#x2028;")
}

/// The text before, in and after the first element with these tags.
fn element<'a>(xml: &'a str, start: &str, end: &str) -> Option<(&'a str, &'a str, &'a str)> {
    let (before, rest) = xml.split_once(start)?;
    let (content, after) = rest.split_once(end)?;
    Some((before, content, after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entries_of_a_listing_get_aliases() {
        for (entry, key, suffix) in ENTRIES {
            let listing = |keys: &[&str]| {
                let entries = keys.iter().map(|text| format!("<{entry}><A/><{key}>{text}{suffix}</{key}></{entry}>"));
                format!("<Prefix>d/</Prefix>{}<Next>x</Next>", entries.collect::<Vec<_>>().concat())
            };
            let stored = listing(&["d/a&amp;b", "d/", "d/../x", "d/&#x1;\n", "d/\u{85}\u{2028}"]);
            let expected = listing(&["d/a&amp;b", "d/.\u{1FFFF}", "d/\u{FDD1}\u{FDDA}", "d/&#x85;&#x2028;"]);
            assert_eq!(ENTRIES.into_iter().fold(stored, with_aliases), expected);
        }
    }

    #[test]
    fn a_url_leads_to_the_stored_key() {
        for (url, expected) in [
            ("/b/d/.%F0%9F%BF%BF/a%EF%B7%99", Some("/b/d//a%09")),
            ("/b/d%2F%2E%F0%9F%BF%BF", Some("/b/d%2F")),
            ("/b?prefix=%F0%9F%BF%BE%2F", Some("/b?prefix=%7F%2F")),
            ("/b/%EF%B7%BC", None),
        ] {
            assert_eq!(unaliased_url(url).as_deref(), expected);
        }
    }
}
