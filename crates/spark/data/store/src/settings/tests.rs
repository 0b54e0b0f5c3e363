//! From settings and variables to the configuration of a client. Nothing here sends a request.

use andiron_aws::Environment;
use andiron_values::conf::Conf;
use url::Url;

use super::{Service, Sources};
use crate::Location;

const KEYS: &str = "fs.s3a.access.key=id fs.s3a.secret.key=hidden";
const CONTAINER: &str = "abfss://data@acme.dfs.core.windows.net";

/// From `key=value` words. Those in capitals serve as the environment.
fn conf(words: &str) -> Conf {
    let conf = Conf::default();
    words.split_whitespace().filter_map(|word| word.split_once('=')).for_each(|(key, value)| conf.insert(key, value));
    conf
}

/// The configuration as `key=value` words, or the error.
fn configured(url: &str, words: &str) -> String {
    let (url, conf) = (Url::parse(url).unwrap(), conf(words));
    let service = Service::of(url.scheme()).unwrap();
    let sources = Sources { conf: &conf, environment: Environment::new(|name| conf.get(name)) };
    match service.config(&url, &sources) {
        Ok(config) => {
            // `object_store` must know every key.
            let settings = config.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).collect();
            let built = service.build(&settings, service.connector(String::new(), &settings));
            assert!(!matches!(built, Err(object_store::Error::UnknownConfigurationKey { .. })), "{words}");
            config.iter().map(|(key, value)| format!("{key}={value} ")).collect()
        }
        Err(error) => error.to_string(),
    }
}

fn check(url: &str, common: &str, cases: &[(&str, &str)]) {
    for (words, expected) in cases {
        let actual = configured(url, &format!("{common} {words}"));
        assert!(actual.contains(expected), "{words}: {actual}");
    }
}

#[test]
fn the_address_of_s3_follows_hadoop() {
    check(
        "s3a://b",
        KEYS,
        &[
            ("", "endpoint=https://b.s3.us-east-1.amazonaws.com "),
            ("AWS_REGION=eu-west-1 fs.s3a.endpoint=s3.amazonaws.com", "endpoint=https://b.s3.eu-west-1.amazonaws.com "),
            ("fs.s3a.endpoint.region=eusc-de-east-1", ".s3.eusc-de-east-1.amazonaws.eu "),
            ("AWS_USE_FIPS_ENDPOINT=true", "give the FIPS endpoint in AWS_ENDPOINT_URL_S3"),
            ("AWS_USE_FIPS_ENDPOINT=true fs.s3a.endpoint=s3-fips.us-west-2.amazonaws.com", "region=us-west-2 "),
            ("fs.s3a.endpoint=s3-eu-west-2.amazonaws.com", "region=eu-west-2 "),
            (
                "spark.hadoop.fs.s3a.endpoint=minio:9000 fs.s3a.connection.ssl.enabled=false",
                "endpoint=http://minio:9000 ",
            ),
            ("fs.s3a.endpoint=http://127.0.0.1:1/ fs.s3a.path.style.access=false", "endpoint=http://127.0.0.1:1 "),
            ("fs.s3a.endpoint=store.test", "endpoint=https://b.store.test "),
            ("fs.s3a.endpoint=store.test fs.s3a.path.style.access=true", "endpoint=https://store.test "),
            ("AWS_ENDPOINT_URL=http://store.test", "endpoint=http://store.test "),
            ("fs.s3a.endpoint=all spark.hadoop.fs.s3a.bucket.b.endpoint=own", "endpoint=https://own "),
            ("fs.s3a.endpoint=all fs.s3a.bucket.b.endpoint=", "endpoint=https://b.s3.us-east-1."),
            ("AWS_ENDPOINT_URL=all AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true", "endpoint=https://b.s3.us-east-1."),
            ("fs.s3a.endpoint=http://user:hidden@host", "must have the form"),
        ],
    );
}

#[test]
fn the_first_provider_with_credentials_is_used() {
    check(
        "s3://b",
        "AWS_ACCESS_KEY_ID=env AWS_SECRET_ACCESS_KEY=s AWS_SESSION_TOKEN=t",
        &[
            ("", "access_key_id=env "),
            (KEYS, "secret_access_key=hidden virtual"),
            ("fs.s3a.access.key=id", "set both fs.s3a.access.key and fs.s3a.secret.key"),
            (
                "fs.s3a.aws.credentials.provider=SimpleAWSCredentialsProvider,IAMInstanceCredentialsProvider",
                "access_key_id=env ",
            ),
            ("fs.s3a.access.key=env fs.s3a.secret.key=s", "token=t "),
            ("fs.s3n.awsAccessKeyId=env", "access_key_id=env "),
            (
                &format!("{KEYS} fs.s3a.session.token=t fs.s3a.bucket.b.access.key=own"),
                "secret_access_key=hidden virtual",
            ),
        ],
    );
    check(
        "s3://b",
        "",
        &[
            ("AWS_EC2_METADATA_DISABLED=true", "are missing"),
            ("fs.s3a.aws.credentials.provider=org.apache.hadoop.fs.s3a.SimpleAWSCredentialsProvider", "are missing"),
            ("fs.s3a.aws.credentials.provider=com.example.DefaultCredentialsProvider", "the class com.example.Default"),
            (
                "fs.s3a.aws.credentials.provider=SimpleAWSCredentialsProvider,AnonymousAWSCredentialsProvider",
                "skip_signature=true",
            ),
            ("AWS_ACCESS_KEY=old AWS_SECRET_KEY=s", "access_key_id=old "),
            ("AWS_DEFAULT_PROFILE=dev", "The AWS profile `dev`"),
            ("AWS_PROFILE=dev", "The AWS profile `dev`"),
            ("AWS_WEB_IDENTITY_TOKEN_FILE=/t AWS_ROLE_ARN=r", r#""arn":"r""#),
            ("AWS_WEB_IDENTITY_TOKEN_FILE=/t", "set both AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN"),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=/t", "set AWS_CONTAINER_CREDENTIALS_FULL_URI"),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI=https://u AWS_CONTAINER_AUTHORIZATION_TOKEN=t", r#""token":"t""#),
        ],
    );
}

#[test]
fn encryption_and_roles_are_honoured_or_refused() {
    check(
        "s3a://b",
        KEYS,
        &[
            ("fs.s3a.server-side-encryption-algorithm=AES256", "server_side_encryption=AES256 "),
            ("fs.s3a.encryption.algorithm=SSE-KMS fs.s3a.encryption.key=k", "=aws:kms sse_kms_key_id=k "),
            ("fs.s3a.encryption.algorithm=SSE-C", "`fs.s3a.encryption.algorithm`"),
            ("fs.s3a.bucket.b.assumed.role.arn=r", "`fs.s3a.bucket.b.assumed.role.arn`"),
            ("fs.s3a.bucket.other.assumed.role.arn=r", "bucket=b "),
            ("fs.s3a.signing-algorithm=S3SignerType", "bucket=b "),
            ("fs.s3a.signing-algorithm=Custom", "`fs.s3a.signing-algorithm`"),
            ("fs.s3a.aws.credentials.provider=com.acme.Vault", "the class com.acme.Vault"),
            ("hadoop.security.credential.provider.path=jceks://x", "`hadoop.security.credential.provider.path`"),
        ],
    );
}

#[test]
fn azure_takes_keys_tokens_and_principals() {
    let principal = "fs.azure.account.auth.type=OAuth fs.azure.account.oauth2.client.id=i fs.azure.account.oauth2.client.secret=s \
                     fs.azure.account.oauth2.client.endpoint=https://login.test/tenant/oauth2/token";
    check(
        CONTAINER,
        "",
        &[
            ("fs.azure.account.key.acme.dfs.core.windows.net=a2V5", "account_key=a2V5 "),
            ("fs.azure.account.key=a2V5", "endpoint=https://acme.blob.core.windows.net "),
            ("fs.azure.sas.data.acme.blob.core.windows.net=sig=x", "sas_token=sig=x "),
            ("fs.azure.account.auth.type=SAS fs.azure.account.key=a2V5", "set fs.azure.sas.fixed.token"),
            (
                "AZURE_STORAGE_CONNECTION_STRING=AccountName=acme;AccountKey=a2V5;BlobEndpoint=http://127.0.0.1:1/acme;",
                "endpoint=http://127.0.0.1:1/acme ",
            ),
            ("AZURE_STORAGE_ACCOUNT=other AZURE_STORAGE_KEY=a2V5 fs.azure.account.auth.type=SharedKey", "are missing"),
            (principal, "tenant_id=tenant "),
            ("fs.azure.account.auth.type=Custom", "`fs.azure.account.auth.type`"),
        ],
    );
    check("wasbs://data@acme.blob.example.test", "", &[("", "is not one of Azure Storage")]);
}

#[test]
fn the_variables_of_another_account_of_azure_are_not_used() {
    let own_endpoint = "container_name=data endpoint=https://acme.blob.core.windows.net ";
    let connection = |account: &str| {
        let fields = format!("blobendpoint=https://{account}.blob.core.windows.net/;SharedAccessSignature=sig=x");
        configured(CONTAINER, &format!("AZURE_STORAGE_CONNECTION_STRING={fields}"))
    };
    assert!(connection("acme").ends_with(&format!("{own_endpoint}sas_token=sig=x ")));
    assert!(connection("other").ends_with(own_endpoint));

    let variables = "AZURE_STORAGE_ENDPOINT=https://other.blob.core.windows.net AZURE_STORAGE_SAS_TOKEN=sig=x";
    assert!(configured(CONTAINER, variables).ends_with(own_endpoint));
}

#[test]
fn a_workload_identity_of_azure_follows_hadoop() {
    let provider =
        "fs.azure.account.auth.type=OAuth fs.azure.account.oauth.provider.type=WorkloadIdentityTokenProvider";
    check(
        CONTAINER,
        &format!("{provider} AZURE_CLIENT_ID=i AZURE_TENANT_ID=t"),
        &[
            ("", "federated_token_file=/var/run/secrets/azure/tokens/azure-identity-token "),
            ("AZURE_AUTHORITY_HOST=login.test", "authority_host=https://login.test "),
            ("fs.azure.account.oauth2.msi.authority=https://login.test/", "authority_host=https://login.test "),
            ("fs.azure.account.oauth2.client.assertion.provider.type=a.Own", "client.assertion.provider.type`"),
        ],
    );
}

#[test]
fn gcs_uses_the_login_in_the_directory_of_gcloud() {
    let directory = tempfile::tempdir().unwrap();
    let variable = format!("CLOUDSDK_CONFIG={}", directory.path().display());
    check("gs://b", &variable, &[("", "compute_engine=true ")]);

    let file = directory.path().join("application_default_credentials.json");
    std::fs::write(&file, "{}").unwrap();
    check("gs://b", &variable, &[("", &format!("application_credentials={} ", file.display()))]);
}

#[test]
fn gcs_takes_a_key_file_and_an_endpoint() {
    check(
        "gs://b",
        "",
        &[
            ("spark.hadoop.google.cloud.auth.service.account.json.keyfile=/k.json", "service_account_path=/k.json "),
            ("GOOGLE_APPLICATION_CREDENTIALS=/k.json", "application_credentials=/k.json "),
            ("STORAGE_EMULATOR_HOST=127.0.0.1:1", "base_url=http://127.0.0.1:1 bucket=b skip_signature=true "),
            ("fs.gs.universe.domain=cloud.test", "set fs.gs.storage.root.url"),
            ("fs.gs.auth.impersonation.service.account=a", "`fs.gs.auth.impersonation.service.account`"),
        ],
    );
}

#[test]
fn the_identity_of_the_machine_stands_in_for_nothing_and_reaches_no_emulator() {
    check(
        CONTAINER,
        "",
        &[
            ("", "container_name=data endpoint=https://acme.blob.core.windows.net "),
            ("fs.azure.endpoint=private.test", "endpoint=https://private.test "),
            ("fs.azure.endpoint=http://azurite:10000/acme", "set fs.azure.account.key"),
            ("AZURE_STORAGE_ENDPOINT=https://localhost:10000/acme", "set fs.azure.account.key"),
            ("AZURE_STORAGE_CONNECTION_STRING=UseDevelopmentStorage=true", "`UseDevelopmentStorage`"),
            ("AZURE_CLIENT_ID=i AZURE_CLIENT_SECRET=s", "set AZURE_CLIENT_ID and AZURE_TENANT_ID"),
            ("AZURE_TENANT_ID=t AZURE_FEDERATED_TOKEN_FILE=/t", "set AZURE_CLIENT_ID and AZURE_TENANT_ID"),
            ("AZURE_CLIENT_CERTIFICATE_PATH=/c", "not supported: the certificate"),
            ("fs.azure.account.oauth2.client.secret=s", "set fs.azure.account.auth.type to OAuth"),
        ],
    );
    check(
        "gs://b",
        "",
        &[
            ("fs.gs.storage.root.url=http://emulator:4443", "skip_signature=true"),
            ("fs.gs.storage.root.url=https://[::1]:4443", "skip_signature=true"),
            ("fs.gs.storage.root.url=http://proxy fs.gs.auth.type=COMPUTE_ENGINE", "compute_engine=true"),
            ("fs.gs.storage.root.url=http://proxy GCE_METADATA_HOST=127.0.0.1:1", "compute_engine=true"),
            ("fs.gs.auth.service.account.private.key.id=i", "set fs.gs.auth.service.account.private.key."),
        ],
    );
}

#[test]
fn a_role_or_profile_is_used_by_its_provider_or_refused() {
    let role = "fs.s3a.aws.credentials.provider=AssumedRoleCredentialProvider fs.s3a.assumed.role.arn=r";
    check(
        "s3a://b",
        &format!("{KEYS} {role}"),
        &[
            ("", r#""duration_seconds":1800"#),
            ("fs.s3a.assumed.role.session.duration=2h", r#""duration_seconds":7200"#),
            ("fs.s3a.assumed.role.session.duration=soon", "must be a time"),
            ("fs.s3a.assumed.role.sts.endpoint=sts.eu-west-3.amazonaws.com", r#""region":"eu-west-3""#),
            ("fs.s3a.assumed.role.arn=", "set fs.s3a.assumed.role.arn"),
            ("fs.s3a.assumed.role.credentials.provider=AssumedRoleCredentialProvider", "the class AssumedRole"),
            ("fs.s3a.bucket.b.aws.credentials.provider=SimpleAWSCredentialsProvider", "access_key_id=id "),
            ("fs.s3a.auth.profile.name=dev", "`fs.s3a.auth.profile.name` without"),
        ],
    );
}

#[test]
fn settings_of_another_place_or_identity_are_refused_by_name() {
    for (url, key) in [
        ("s3a://b", "fs.s3a.impl"),
        ("s3a://b", "fs.s3a.access.grants.enabled"),
        ("s3a://b", "fs.s3a.s3.client.factory.impl"),
        ("s3://b", "fs.s3.customAWSCredentialsProvider"),
        ("s3://b", "fs.s3.cse.enabled"),
        ("s3://b", "fs.s3.enableServerSideEncryption"),
        ("s3://b", "fs.s3.endpoint"),
        ("s3://b", "fs.s3.awsAccessKeyId"),
        ("s3://b", "fs.s3n.awsAccessKeyId"),
        ("s3://b", "fs.s3.bucket.b.customAWSCredentialsProvider"),
        ("gs://b", "fs.gs.auth.impersonation.service.account.for.user.ann"),
        (CONTAINER, "fs.azure.abfs.endpoint"),
    ] {
        check(url, KEYS, &[(&format!("spark.hadoop.{key}=true"), &format!("`{key}`"))]);
    }
    check(
        "s3a://b",
        KEYS,
        &[("fs.s3a.impl=a.NativeS3FileSystem fs.s3a.awsAccessKeyId=ann", "`fs.s3a.awsAccessKeyId`")],
    );
    check("s3://b", KEYS, &[("fs.s3.impl=a.EmrFileSystem fs.s3.cse.enabled=false", "bucket=b ")]);
}

#[test]
fn a_key_file_that_cannot_be_used_is_refused_with_the_reason() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("key.json");
    let error = |key: &str| {
        let config = vec![("bucket".to_owned(), "b".to_owned()), (key.to_owned(), file.display().to_string())];
        super::client(Service::Gcs, &Url::parse("gs://b").unwrap(), config).unwrap_err().to_string()
    };
    assert!(error("service_account_path").contains("cannot be read (No such file"));

    for (key, kind, expected) in [
        ("application_credentials", "external_account", "of the type `external_account`"),
        ("application_credentials", "impersonated_service_account", "of the type `impersonated_service_account`"),
        ("service_account_path", "authorized_user", "must be the key of a service account"),
        ("application_credentials", "service_account", "are malformed"),
    ] {
        std::fs::write(&file, format!(r#"{{"type": "{kind}", "private_key": "hidden"}}"#)).unwrap();
        let error = error(key);
        assert!(error.contains(expected) && !error.contains("hidden"), "{error}");
    }
}

#[test]
fn secrets_are_in_no_error_and_no_debug_output() {
    let conf = conf(&format!(
        "{KEYS} fs.s3a.endpoint=http://127.0.0.1:1 fs.azure.endpoint=http://127.0.0.1:1 fs.azure.account.key=hidden!"
    ));
    for url in ["s3a://id:hidden@b/k", "s3a://b/k?X-Amz-Signature=hidden", CONTAINER] {
        assert!(!Location::parse(url, &conf).unwrap_err().to_string().contains("hidden"), "{url}");
    }

    let location = Location::parse("s3a://b//a b/./c%/", &conf).unwrap();
    let remote = location.remote().unwrap();
    assert_eq!(
        format!("{remote:?} {:?} {}", remote.client(), remote.url()),
        "s3a://b/a b/c% s3a://b s3a://b/a%20b/c%25"
    );
    assert!(!format!("{conf:?}").contains("hidden"));
}
