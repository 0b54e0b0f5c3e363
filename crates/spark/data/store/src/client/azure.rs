//! Adapts the HTTP messages of `object_store` to Azure Storage, so that an account behaves like any other store.
//!
//! An account with a hierarchical namespace has real directories, which stay after their files are deleted. Here a
//! directory appears as the marker `name/` that other stores have, and deleting the marker removes it if it is empty.

mod listing;

use std::error::Error as _;

use andiron_http::reason::{Reason, secrets_of};
use andiron_values::SparkError;
use async_trait::async_trait;
use http_body_util::BodyExt as _;
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, DATE, IF_MATCH, IF_NONE_MATCH, LAST_MODIFIED};
use hyper::{Method, StatusCode};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use percent_encoding::percent_decode_str;
use tokio::time::{Instant, sleep};
use url::Url;

use super::{Cause, Connector, failure};
use crate::aliases::http::{is_listing, permanent};
use crate::limits::{BACKOFF, COPY_WAIT_MAX};

/// The end of the host names of Microsoft Fabric's OneLake.
const ONELAKE_DOMAIN: &str = ".fabric.microsoft.com";

/// Creates the adapters of one container.
#[derive(Debug)]
pub(crate) struct AzureConnector(pub(crate) Connector);

impl HttpConnector for AzureConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let Self(connector) = self;
        Ok(HttpClient::new(Adapter { transport: connector.connect(options)?, connector: connector.clone() }))
    }
}

#[derive(Debug)]
struct Adapter {
    transport: HttpClient,
    connector: Connector,
}

#[async_trait]
impl HttpService for Adapter {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.method() == Method::PUT {
            check_names(request.uri().path()).map_err(permanent)?;
        }

        let response = if is_listing(&request) {
            self.list(&request).await?
        } else if request.method() == Method::DELETE && request.uri().path().ends_with('/') {
            self.delete_marker(&request).await?
        } else if request.headers().contains_key("x-ms-copy-source") {
            self.copy(&request).await?
        } else if parameter(&url_of(&request)?, "comp").as_deref() == Some("blocklist") {
            self.commit_blocks(&request).await?
        } else {
            self.transport.execute(request.clone()).await?
        };
        self.unless_blocked(&request, response).await
    }
}

impl Adapter {
    /// Sends a request that was changed after it was signed.
    async fn send_changed(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.connector.signer.sign(&mut request).await.map_err(permanent)?;
        self.transport.execute(request).await
    }

    /// Sends a request without a body, with the credentials of `original`. A shared access signature must be in `url`.
    async fn send_beside(&self, original: &HttpRequest, method: Method, url: &Url) -> Result<HttpResponse, HttpError> {
        let mut request = hyper::Request::builder().method(method).uri(url.as_str());
        for name in [AUTHORIZATION.as_str(), DATE.as_str(), "x-ms-version"] {
            if let Some(value) = original.headers().get(name) {
                request = request.header(name, value);
            }
        }
        self.send_changed(request.body(HttpRequestBody::empty()).map_err(permanent)?).await
    }

    async fn list(&self, request: &HttpRequest) -> Result<HttpResponse, HttpError> {
        let url = url_of(request)?;
        let has_offset = parameter(&url, "startFrom").is_some();

        // With this parameter, OneLake lists nothing if the path has the name of a workspace and not its id.
        let result = if has_offset && self.connector.bucket.ends_with(ONELAKE_DOMAIN) {
            let without_offset = without_parameters(&url, &["startFrom"]);
            let mut whole = request.clone();
            *whole.uri_mut() = hyper::Uri::try_from(without_offset.as_str()).map_err(permanent)?;
            self.send_changed(whole).await
        } else {
            self.transport.execute(request.clone()).await
        };

        let prefix = parameter(&url, "prefix").unwrap_or_default();
        let response = match result {
            Ok(response) if response.status().is_success() => response,
            Err(error) if !may_concern_the_path(&error) => return Err(error),
            // A hierarchical namespace answers with an error where other stores list nothing.
            _ if self.leads_through_file(request, &url, &prefix).await => return Ok(success(listing::EMPTY)),
            failed => return failed,
        };

        let body = response.into_body().bytes().await?;
        let page = listing::normalised(&String::from_utf8_lossy(&body));
        if has_offset || prefix.is_empty() || !listing::is_empty_last_page(&page) {
            return Ok(success(&page));
        }

        // An empty directory is listed only by its parent, so its marker is added here.
        let directory = blob_url(&url, prefix.strip_suffix('/').unwrap_or(&prefix));
        let properties = self.send_beside(request, Method::HEAD, &directory).await?;
        if is_directory(&properties) {
            return Ok(success(&listing::of_marker(&prefix, header(&properties, LAST_MODIFIED.as_str()))));
        }
        Ok(success(&page))
    }

    /// Whether a prefix is below a file of a hierarchical namespace.
    async fn leads_through_file(&self, listing: &HttpRequest, url: &Url, prefix: &str) -> bool {
        for (end, _) in prefix.rmatch_indices('/') {
            match self.send_beside(listing, Method::HEAD, &blob_url(url, &prefix[..end])).await {
                Ok(found) if found.status().is_success() => return header(&found, "x-ms-resource-type") == "file",
                Ok(_) => {}
                Err(_) => return false,
            }
        }
        false
    }

    /// Deletes the directory or the blob that was listed as `name/`.
    async fn delete_marker(&self, request: &HttpRequest) -> Result<HttpResponse, HttpError> {
        let marker = url_of(request)?;
        let mut directory = marker.clone();
        directory.set_path(marker.path().strip_suffix('/').unwrap_or_default());

        if is_directory(&self.send_beside(request, Method::HEAD, &directory).await?) {
            let response = self.send_beside(request, Method::DELETE, &directory).await?;
            // Deleting a marker leaves the files beside it, on any store.
            let has_entries = header(&response, "x-ms-error-code").ends_with("NotEmpty");
            return Ok(if has_entries { success("") } else { response });
        }

        // Only a flat namespace has names that end with a slash, and a hierarchical one may reject them.
        if self.send_beside(request, Method::HEAD, &marker).await?.status().is_success() {
            return self.transport.execute(request.clone()).await;
        }
        Ok(success(""))
    }

    /// Azure may respond before it has copied the blob, which is empty until then.
    async fn copy(&self, request: &HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.transport.execute(request.clone()).await?;
        // The second is the response to a retry, after the first response was lost.
        let is_pending = header(&response, "x-ms-copy-status") == "pending"
            || header(&response, "x-ms-error-code") == "PendingCopyOperation";
        if !is_pending {
            return Ok(response);
        }

        let target = url_of(request)?;
        let deadline = Instant::now() + COPY_WAIT_MAX;
        let mut polls = 0;
        loop {
            polls += 1;
            sleep(BACKOFF.after(polls)).await;
            let properties = self.send_beside(request, Method::HEAD, &target).await?;
            match header(&properties, "x-ms-copy-status") {
                "success" => return Ok(success("")),
                "pending" if Instant::now() < deadline => {}
                status => {
                    let path = percent_decode_str(target.path()).decode_utf8_lossy();
                    let message = format!("Azure Storage has not completed the copy to {path} (status: {status}).");
                    return Err(permanent(failure(message)));
                }
            }
        }
    }

    /// Makes Put Block List idempotent. `object_store` names the blocks as uncommitted, which they no longer are when
    /// the request is retried after a lost response.
    async fn commit_blocks(&self, request: &HttpRequest) -> Result<HttpResponse, HttpError> {
        let body = request.body().clone().collect().await?.to_bytes();
        let blocks = String::from_utf8_lossy(&body).replace("Uncommitted>", "Latest>");

        let mut changed = request.clone();
        changed.headers_mut().insert(CONTENT_LENGTH, blocks.len().into());
        *changed.body_mut() = blocks.into();
        self.send_changed(changed).await
    }

    /// Azure also answers 409 or 412 for a blob that is leased, is immutable or has snapshots. `object_store` would
    /// report a second writer, which only a request with a condition can detect.
    async fn unless_blocked(&self, request: &HttpRequest, response: HttpResponse) -> Result<HttpResponse, HttpError> {
        let is_conflict = matches!(response.status(), StatusCode::CONFLICT | StatusCode::PRECONDITION_FAILED);
        let has_condition = request.headers().contains_key(IF_MATCH) || request.headers().contains_key(IF_NONE_MATCH);
        if !is_conflict || has_condition {
            return Ok(response);
        }

        let (head, body) = response.into_parts();
        let body = body.bytes().await?;
        let secrets = secrets_of(request.headers(), request.uri(), &[]);
        let reason = Reason::new(head.status, &head.headers, &String::from_utf8_lossy(&body), secrets);
        Err(permanent(self.connector.rejected(request, &reason, None)))
    }
}

/// Azure drops a dot at the end of a name and turns a backslash into a slash. A partition would be read with another
/// value, and VACUUM would take its files for unused ones. Hadoop's ABFS rejects such dots too.
fn check_names(encoded_path: &str) -> Result<(), SparkError> {
    let path = percent_decode_str(encoded_path).decode_utf8_lossy();
    match path.split('/').find(|name| name.ends_with('.') || name.contains('\\')) {
        None => Ok(()),
        Some(name) => Err(SparkError::illegal_argument(format!(
            "Azure Storage cannot store the name `{name}`: the name of a file or directory must not end with a dot or \
             contain a backslash. Change the path or the value of the partition column."
        ))),
    }
}

/// False if the request would have failed for any path.
fn may_concern_the_path(error: &HttpError) -> bool {
    let error = error.source().and_then(|source| source.downcast_ref::<SparkError>());
    matches!(error.and_then(Cause::of), None | Some(Cause::Bucket))
}

/// By the response to HEAD. In a flat namespace, Hadoop's drivers mark a directory by an empty blob with this metadata.
fn is_directory(properties: &HttpResponse) -> bool {
    header(properties, "x-ms-resource-type") == "directory"
        || header(properties, "x-ms-meta-hdi_isfolder").eq_ignore_ascii_case("true")
}

/// Empty if the response lacks it.
fn header<'a>(response: &'a HttpResponse, name: &str) -> &'a str {
    response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn success(body: &str) -> HttpResponse {
    HttpResponse::new(body.to_owned().into())
}

fn url_of(request: &HttpRequest) -> Result<Url, HttpError> {
    Url::parse(&request.uri().to_string()).map_err(permanent)
}

fn parameter(url: &Url, name: &str) -> Option<String> {
    url.query_pairs().find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
}

fn without_parameters(url: &Url, names: &[&str]) -> Url {
    let kept = url.query_pairs().filter(|(name, _)| !names.contains(&name.as_ref()));
    let query = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(kept).finish();

    let mut result = url.clone();
    result.set_query(Some(query.as_str()).filter(|query| !query.is_empty()));
    result
}

/// The URL of a blob in the container of a listing, with the listing's shared access signature.
fn blob_url(listing: &Url, name: &str) -> Url {
    let mut url = without_parameters(listing, &listing::PARAMETERS);
    if let Ok(mut segments) = url.path_segments_mut() {
        segments.extend(name.split('/'));
    }
    url
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_azure_would_change_are_rejected() {
        for path in ["/c/t/firm=Inc./part-0.json", "/c/t/a%5Cb", "/c/t/file."] {
            assert!(check_names(path).is_err(), "{path}");
        }
        // Spark escapes a backslash in a partition value, so the name has `%5C` itself.
        for path in ["/c/t/.hidden/a.b", "/c/t/k=a%255Cb/part-0.json"] {
            assert!(check_names(path).is_ok(), "{path}");
        }
    }

    #[test]
    fn the_url_of_a_blob_keeps_only_the_signature_of_a_listing() {
        let url = |query: &str| Url::parse(&format!("http://h/account/c?restype=container&comp=list{query}")).unwrap();
        assert_eq!(blob_url(&url("&prefix=a+b%2F"), "a b/50%").as_str(), "http://h/account/c/a%20b/50%25");
        assert_eq!(blob_url(&url("&marker=m&sig=a%2Bb"), "a").as_str(), "http://h/account/c/a?sig=a%2Bb");
    }
}
