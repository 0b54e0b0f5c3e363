//! The connection to a REST catalog: its configuration, routes and login, which sessions with the same properties and identity share.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_security::secret::Secret;
use andiron_store::aws_error;
use andiron_values::SparkError;
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::Instant;

use super::auth::{self, Auth};
use super::aws_service::AwsService;
use crate::Properties;
use crate::catalogs::aws::{Signing, is_sigv4};
use crate::catalogs::http::{self, Failure, Http, Response, failure, parse_url};
use crate::catalogs::limits::{CACHED_CLIENTS_MAX, CLIENT_AGE_MAX, PAGES_MAX};

const URI: &str = "uri";

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

static CLIENTS: Mutex<Vec<(Access, Instant, Arc<Client>)>> = Mutex::new(Vec::new());

/// How a session reaches a catalog. Jobs with the same properties can have different credentials of AWS.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Access {
    pub(super) properties: Properties,
    pub(super) signing: Option<Signing>,
}

pub(super) struct Client {
    /// The server's defaults, the user's properties and the server's overrides.
    pub(super) properties: Properties,
    /// Without a final slash.
    uri: String,
    http: Http,
    headers: HeaderMap,
    auth: Auth,
    signing: Option<Signing>,
    /// The routes, if the server lists them.
    endpoints: Vec<String>,
}

#[derive(Deserialize)]
struct Configuration {
    defaults: Option<NullableProperties>,
    overrides: Option<NullableProperties>,
    endpoints: Option<Vec<String>>,
}

type NullableProperties = BTreeMap<String, Option<String>>;

/// A request, by a route of the specification.
pub(super) struct Call<'a> {
    /// Such as `GET /v1/{prefix}/namespaces/{namespace}`.
    pub(super) route: &'static str,
    /// Where the catalog has said that it serves the route.
    pub(super) endpoint: Option<&'a str>,
    pub(super) namespace: &'a [String],
    pub(super) table: &'a str,
    pub(super) query: Vec<(&'static str, String)>,
    pub(super) headers: HeaderMap,
    pub(super) body: Option<String>,
}

impl<'a> Call<'a> {
    pub(super) fn new(route: &'static str, namespace: &'a [String], table: &'a str) -> Self {
        Self { route, endpoint: None, namespace, table, query: Vec::new(), headers: HeaderMap::new(), body: None }
    }

    pub(super) fn with_body(self, body: &Value) -> Self {
        Self { body: Some(body.to_string()), ..self }
    }
}

/// Messages repeat it, so it may have no query, which could hold a secret.
pub(super) fn catalog_uri(properties: &Properties) -> Result<String, SparkError> {
    let given = properties.get(URI).filter(|uri| !uri.contains(['?', '#']));
    let uri = given.map_or("", |uri| uri.trim().trim_end_matches('/'));
    parse_url(uri, URI).map(|_| uri.to_owned())
}

impl Client {
    pub(super) async fn shared(access: &Access) -> Result<Arc<Self>, SparkError> {
        CLIENTS.lock().retain(|(_, since, _)| since.elapsed() < CLIENT_AGE_MAX);
        if let Some((.., client)) = CLIENTS.lock().iter().find(|(known, ..)| known == access) {
            return Ok(Arc::clone(client));
        }
        let client = Arc::new(Self::connect(access).await?);

        let mut clients = CLIENTS.lock();
        if clients.len() >= CACHED_CLIENTS_MAX {
            clients.clear();
        }
        clients.push((access.clone(), Instant::now(), Arc::clone(&client)));
        Ok(client)
    }

    fn new(properties: Properties, signing: Option<Signing>) -> Result<Self, SparkError> {
        if signing.is_none() && is_sigv4(&properties) {
            return Err(SparkError::unsupported("SigV4 that only the Iceberg catalog asks for; set `rest.auth.type`"));
        }
        let uri = catalog_uri(&properties)?;
        let http = Http::new("the Iceberg catalog", &properties)?;
        let auth = Auth::new(&properties, &uri)?;
        let headers = http::headers(&properties)?;
        Ok(Self { properties, uri, http, headers, auth, signing, endpoints: Vec::new() })
    }

    async fn connect(access: &Access) -> Result<Self, SparkError> {
        let Access { properties: given, signing } = access;
        let first = Self::new(given.clone(), signing.clone())?;
        let mut call = Call::new(crate::catalogs::routes::CONFIG, &[], "");
        call.query.extend(given.get("warehouse").map(|warehouse| ("warehouse", warehouse.clone())));
        let Configuration { defaults, overrides, endpoints } = first.parse(&first.succeed(&call).await?)?;

        let mut merged = defaults.unwrap_or_default();
        // S3 Tables keeps the files in its region, but does not say so.
        if let Some(signing) = signing
            && AwsService::of(access) == Some(AwsService::S3Tables)
        {
            let region = signing.region.name().await.map_err(aws_error)?;
            merged.entry("s3.region".to_owned()).or_insert(Some(region));
        }
        merged.extend(given.iter().map(|(key, value)| (key.clone(), Some(value.clone()))));
        merged.extend(overrides.unwrap_or_default());
        let merged = merged.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        let mut client = Self::new(merged, signing.clone())?;
        client.endpoints = endpoints.unwrap_or_default();
        if auth::KEYS.iter().all(|key| client.properties.get(*key) == given.get(*key)) {
            client.auth = first.auth;
        }
        Ok(client)
    }

    /// The levels of a namespace as one parameter.
    pub(super) fn joined(&self, namespace: &[String]) -> String {
        let separator = self.properties.get("namespace-separator").map_or("%1F", String::as_str);
        namespace.join(&percent_encoding::percent_decode_str(separator).decode_utf8_lossy())
    }

    fn target(&self, call: &Call<'_>) -> Result<(Method, reqwest::Url), SparkError> {
        let (method, template) = call.route.split_once(' ').unwrap_or_default();
        let method = method.parse().map_err(SparkError::unexpected)?;
        if let Some(endpoint) = call.endpoint {
            return Ok((method, parse_url(&http::resolved(&self.uri, endpoint), "refresh-credentials-endpoint")?));
        }
        let segment = |name: &str| match name {
            // A URL would resolve these, also if they are escaped.
            "" | "." | ".." => Err(SparkError::illegal_argument(format!("`{name}` is not a name in a REST catalog."))),
            name => Ok(utf8_percent_encode(name, ESCAPED).to_string()),
        };

        let mut parts = vec![self.uri.clone()];
        for part in template.split('/').skip(1) {
            match part {
                "{prefix}" => parts.extend(self.properties.get("prefix").filter(|prefix| !prefix.is_empty()).cloned()),
                "{namespace}" => parts.push(segment(&self.joined(call.namespace))?),
                "{table}" => parts.push(segment(call.table)?),
                fixed => parts.push(fixed.to_owned()),
            }
        }
        let mut url = parse_url(&parts.join("/"), URI)?;
        if !call.query.is_empty() {
            url.query_pairs_mut().extend_pairs(&call.query);
            // Signers differ on whether `+` is a space.
            url.set_query(url.query().map(|query| query.replace('+', "%20")).as_deref());
        }
        Ok((method, url))
    }

    /// Fails if the server lists its routes, and not this one.
    fn check_route(&self, route: &str) -> Result<(), SparkError> {
        if self.endpoints.is_empty() || self.endpoints.iter().any(|listed| listed == route) {
            return Ok(());
        }
        Err(self.unknown_route(route))
    }

    fn unknown_route(&self, route: &str) -> SparkError {
        let is_read = |listed: &String| listed.starts_with("GET ") || listed.starts_with("HEAD ");
        let is_read_only = !self.endpoints.is_empty() && self.endpoints.iter().all(is_read);
        let state = if is_read_only { "is read-only and " } else { "" };
        let message = format!("The Iceberg catalog at {} {state}does not serve {route}.", self.uri);
        SparkError::plain(andiron_values::Exception::Unsupported, message)
    }

    /// A request whose token is refused has changed nothing, and is sent once more with a new one.
    pub(super) async fn send(&self, call: &Call<'_>) -> Result<Response, Failure> {
        if call.endpoint.is_none() {
            self.check_route(call.route)?;
        }
        let (method, url) = self.target(call)?;
        let mut is_renewed = false;
        loop {
            let mut headers = HeaderMap::new();
            let authorization = self.auth.header(&self.http, &self.headers).await?;
            headers.extend(authorization.clone().map(|value| (AUTHORIZATION, value)));
            headers.extend(self.headers.clone());
            headers.extend(call.headers.clone());
            // As in Iceberg, `header.*` cannot replace these. Glue has another Content-Type among its defaults.
            let json = HeaderValue::from_static("application/json");
            headers.insert(ACCEPT, json.clone());
            headers.insert(CONTENT_TYPE, json);

            let mut response = self
                .http
                .send((&method, &url), &headers, call.body.as_deref(), self.signing.as_ref(), method == Method::GET)
                .await?;
            if matches!(response.status, 401 | 419) && !is_renewed && self.auth.forget(authorization.as_ref()).await {
                is_renewed = true;
                continue;
            }
            if response.is_unknown_operation() {
                return Err(self.unknown_route(call.route).into());
            }
            let secrets = headers.values().filter(|value| value.is_sensitive());
            response
                .secrets
                .extend(secrets.filter_map(|value| value.to_str().ok()?.rsplit(' ').next()).map(Secret::new));
            return Ok(response);
        }
    }

    pub(super) async fn succeed(&self, call: &Call<'_>) -> Result<Response, SparkError> {
        let response = self.send(call).await?;
        if response.is_success() { Ok(response) } else { Err(self.refused(call, &response)) }
    }

    pub(super) fn refused(&self, call: &Call<'_>, response: &Response) -> SparkError {
        let path = self.target(call).map(|(method, url)| format!("{method} {}", url.path())).unwrap_or_default();
        response.error(format!("The Iceberg catalog at {} refused {path} ({}).", self.uri, response.reason()))
    }

    /// The message has no value from the body, which may hold credentials.
    pub(super) fn parse<T: DeserializeOwned>(&self, response: &Response) -> Result<T, SparkError> {
        serde_json::from_slice(&response.body).map_err(|error| {
            let (uri, line, column) = (&self.uri, error.line(), error.column());
            failure(format!("The response of {uri} is not that of an Iceberg catalog (line {line}, column {column})."))
        })
    }

    /// The elements of `field` on all pages; none if the namespace does not exist.
    pub(super) async fn list(&self, mut call: Call<'_>, field: &str) -> Result<Option<Vec<Value>>, SparkError> {
        let page_size = http::number(&self.properties, "rest-page-size")?;
        call.query.extend(page_size.map(|size| ("pageSize", size.to_string())));
        let (mut elements, mut token) = (Vec::new(), String::new());

        for _ in 0..PAGES_MAX {
            call.query.push(("pageToken", token.clone()));
            let response = self.send(&call).await?;
            call.query.pop();
            let mut page: BTreeMap<String, Value> = match response.status {
                404 if response.is_of_catalog() => return Ok(None),
                _ if response.is_success() => self.parse(&response)?,
                _ => return Err(self.refused(&call, &response)),
            };
            if let Some(Value::Array(found)) = page.remove(field) {
                elements.extend(found);
            }
            match page.remove("next-page-token") {
                Some(Value::String(next)) if !next.is_empty() && next == token => break,
                Some(Value::String(next)) if !next.is_empty() => token = next,
                _ => return Ok(Some(elements)),
            }
        }
        Err(failure(format!("A listing of the Iceberg catalog at {} does not end.", self.uri)))
    }
}
