//! Adapts the HTTP messages of `object_store` to Google Cloud Storage.

use andiron_values::SparkError;
use async_trait::async_trait;
use hyper::header::CONTENT_ENCODING;
use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService};
use percent_encoding::percent_decode_str;

use super::Connector;
use crate::aliases::http::permanent;

/// Creates the adapters of one bucket.
#[derive(Debug)]
pub(crate) struct GcsConnector(pub(crate) Connector);

impl HttpConnector for GcsConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let Self(connector) = self;
        Ok(HttpClient::new(Adapter { transport: connector.connect(options)? }))
    }
}

#[derive(Debug)]
struct Adapter {
    transport: HttpClient,
}

#[async_trait]
impl HttpService for Adapter {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // Every copy of Andiron's must replace its target, so that it can be repeated. `object_store` 0.13 sends this
        // condition with just those copies: https://github.com/apache/arrow-rs-object-store/pull/713
        if request.headers().contains_key("x-goog-copy-source") {
            request.headers_mut().remove("x-goog-if-generation-match");
        }

        let is_read = request.method().is_safe();
        let uri = request.uri().clone();
        let response = self.transport.execute(request).await?;
        if is_read {
            check_encoding(uri.path(), &response).map_err(permanent)?;
        }
        Ok(response)
    }
}

/// Cloud Storage decompresses an object that has `Content-Encoding: gzip`, and then ignores ranges and sends more bytes
/// than it lists. If the object also has `Cache-Control: no-transform`, it stays compressed, which only its name can
/// tell a reader. Hadoop's connector rejects such objects by default too.
fn check_encoding(encoded_path: &str, response: &HttpResponse) -> Result<(), SparkError> {
    let is_gzip = |header: &str| response.headers().get(header).is_some_and(|value| value == "gzip");
    if !is_gzip("x-goog-stored-content-encoding") {
        return Ok(());
    }

    let path = percent_decode_str(encoded_path).decode_utf8_lossy();
    if is_gzip(CONTENT_ENCODING.as_str()) && path.ends_with(".gz") {
        return Ok(());
    }
    Err(SparkError::unsupported(format!(
        "the object gs:/{path}, which has `Content-Encoding: gzip` (remove that metadata, and end its name with .gz)"
    )))
}
