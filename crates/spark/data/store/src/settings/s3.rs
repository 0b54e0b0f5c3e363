//! S3: the keys of Hadoop's S3A and the variables of the AWS SDKs.

use std::sync::Arc;

use andiron_security::secret::Secret;
use andiron_values::SparkError;
use object_store::aws::AwsCredential;
use object_store::client::HttpClient;
use url::Url;

use super::{
    ClientConfig, ClientSettings, Sources, class_name, endpoint_url, is_true, missing, present, value,
    without_final_slash,
};
use crate::client::credentials;

pub(super) const CREDENTIAL_SETTINGS: &str = "fs.s3a.access.key and fs.s3a.secret.key";

pub(super) const CONTAINER_TOKEN: &str = "container_authorization_token";
const CONTAINER_TOKEN_FILE: &str = "container_authorization_token_file";
const CONTAINER_FULL_URI: &str = "container_credentials_full_uri";
const CONTAINER_RELATIVE_URI: &str = "container_credentials_relative_uri";

/// Settings that change who has access, where requests go or how objects are stored, each with the values that do not.
const REFUSED: &[(&str, &[&str])] = &[
    ("accesspoint.arn", &[]),
    ("acl.default", &["Private"]),
    ("assumed.role.arn", &[]),
    ("create.storage.class", &["standard"]),
    ("custom.signers", &[]),
    ("delegation.token.binding", &[]),
    ("encryption.context", &[]),
    ("endpoint.fips", &["false"]),
    ("proxy.host", &[]),
    ("security.credential.provider.path", &[]),
    ("signing-algorithm", &["AWSS3V4SignerType", "AWS4SignerType"]),
];

/// The source that one of Hadoop's credential providers reads.
#[derive(Clone, Copy)]
enum Provider {
    Settings,
    Environment,
    WebIdentity,
    Container,
    Instance,
    Anonymous,
}

struct Bucket<'a> {
    url: &'a Url,
    sources: &'a Sources<'a>,
}

pub(super) fn config(url: &Url, sources: &Sources<'_>) -> Result<ClientConfig, SparkError> {
    let bucket = Bucket { url, sources };
    for (name, allowed) in REFUSED {
        sources.refuse(url, bucket.keys(name), allowed)?;
    }

    let mut config = bucket.address()?;
    config.extend(bucket.encryption()?);
    config.extend(bucket.credentials()?);
    if bucket.setting("requester.pays.enabled").is_some_and(|value| is_true(&value)) {
        config.insert("request_payer", "true".to_owned());
    }
    Ok(config)
}

/// The container's endpoint, if the configuration names one. `object_store` has the other sources.
pub(super) fn source(config: &ClientSettings, http: HttpClient) -> Option<credentials::Provider<AwsCredential>> {
    let of_ecs = value(config, CONTAINER_RELATIVE_URI).map(|path| format!("http://169.254.170.2{path}"));
    Some(Arc::new(credentials::Container {
        http,
        url: Secret::new(of_ecs.as_deref().or(value(config, CONTAINER_FULL_URI))?),
        token_file: value(config, CONTAINER_TOKEN_FILE).map(str::to_owned),
        token: value(config, CONTAINER_TOKEN).map(Secret::new),
    }))
}

impl Bucket<'_> {
    /// The bucket's own key comes before that of all buckets.
    fn keys(&self, name: &str) -> [String; 2] {
        [format!("fs.s3a.bucket.{}.{name}", self.url.authority()), format!("fs.s3a.{name}")]
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.sources.setting(self.keys(name))
    }

    /// The endpoint, the region, and whether the bucket is in the host name or in the path.
    fn address(&self) -> Result<ClientConfig, SparkError> {
        let name = self.url.authority();
        let scheme =
            if self.setting("connection.ssl.enabled").is_none_or(|value| is_true(&value)) { "https" } else { "http" };
        let of_hadoop = self.setting("endpoint");
        let given = of_hadoop
            .clone()
            .or_else(|| self.sources.variable(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"]));
        let given = given.map(|text| endpoint_url(&text, scheme, "fs.s3a.endpoint")).transpose()?;

        let region = (self.setting("endpoint.region"))
            .or_else(|| region_of(given.as_ref()?.domain()?))
            .or_else(|| self.sources.variable(&["AWS_REGION", "AWS_DEFAULT_REGION"]))
            .unwrap_or_else(|| "us-east-1".to_owned());

        let is_custom = given.is_some();
        // The global endpoint serves only the buckets of us-east-1 without a redirect.
        let mut endpoint = match given.filter(|url| url.domain() != Some("s3.amazonaws.com")) {
            Some(url) => url,
            None => {
                let country = if region.starts_with("cn-") { ".cn" } else { "" };
                endpoint_url(&format!("s3.{region}.amazonaws.com{country}"), scheme, "fs.s3a.endpoint.region")?
            }
        };

        // Hadoop's default is the host name. It cannot work for `localhost`, and is not that of the environment's
        // endpoint.
        let domain = endpoint.domain().unwrap_or_default().to_owned();
        let is_path_style = match self.setting("path.style.access") {
            Some(value) => is_true(&value),
            None => !domain.contains('.') || (is_custom && of_hadoop.is_none()),
        };
        let is_label = name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-');
        let is_in_host = !is_path_style
            && is_label
            && !domain.is_empty()
            && endpoint.set_host(Some(&format!("{name}.{domain}"))).is_ok();

        Ok(ClientConfig::from([
            ("bucket", name.to_owned()),
            ("region", region),
            ("endpoint", without_final_slash(&endpoint)),
            ("virtual_hosted_style_request", is_in_host.to_string()),
        ]))
    }

    fn encryption(&self) -> Result<ClientConfig, SparkError> {
        // Each setting has a current and an older name.
        let keys = |current: &str, older: &str| {
            let ([own, general], [older_own, older_general]) = (self.keys(current), self.keys(older));
            [own, older_own, general, older_general]
        };
        let algorithm = keys("encryption.algorithm", "server-side-encryption-algorithm");
        self.sources.refuse(self.url, algorithm.clone(), &["AES256", "SSE-KMS", "DSSE-KMS"])?;

        let kms_key = self.sources.setting(keys("encryption.key", "server-side-encryption.key"));
        let (header, kms_key) = match self.sources.setting(algorithm).map(|name| name.to_ascii_uppercase()).as_deref() {
            None => return Ok(ClientConfig::new()),
            Some("SSE-KMS") => ("aws:kms", kms_key),
            Some("DSSE-KMS") => ("aws:kms:dsse", kms_key),
            Some(_) => ("AES256", None),
        };
        Ok(present([("server_side_encryption", Some(header.to_owned())), ("sse_kms_key_id", kms_key)]))
    }

    /// The credentials of the first provider that has any.
    fn credentials(&self) -> Result<ClientConfig, SparkError> {
        let classes = self.setting("aws.credentials.provider");
        let classes = classes.as_deref().unwrap_or("SimpleAWSCredentialsProvider,DefaultCredentialsProvider");
        let classes = classes.split(',').map(class_name).filter(|class| !class.is_empty());

        for provider in classes.map(providers).collect::<Result<Vec<_>, _>>()?.concat() {
            if let Some(credentials) = self.provided(provider)? {
                return Ok(credentials);
            }
        }
        Err(missing(self.url, CREDENTIAL_SETTINGS))
    }

    fn provided(&self, provider: Provider) -> Result<Option<ClientConfig>, SparkError> {
        let variable = |name: &str| self.sources.variable(&[name]);
        let setting = |name: &str, of_s3: &str| self.setting(name).or_else(|| self.sources.setting([of_s3]));

        match provider {
            Provider::Settings => self.key_pair(
                [
                    setting("access.key", "fs.s3.awsAccessKeyId"),
                    setting("secret.key", "fs.s3.awsSecretAccessKey"),
                    self.setting("session.token"),
                ],
                CREDENTIAL_SETTINGS,
            ),
            Provider::Environment => self.key_pair(
                ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"].map(variable),
                "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            ),
            Provider::WebIdentity => match (variable("AWS_WEB_IDENTITY_TOKEN_FILE"), variable("AWS_ROLE_ARN")) {
                (None, _) => Ok(None),
                (Some(_), None) => Err(missing(self.url, "both AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN")),
                (file, role) => Ok(Some(present([
                    ("web_identity_token_file", file),
                    ("role_arn", role),
                    ("role_session_name", variable("AWS_ROLE_SESSION_NAME")),
                    ("endpoint_url_sts", variable("AWS_ENDPOINT_URL_STS")),
                ]))),
            },
            Provider::Container => {
                let config = present([
                    (CONTAINER_RELATIVE_URI, variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")),
                    (CONTAINER_FULL_URI, variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")),
                    (CONTAINER_TOKEN_FILE, variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")),
                    (CONTAINER_TOKEN, variable("AWS_CONTAINER_AUTHORIZATION_TOKEN")),
                ]);
                if config.contains_key(CONTAINER_RELATIVE_URI) || config.contains_key(CONTAINER_FULL_URI) {
                    Ok(Some(config))
                } else if config.is_empty() {
                    Ok(None)
                } else {
                    Err(missing(self.url, "AWS_CONTAINER_CREDENTIALS_FULL_URI beside the container's token"))
                }
            }
            // The machine's role must not stand in for the profile that the user chose.
            Provider::Instance if variable("AWS_PROFILE").is_some() => Err(SparkError::unsupported(format!(
                "credentials from the profile in AWS_PROFILE (set {CREDENTIAL_SETTINGS})"
            ))),
            Provider::Instance if variable("AWS_EC2_METADATA_DISABLED").is_some_and(|value| is_true(&value)) => {
                Ok(None)
            }
            Provider::Instance => {
                let endpoint = self.sources.variable(&["AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_METADATA_ENDPOINT"]);
                Ok(Some(present([("metadata_endpoint", endpoint.map(|url| url.trim_end_matches('/').to_owned()))])))
            }
            Provider::Anonymous => Ok(Some(ClientConfig::from([("skip_signature", "true".to_owned())]))),
        }
    }

    /// Half of a pair is an error, so that a misspelt key does not select other credentials.
    fn key_pair(&self, values: [Option<String>; 3], names: &str) -> Result<Option<ClientConfig>, SparkError> {
        match values {
            [None, None, _] => Ok(None),
            [id @ Some(_), secret @ Some(_), token] => {
                Ok(Some(present([("access_key_id", id), ("secret_access_key", secret), ("token", token)])))
            }
            _ => Err(missing(self.url, &format!("both {names}"))),
        }
    }
}

/// The providers that a class of Hadoop or of the AWS SDKs corresponds to.
fn providers(class: &str) -> Result<&'static [Provider], SparkError> {
    use Provider::{Anonymous, Container, Environment, Instance, Settings, WebIdentity};

    Ok(match class {
        "SimpleAWSCredentialsProvider" | "TemporaryAWSCredentialsProvider" => &[Settings],
        "EnvironmentVariableCredentialsProvider" => &[Environment],
        "WebIdentityTokenCredentialsProvider" | "WebIdentityTokenFileCredentialsProvider" => &[WebIdentity],
        "ContainerCredentialsProvider" => &[Container],
        "InstanceProfileCredentialsProvider" => &[Instance],
        "IAMInstanceCredentialsProvider" | "EC2ContainerCredentialsProviderWrapper" => &[Container, Instance],
        "DefaultAWSCredentialsProviderChain" | "DefaultCredentialsProvider" => {
            &[Environment, WebIdentity, Container, Instance]
        }
        "AnonymousAWSCredentialsProvider" | "AnonymousCredentialsProvider" => &[Anonymous],
        _ => return Err(SparkError::unsupported(format!("the class {class} in `fs.s3a.aws.credentials.provider`"))),
    })
}

/// The region in a host name such as `s3.eu-west-1.amazonaws.com` or `s3-eu-west-1.amazonaws.com`.
fn region_of(host: &str) -> Option<String> {
    let labels = host.trim_end_matches(".cn").strip_suffix(".amazonaws.com")?;
    let label = labels.trim_end_matches(".vpce").rsplit('.').next()?.trim_start_matches("s3-");
    (label.matches('-').count() >= 2).then(|| label.to_owned())
}
