//! From the properties of a catalog to the settings of its stores. Nothing here sends a request.

use std::sync::Arc;

use andiron_values::conf::Conf;

use super::*;
use crate::io::FileIo;

const S3_FILE: &str = "s3://lake/t/data/a.parquet";
const AZURE_FILE: &str = "abfss://lake@account.dfs.core.windows.net/t/data/a.parquet";
const GCS_FILE: &str = "gs://lake/t/data/a.parquet";
const LOCAL_FILE: &str = "/lake/t/data/a.parquet";
const FILES: [&str; 4] = [S3_FILE, AZURE_FILE, GCS_FILE, LOCAL_FILE];

fn properties(pairs: &[(&str, &str)]) -> Properties {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// Every store is on loopback and has credentials.
fn file_io(more: &[(&str, &str)]) -> FileIo {
    let session = Conf::default();
    session.insert("fs.s3a.access.key", "id");
    session.insert("fs.s3a.secret.key", "key");
    let mut all = properties(&[
        (S3_ENDPOINT, "http://127.0.0.1:1"),
        ("adls.connection-string.account", "http://127.0.0.1:1"),
        (ADLS_TOKEN, "token"),
        (GCS_ENDPOINT, "http://127.0.0.1:1"),
        (GCS_TOKEN, "token"),
    ]);
    all.extend(properties(more));
    FileIo::with_settings(Arc::new(settings(&session, &all)))
}

#[test]
fn a_property_that_is_not_supported_fails_only_the_operations_that_it_affects() {
    let cases: [(&str, &str, &[&str], &[&str]); 9] = [
        ("s3.write.namespace-tag-enabled", "true", &[], &[S3_FILE]),
        ("s3.delete.tags.state", "deleted", &[], &[S3_FILE]),
        ("s3.sse.type", "custom", &[S3_FILE], &[S3_FILE]),
        ("s3.remote-signing-enabled", "true", &[S3_FILE], &[S3_FILE]),
        ("client.factory", "com.example.Own", &[S3_FILE], &[S3_FILE]),
        ("adls.token-credential-provider", "com.example.Own", &[AZURE_FILE], &[AZURE_FILE]),
        ("gcs.user-project", "billing", &[GCS_FILE], &[GCS_FILE]),
        ("gcs.encryption-key", "key", &[], &[GCS_FILE]),
        ("io-impl", "com.example.Own", &FILES, &FILES),
    ];
    for (key, value, unreadable, unwritable) in cases {
        let io = file_io(&[(key, value)]);
        for file in FILES {
            let names_key = |error: SparkError| error.to_string().contains(&format!("`{key}`"));
            assert_eq!(
                io.location(file).err().map(names_key),
                unreadable.contains(&file).then_some(true),
                "{key} {file}"
            );
            assert_eq!(
                io.check_write(file).err().map(names_key),
                unwritable.contains(&file).then_some(true),
                "{key} {file}"
            );
            assert_eq!(io.deletes(file), !unwritable.contains(&file), "{key} {file}");
        }
    }
}

#[test]
fn keys_take_the_place_of_remote_signing() {
    let io = file_io(&[(S3_REMOTE_SIGNING, "true"), (S3_ACCESS_KEY, "id"), (S3_SECRET_KEY, "key")]);
    io.check_write(S3_FILE).unwrap();
}

#[test]
fn disabled_deletion_applies_only_to_s3() {
    let io = file_io(&[(S3_DELETE_ENABLED, "false")]);
    assert_eq!(FILES.map(|file| io.deletes(file)), [false, true, true, true]);
    assert!(!io.deletes("s3a://lake/t"));
    io.check_write(S3_FILE).unwrap();
    assert!(file_io(&[(S3_DELETE_ENABLED, "TRUE")]).deletes(S3_FILE));
}

#[test]
fn cross_region_access_is_set_only_if_the_catalog_says_so() {
    let setting = |more: &[(&str, &str)]| file_io(more).conf().get("fs.s3a.cross.region.access.enabled");
    assert_eq!(setting(&[]), None);
    assert_eq!(setting(&[(S3_CROSS_REGION, "True")]).as_deref(), Some("true"));
    assert_eq!(setting(&[(S3_CROSS_REGION, "false")]).as_deref(), Some("false"));
}

#[test]
fn a_token_for_azure_takes_precedence_over_the_session_but_not_over_a_sas_token() {
    let session = Conf::default();
    session.insert("spark.hadoop.fs.azure.account.auth.type.first.dfs.core.windows.net", "SharedKey");
    let conf = settings(&session, &properties(&[(ADLS_TOKEN, "token"), ("adls.sas-token.second", "sig=1")])).conf;

    let auth_types: Vec<_> = conf.all().into_iter().filter(|(key, _)| key.contains("auth.type")).collect();
    assert_eq!(auth_types.len(), 2);
    assert!(auth_types.iter().all(|(key, value)| key.contains(".second") && value == "SAS"));
}

#[test]
fn the_encryption_of_the_catalog_replaces_all_of_the_session() {
    let session = Conf::default();
    session.insert("spark.hadoop.fs.s3a.bucket.lake.server-side-encryption.key", "of-session");
    session.insert("fs.s3a.encryption.key", "of-session");
    let keys = |more: &[(&str, &str)]| {
        let all = settings(&session, &properties(more)).conf.all();
        Vec::from_iter(
            all.into_iter()
                .filter(|(name, key)| name.ends_with("encryption.key") && !key.is_empty())
                .map(|(_, key)| key),
        )
    };

    assert_eq!(keys(&[(S3_SSE_TYPE, "kms"), ("s3.sse.key", "of-catalog")]), ["of-catalog"]);
    assert!(keys(&[(S3_SSE_TYPE, "kms")]).is_empty());
    assert_eq!(keys(&[]), ["of-session", "of-session"]);
}
