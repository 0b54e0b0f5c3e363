//! Translates the properties of Iceberg's FileIO for S3, Azure and Google to the settings of Hadoop, which `store` reads.

#[cfg(test)]
mod tests;

use andiron_store::{Remote, Service};
use andiron_values::SparkError;
use andiron_values::conf::Conf;

use crate::Properties;
use crate::catalogs::aws::{self, PROVIDER, REGION};
use crate::catalogs::properties::{given, is_true};
use crate::catalogs::property_table::{self, Scope};
use crate::io::settings::{FileSettings, Operation, Rejection};

const HADOOP_FILE_IO: &str = "org.apache.iceberg.hadoop.HadoopFileIO";

const S3_ENDPOINT: &str = "s3.endpoint";
const S3_PATH_STYLE: &str = "s3.path-style-access";
/// The name that clients in other languages than Java read.
const S3_REGION: &str = "s3.region";
const GCS_ENDPOINT: &str = "gcs.service.host";
const S3_SESSION_TOKEN: &str = "s3.session-token";
const S3_ACCESS_KEY: &str = "s3.access-key-id";
const S3_SECRET_KEY: &str = "s3.secret-access-key";
const S3_CROSS_REGION: &str = "s3.cross-region-access-enabled";
const S3_DELETE_ENABLED: &str = "s3.delete-enabled";
const S3_SSE_TYPE: &str = "s3.sse.type";
const S3_REMOTE_SIGNING: &str = "s3.remote-signing-enabled";
/// Followed by an account.
const ADLS_SAS_TOKEN: &str = "adls.sas-token.";
const ADLS_TOKEN: &str = "adls.token";
const GCS_TOKEN: &str = "gcs.oauth2.token";

const S3_CREDENTIALS: [&str; 3] = [S3_ACCESS_KEY, S3_SECRET_KEY, S3_SESSION_TOKEN];

/// The settings of encryption below `fs.s3a.`, by their current and their older names.
const ENCRYPTION_SETTINGS: [&str; 4] =
    ["encryption.algorithm", "encryption.key", "server-side-encryption-algorithm", "server-side-encryption.key"];

/// Properties with the setting below `fs.s3a.` that means the same. A later line prevails.
const S3_SETTINGS: [(&str, &str); 8] = [
    (S3_ENDPOINT, "endpoint"),
    (S3_PATH_STYLE, "path.style.access"),
    (S3_REGION, "endpoint.region"),
    (REGION, "endpoint.region"),
    (S3_ACCESS_KEY, "access.key"),
    (S3_SECRET_KEY, "secret.key"),
    (S3_SESSION_TOKEN, "session.token"),
    ("s3.sse.key", "encryption.key"),
];

/// The scopes of the table of properties that concern files, each with its store and the operation that it rejects.
const FILE_SCOPES: [(Scope, Option<Service>, Operation); 6] = [
    (Scope::Files, None, Operation::Read),
    (Scope::S3, Some(Service::S3), Operation::Read),
    (Scope::S3Writes, Some(Service::S3), Operation::Write),
    (Scope::Azure, Some(Service::Azure), Operation::Read),
    (Scope::Gcs, Some(Service::Gcs), Operation::Read),
    (Scope::GcsWrites, Some(Service::Gcs), Operation::Write),
];

/// The session's settings, with what the properties of a catalog or table say about stores. A property that is not supported
/// fails later, at the first file that it affects, since a catalog may have tables in several clouds and clients that only read.
pub(crate) fn settings(session: &Conf, properties: &Properties) -> FileSettings {
    let conf = session.clone();
    for (key, value) in properties {
        if let Some(key) = key.strip_prefix("hadoop.") {
            conf.insert(key, value);
        }
    }

    let mut rejections = rejections(properties);
    if let Err(error) = s3(&conf, properties) {
        rejections.push(Rejection { service: Some(Service::S3), operation: Operation::Read, error });
    }
    azure(&conf, properties);
    gcs(&conf, properties);

    let deletes_in_s3 = given(properties, S3_DELETE_ENABLED).is_none() || is_true(properties, S3_DELETE_ENABLED);
    FileSettings { conf, rejections, deletes_in_s3 }
}

fn rejections(properties: &Properties) -> Vec<Rejection> {
    let mut properties = properties.clone();
    // With keys, requests need no signature from the catalog.
    if properties.contains_key(S3_ACCESS_KEY) {
        properties.remove(S3_REMOTE_SIGNING);
    }

    let mut rejections = Vec::new();
    for (scope, service, operation) in FILE_SCOPES {
        if let Err(error) = property_table::check(&properties, scope) {
            rejections.push(Rejection { service, operation, error });
        }
    }
    rejections
}

fn uses_hadoop(properties: &Properties) -> bool {
    given(properties, "io-impl") == Some(HADOOP_FILE_IO)
}

/// The session's settings for a catalog of AWS. Its default is Iceberg's `S3FileIO`, which reads none of Hadoop's.
pub(crate) fn for_aws(session: &Conf, properties: &Properties) -> Conf {
    let conf = session.clone();
    if !uses_hadoop(properties) {
        for key in conf.all().keys().filter(|key| key.trim_start_matches("spark.hadoop.").starts_with("fs.s3")) {
            conf.unset(key);
        }
    }
    conf
}

/// Adds what a catalog says about one table. A key replaces the session token of an earlier one.
pub(crate) fn overlay(properties: &mut Properties, later: Properties) {
    if later.contains_key(S3_ACCESS_KEY) {
        properties.remove(S3_SESSION_TOKEN);
    }
    if later.contains_key(S3_REGION) {
        properties.remove(REGION);
    }
    properties.extend(later);
}

/// Whether a property is a part of the credentials that catalogs vend.
fn is_credential(key: &str) -> bool {
    S3_CREDENTIALS.contains(&key) || key.starts_with(ADLS_SAS_TOKEN) || [ADLS_TOKEN, GCS_TOKEN].contains(&key)
}

pub(crate) fn has_credentials(properties: &Properties) -> bool {
    properties.keys().any(|key| is_credential(key))
}

pub(crate) fn without_credentials(mut properties: Properties) -> Properties {
    properties.retain(|key, _| !is_credential(key));
    properties
}

pub(crate) fn without_s3_credentials(mut properties: Properties) -> Properties {
    properties.retain(|key, _| !S3_CREDENTIALS.contains(&key.as_str()));
    properties
}

/// The properties by which other programs find a store. They have no credentials.
pub(crate) fn address(store: &Remote) -> Properties {
    let (url, endpoint) = (store.url(), store.endpoint());
    let of_azure = format!("adls.connection-string.{}", url.host_str().unwrap_or_default());
    let properties = match (url.scheme(), store.region()) {
        (_, region @ Some(_)) => vec![
            (S3_ENDPOINT, endpoint),
            (S3_PATH_STYLE, Some((!store.has_bucket_in_host()).to_string())),
            (REGION, region.clone()),
            (S3_REGION, region),
        ],
        ("gs", _) => vec![(GCS_ENDPOINT, endpoint)],
        // Readers derive the usual endpoint from a path.
        _ => vec![(&*of_azure, endpoint.filter(|endpoint| !endpoint.contains(".blob.")))],
    };
    properties.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

fn s3(conf: &Conf, properties: &Properties) -> Result<(), SparkError> {
    // A setting for one bucket would prevail.
    let of_buckets: Vec<String> = conf.all().into_keys().filter(|key| key.contains("fs.s3a.bucket.")).collect();
    let set = |name: &str, value: &str| {
        of_buckets.iter().filter(|key| key.ends_with(&format!(".{name}"))).for_each(|key| conf.unset(key));
        conf.insert(format!("fs.s3a.{name}"), value);
    };

    if !uses_hadoop(properties) && (properties.contains_key(S3_ACCESS_KEY) || properties.contains_key(S3_ENDPOINT)) {
        // S3FileIO does not read the settings of EMR's file system, and neither does S3A, to which it is translated.
        conf.insert("fs.s3.impl", "org.apache.hadoop.fs.s3a.S3AFileSystem");
    }
    if properties.contains_key(S3_ACCESS_KEY) {
        // Nothing of the session's credentials may be mixed with these.
        set("secret.key", "");
        set("session.token", "");
    }
    if !uses_hadoop(properties) && given(properties, S3_SSE_TYPE).is_some() {
        // Nor may the session's key encrypt what the catalog wants encrypted otherwise.
        ENCRYPTION_SETTINGS.into_iter().for_each(|name| set(name, ""));
    }
    for (property, name) in S3_SETTINGS {
        properties.get(property).into_iter().for_each(|value| set(name, value));
    }
    if given(properties, S3_CROSS_REGION).is_some() {
        set("cross.region.access.enabled", &is_true(properties, S3_CROSS_REGION).to_string());
    }
    let set_provider = |class: &str| {
        set("aws.credentials.provider", class);
        for name in ["assumed.role.arn", "auth.profile.name", "auth.profile.file"] {
            set(name, "");
        }
    };
    // Hadoop's file systems do not use Iceberg's clients.
    let role = aws::role(properties)?.filter(|_| !uses_hadoop(properties));
    let provider = given(properties, PROVIDER).filter(|_| !uses_hadoop(properties));
    if properties.contains_key(S3_ACCESS_KEY) {
        set_provider("SimpleAWSCredentialsProvider");
    } else if let Some(role) = role {
        let region = role.sts_region.unwrap_or_default();
        set("endpoint.region", &region);
        set_provider("AssumedRoleCredentialProvider");
        set("assumed.role.credentials.provider", provider.unwrap_or("DefaultCredentialsProvider"));
        set("assumed.role.arn", &role.arn);
        set("assumed.role.external.id", &role.external_id.unwrap_or_default());
        set("assumed.role.session.name", &role.session_name.unwrap_or_default());
        set("assumed.role.session.duration", &role.duration_seconds.unwrap_or_default().to_string());
        set("assumed.role.sts.endpoint.region", &region);
        set("assumed.role.sts.endpoint", "");
        set("assumed.role.policy", "");
    } else if let Some(class) = provider {
        set_provider(class);
    }

    match given(properties, S3_SSE_TYPE).map(str::to_ascii_lowercase).as_deref() {
        Some("s3") => set("encryption.algorithm", "AES256"),
        Some("kms") => set("encryption.algorithm", "SSE-KMS"),
        Some("dsse-kms") => set("encryption.algorithm", "DSSE-KMS"),
        // The table of properties rejects all others but `none`.
        _ => {}
    }
    Ok(())
}

fn azure(conf: &Conf, properties: &Properties) {
    // An account's settings under its host name prevail over those under its name.
    let set = |name: &str, account: &str, value: &str| {
        conf.insert(format!("fs.azure.{name}.{account}"), value);
        if !account.contains('.') {
            conf.insert(format!("fs.azure.{name}.{account}.dfs.core.windows.net"), value);
        }
    };

    if let Some(token) = given(properties, ADLS_TOKEN) {
        // The token applies to each account without a type of authentication, so the session's types must go.
        for key in conf.all().keys().filter(|key| key.contains("fs.azure.account.auth.type")) {
            conf.unset(key);
        }
        conf.insert("fs.azure.account.oauth2.access.token", token);
    }

    let key_account = properties.get("adls.auth.shared-key.account.name");
    if let Some((account, key)) = key_account.zip(properties.get("adls.auth.shared-key.account.key")) {
        set("account.auth.type", account, "SharedKey");
        set("account.key", account, key);
    }
    for (key, value) in properties {
        if let Some(account) = key.strip_prefix(ADLS_SAS_TOKEN) {
            set("account.auth.type", account, "SAS");
            set("sas.fixed.token", account, value);
        } else if let Some(account) = key.strip_prefix("adls.connection-string.") {
            // Despite its name it is an endpoint. `store` uses the Blob service.
            set("endpoint", account, &value.replacen(".dfs.", ".blob.", 1));
        }
    }
}

fn gcs(conf: &Conf, properties: &Properties) {
    if let Some(endpoint) = properties.get(GCS_ENDPOINT) {
        conf.insert("fs.gs.storage.root.url", endpoint);
    }
    if let Some(token) = given(properties, GCS_TOKEN) {
        conf.insert("fs.gs.auth.access.token", token);
    }
    if is_true(properties, "gcs.no-auth") {
        conf.insert("fs.gs.auth.type", "UNAUTHENTICATED");
    }
}
