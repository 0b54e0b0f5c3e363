//! As whom a catalog reaches AWS, by Iceberg's properties `client.*` and `rest.*`, and the signing of its requests.

use std::time::SystemTime;

use andiron_aws::{Credentials, Provider, Region, Role, Source, sigv4};
use andiron_security::secret::Secret;
use andiron_store::{aws_environment, aws_error};
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use reqwest::Request;
use reqwest::header::{AUTHORIZATION, HeaderName, HeaderValue};
use url::Position;

use crate::Properties;
use crate::catalogs::http::{header_value, number};
use crate::catalogs::limits::ROLE_DURATION_SECONDS;
use crate::catalogs::properties::{given, is_true};

pub(super) const REGION: &str = "client.region";
pub(super) const PROVIDER: &str = "client.credentials-provider";
pub(super) const FOR_S3_TABLES: &str =
    "use its REST catalog, with `type`=rest, its `uri`, `rest.auth.type`=sigv4 and `rest.signing-name`=s3tables";
const FACTORY: &str = "client.factory";
const DEFAULT_FACTORY: &str = "org.apache.iceberg.aws.AwsClientFactories$DefaultAwsClientFactory";
const ROLE_FACTORY: &str = "org.apache.iceberg.aws.AssumeRoleAwsClientFactory";
const ROLE_ARN: &str = "client.assume-role.arn";
const REST_REGION: &str = "rest.signing-region";

/// The role of `client.assume-role.*`. Its region is also that of the catalog and of the bucket.
pub(super) fn role(properties: &Properties) -> Result<Option<Role>, SparkError> {
    match given(properties, FACTORY).filter(|class| *class != DEFAULT_FACTORY) {
        Some(ROLE_FACTORY) => {}
        Some(class) => {
            return Err(SparkError::unsupported(format!("the class {class} in `{FACTORY}` of an Iceberg catalog")));
        }
        None if given(properties, ROLE_ARN).is_some() => {
            return Err(SparkError::unsupported(format!("`{ROLE_ARN}` without `{FACTORY}`={ROLE_FACTORY}")));
        }
        None => return Ok(None),
    }

    let text = |key: &str| given(properties, key).map(str::to_owned);
    let required = |key: &str| {
        text(key).ok_or_else(|| SparkError::illegal_argument(format!("{ROLE_FACTORY} needs the property `{key}`.")))
    };
    let seconds = number(properties, "client.assume-role.timeout-sec")?.unwrap_or(ROLE_DURATION_SECONDS);
    Ok(Some(Role {
        arn: required(ROLE_ARN)?,
        sts_region: Some(required("client.assume-role.region")?),
        external_id: text("client.assume-role.external-id"),
        session_name: text("client.assume-role.session-name"),
        duration_seconds: Some(seconds.into()),
        ..Role::default()
    }))
}

fn source(conf: &Conf, properties: &Properties) -> Result<Source, SparkError> {
    let environment = aws_environment(conf);
    let base = match given(properties, PROVIDER) {
        Some(class) => Source::of_class(class, &environment).map_err(aws_error)?.ok_or_else(|| {
            SparkError::illegal_argument(format!("The class {class} in `{PROVIDER}` finds no credentials."))
        })?,
        None => Source::default_chain(&environment).map_err(aws_error)?,
    };
    match role(properties)? {
        Some(role) => base.assuming(role, &environment).map_err(aws_error),
        None => Ok(base),
    }
}

/// The region of the properties, or else of the variables or the profile.
fn named_region(conf: &Conf, properties: &Properties) -> Result<Option<String>, SparkError> {
    let of_role = role(properties)?.and_then(|role| role.sts_region);
    match of_role.or_else(|| given(properties, REGION).map(str::to_owned)) {
        Some(region) => Ok(Some(region)),
        None => aws_environment(conf).region().map_err(aws_error),
    }
}

/// The named region, or else the machine's. The error names the property `key`.
fn region(conf: &Conf, named: Option<String>, key: &str) -> Result<Region, SparkError> {
    if let Some(name) = named {
        return Ok(Region::Named(name));
    }
    let missing =
        format!("The catalog needs a region of AWS. Set the variable AWS_REGION, or `{key}` of an Iceberg catalog.");
    Region::of_machine(&aws_environment(conf), missing).map_err(aws_error)
}

/// Whether the properties of a REST catalog ask for signatures.
pub(super) fn is_sigv4(properties: &Properties) -> bool {
    is_true(properties, "rest.sigv4-enabled")
        || given(properties, "rest.auth.type").is_some_and(|kind| kind.eq_ignore_ascii_case("sigv4"))
}

/// The identity and the scope of signatures.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Signing {
    source: Source,
    pub(super) region: Region,
    pub(super) service: String,
}

impl Signing {
    pub(super) fn of_glue(conf: &Conf, properties: &Properties) -> Result<Self, SparkError> {
        // AWS's examples have `glue.region`, which Apache Iceberg does not read.
        let region = match (named_region(conf, properties), given(properties, "glue.region")) {
            (Err(_) | Ok(None), Some(named)) => Region::Named(named.to_owned()),
            (Ok(Some(used)), Some(named)) if used != named => {
                return Err(SparkError::unsupported(format!(
                    "`glue.region`={named} in the region {used} (set `{REGION}` or AWS_REGION)"
                )));
            }
            (used, _) => region(conf, used?, REGION)?,
        };
        Ok(Self { source: source(conf, properties)?, region, service: "glue".to_owned() })
    }

    /// None unless the properties ask for signatures.
    pub(super) fn of_rest(conf: &Conf, properties: &Properties) -> Result<Option<Self>, SparkError> {
        if !is_sigv4(properties) {
            return Ok(None);
        }
        let region = match given(properties, REST_REGION) {
            Some(region) => Region::Named(region.to_owned()),
            None => region(conf, named_region(conf, properties)?, REST_REGION)?,
        };
        let source = match (given(properties, "rest.access-key-id"), given(properties, "rest.secret-access-key")) {
            (Some(id), Some(key)) => Source::Keys(Credentials::new(id, key, given(properties, "rest.session-token"))),
            (None, None) => source(conf, properties)?,
            _ => {
                return Err(SparkError::illegal_argument(
                    "Set both or neither of `rest.access-key-id` and `rest.secret-access-key`.",
                ));
            }
        };
        let service = given(properties, "rest.signing-name").unwrap_or("execute-api").to_owned();
        Ok(Some(Self { source, region, service }))
    }

    /// The service has refused the credentials.
    pub(super) fn on_refusal(&self) {
        Provider::of(&self.source).on_refusal();
    }

    /// Signs one attempt of a request. Returns the values that no message may repeat.
    pub(super) async fn sign(&self, request: &mut Request, body: &str) -> Result<Vec<Secret>, SparkError> {
        let region = self.region.name().await.map_err(aws_error)?;
        let credentials = Provider::of(&self.source).credentials().await.map_err(aws_error)?;
        // As in Iceberg, a token for the catalog itself moves to another header.
        if let Some(token) = request.headers_mut().remove(AUTHORIZATION) {
            request.headers_mut().insert("original-authorization", token);
        }
        let digest = HeaderValue::try_from(sigv4::sha256_hex(body.as_bytes())).map_err(SparkError::unexpected)?;
        request.headers_mut().insert("x-amz-content-sha256", digest);

        let headers = request.headers().iter().filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)));
        let headers = Vec::from_iter(headers.filter(|(name, _)| name.starts_with("x-amz-") || *name == "content-type"));
        let time = SystemTime::now();
        let signer = sigv4::Signer { credentials: &credentials, region: &region, service: &self.service, time };
        let added = signer.headers(&sigv4::Request {
            method: request.method().as_str(),
            host: &request.url()[Position::BeforeHost..Position::AfterPort],
            target: &request.url()[Position::BeforePath..Position::AfterQuery],
            headers: &headers,
            body: body.as_bytes(),
        });

        let mut secrets = Vec::new();
        for (name, value) in added {
            let header = HeaderName::try_from(name.as_str()).map_err(SparkError::unexpected)?;
            request.headers_mut().insert(header, header_value(value.expose(), &name)?);
            if name != "x-amz-date" {
                secrets.push(value);
            }
        }
        Ok(secrets)
    }
}
