//! S3: the keys of Hadoop's S3A and the variables of the AWS SDKs.

mod identity;

use andiron_aws::{Provider, Source, region_of_host};
use andiron_values::SparkError;
use url::Url;

use self::identity::Identity;
use super::{
    ClientConfig, ClientSettings, Sources, endpoint_url, hadoop_value, is_true, present, value, without_final_slash,
};
use crate::client::{aws_error, generic};
use crate::region::{BucketRegion, regional_host};

pub(super) const CREDENTIAL_SETTINGS: &str = "fs.s3a.access.key and fs.s3a.secret.key";

/// In a configuration: a [`Source`] as JSON, so that a worker gets and renews its own credentials.
pub(super) const SOURCE: &str = "credentials_source";

/// In a configuration: present if requests must not follow the bucket to another region.
pub(super) const FIXED_REGION: &str = "fixed_region";

/// Settings that change who has access, where requests go or how objects are stored, each with the values that do not.
const REFUSED: &[(&str, &[&str])] = &[
    ("access.grants.enabled", &["false"]),
    ("accesspoint.arn", &[]),
    ("accesspoint.required", &["false"]),
    ("acl.default", &["Private"]),
    ("aws.credentials.provider.mapping", &[]),
    ("create.storage.class", &["standard"]),
    ("credentials.resolver", &[]),
    ("custom.signers", &[]),
    ("delegation.token.binding", &[]),
    ("encryption.context", &[]),
    ("endpoint.fips", &["false"]),
    ("http.signer.class", &[]),
    ("proxy.host", &[]),
    ("s3.client.factory.impl", &["DefaultS3ClientFactory"]),
    ("s3AccessGrants.enabled", &["false"]),
    ("security.credential.provider.path", &[]),
    ("signing-algorithm", &["AWSS3V4SignerType", "AWS4SignerType", "S3SignerType"]),
    ("stsAssumeRole.arn", &[]),
];

/// The same below `fs.s3.` for EMRFS, which serves `s3://` on EMR.
const REFUSED_OF_EMRFS: &[(&str, &[&str])] = &[
    ("authorization.roleMapping", &[]),
    ("canned.acl", &["Private"]),
    ("credentialsResolverClass", &[]),
    ("cse.enabled", &["false"]),
    ("s3AccessGrants.enabled", &["false"]),
    ("storageClass", &["STANDARD"]),
];

const EMRFS_ENCRYPTION: &str = "fs.s3.enableServerSideEncryption";

/// Settings for `s3://`, each with the one below `fs.s3a.` that is read in its place, and so must have the same value.
const EQUAL_IN_EMRFS: [(&str, &str); 7] = [
    ("fs.s3.access.key", "access.key"),
    ("fs.s3.awsAccessKeyId", "access.key"),
    ("fs.s3.endpoint", "endpoint"),
    ("fs.s3.serverSideEncryption.kms.keyId", "encryption.key"),
    ("fs.s3a.awsAccessKeyId", "access.key"),
    ("fs.s3n.awsAccessKeyId", "access.key"),
    ("fs.s3n.endpoint", "endpoint"),
];

struct Bucket<'a> {
    url: &'a Url,
    sources: &'a Sources<'a>,
}

pub(super) fn config(url: &Url, sources: &Sources<'_>) -> Result<ClientConfig, SparkError> {
    let bucket = Bucket { url, sources };
    for (name, allowed) in REFUSED {
        sources.refuse(url, bucket.keys(name), allowed)?;
    }
    let class = sources.setting([format!("fs.{}.impl", url.scheme())]);
    if class.map_or(url.scheme() == "s3", |class| !class.ends_with(".S3AFileSystem")) {
        bucket.check_emrfs()?;
    }

    let identity = bucket.identity()?;
    // Keys that are given have nothing to do with the profile.
    let uses_profile = !matches!(identity, Identity::Anonymous | Identity::Of(Source::Keys(_)));
    let mut config = bucket.address(uses_profile)?;
    config.extend(bucket.encryption()?);
    config.extend(identity.config());
    if bucket.setting("requester.pays.enabled").is_some_and(|value| is_true(&value)) {
        config.insert("request_payer", "true".to_owned());
    }
    if bucket.setting("cross.region.access.enabled").is_some_and(|value| value.eq_ignore_ascii_case("false")) {
        config.insert(FIXED_REGION, "true".to_owned());
    }
    Ok(config)
}

/// None for the configuration of another service.
pub(crate) fn region(config: &ClientSettings) -> Option<BucketRegion> {
    let configured = value(config, "region")?.to_owned();
    let endpoint = value(config, "endpoint")?;
    let url = match value(config, "virtual_hosted_style_request")? {
        "true" => endpoint.to_owned(),
        _ => format!("{endpoint}/{}", value(config, "bucket")?),
    };
    let is_followed = value(config, FIXED_REGION).is_none();
    Some(BucketRegion { configured, url: url.parse().ok()?, is_followed })
}

/// Whose credentials a configuration has, in words without a secret. None for the configuration of another service.
pub(crate) fn principal(config: &ClientSettings) -> Option<String> {
    value(config, "region")?;
    if value(config, "skip_signature").is_some() {
        return Some("anonymous access".to_owned());
    }
    match value(config, SOURCE) {
        Some(source) => serde_json::from_str::<Source>(source).ok().as_ref().map(Source::to_string),
        None if value(config, "token").is_some() => Some("a temporary access key".to_owned()),
        None => Some("an access key".to_owned()),
    }
}

/// None for keys and for no signature, which `object_store` reads from the configuration.
pub(super) fn source(config: &ClientSettings) -> object_store::Result<Option<Provider>> {
    if ["access_key_id", "skip_signature"].iter().any(|key| value(config, key).is_some()) {
        return Ok(None);
    }
    let source = serde_json::from_str(value(config, SOURCE).unwrap_or_default());
    let source: Source =
        source.map_err(|_| generic(SparkError::illegal_argument("The source of credentials is malformed.")))?;
    let source = source.in_this_process().map_err(|error| generic(aws_error(error)))?;
    Ok(Some(Provider::new(source)))
}

impl Bucket<'_> {
    /// The bucket's own key comes before that of all buckets, and hides it even with an empty value.
    fn keys(&self, name: &str) -> [String; 2] {
        let own = format!("fs.s3a.bucket.{}.{name}", self.url.authority());
        let is_cleared = hadoop_value(self.sources.conf, &own).is_some_and(|value| value.trim().is_empty());
        let general = if is_cleared { own.clone() } else { format!("fs.s3a.{name}") };
        [own, general]
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.sources.setting(self.keys(name))
    }

    fn check_emrfs(&self) -> Result<(), SparkError> {
        let keys = |name: &str| [format!("fs.s3.bucket.{}.{name}", self.url.authority()), format!("fs.s3.{name}")];
        for (name, allowed) in REFUSED_OF_EMRFS {
            self.sources.refuse(self.url, keys(name), allowed)?;
        }
        let provider = keys("customAWSCredentialsProvider");
        if self.sources.setting(&provider).is_some_and(|class| !self.has_identity_of(&class)) {
            self.sources.refuse(
                self.url,
                provider,
                &["DefaultAWSCredentialsProviderChain", "DefaultCredentialsProvider"],
            )?;
        }
        let refused = |key: &str, of_s3a: &str| {
            SparkError::unsupported(format!("the setting `{key}` (set fs.s3a.{of_s3a} to match it)"))
        };
        if self.sources.setting([EMRFS_ENCRYPTION]).is_some_and(|value| is_true(&value))
            && self.encryption()?.is_empty()
        {
            return Err(refused(EMRFS_ENCRYPTION, "encryption.algorithm"));
        }
        for (key, of_s3a) in EQUAL_IN_EMRFS {
            let Some(value) = self.sources.setting([key]) else { continue };
            let is_used_key = matches!(self.identity()?, Identity::Of(Source::Keys(keys)) if keys.key_id == value);
            if !is_used_key && self.setting(of_s3a) != Some(value) {
                return Err(refused(key, of_s3a));
            }
        }
        Ok(())
    }

    /// The endpoint, the region, and whether the bucket is in the host name or in the path.
    fn address(&self, uses_profile: bool) -> Result<ClientConfig, SparkError> {
        let name = self.url.authority();
        let scheme =
            if self.setting("connection.ssl.enabled").is_none_or(|value| is_true(&value)) { "https" } else { "http" };
        let of_hadoop = self.setting("endpoint");
        let mut given = of_hadoop.clone();
        if given.is_none() && !self.sources.environment.ignores_endpoints() {
            given = self.sources.variable(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"]);
        }
        if given.is_none() && uses_profile {
            given = self.sources.environment.endpoint("s3").map_err(aws_error)?;
        }
        if given.is_none() {
            self.sources.environment.check_public_endpoint("s3").map_err(aws_error)?;
        }
        let given = given.map(|text| endpoint_url(&text, scheme, "fs.s3a.endpoint")).transpose()?;

        let mut region = (self.setting("endpoint.region"))
            .or_else(|| region_of_host(given.as_ref()?.domain()?))
            .or_else(|| self.sources.variable(&["AWS_REGION", "AWS_DEFAULT_REGION"]));
        if region.is_none() && uses_profile {
            region = self.sources.environment.region().map_err(aws_error)?;
        }
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());

        let is_custom = given.is_some();
        // The global endpoint serves only the buckets of us-east-1 without a redirect.
        let mut endpoint = match given.filter(|url| url.domain() != Some("s3.amazonaws.com")) {
            Some(url) => url,
            None => {
                let host = regional_host(&region).ok_or_else(|| {
                    SparkError::illegal_argument(
                        "fs.s3a.endpoint.region or AWS_REGION is not the name of a region of AWS.",
                    )
                })?;
                endpoint_url(&host, scheme, "fs.s3a.endpoint.region")?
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
            let [own, general] = self.keys(current);
            let [older_own, older_general] = self.keys(older);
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
}
