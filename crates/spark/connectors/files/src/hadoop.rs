//! The keys of Hadoop's configuration that change what a write leaves. Spark takes them from the options, or else from the settings.

use andiron_store::hadoop_value;
use andiron_values::conf::Conf;
use andiron_values::{Options, SparkError};

const MARKS_SUCCESS: &str = "mapreduce.fileoutputcommitter.marksuccessfuljobs";
const CRYPTO_FACTORY: &str = "parquet.crypto.factory.class";
/// Parquet's own factory encrypts only if it has one of these.
const ENCRYPTION_KEYS: [&str; 3] =
    ["parquet.encryption.column.keys", "parquet.encryption.footer.key", "parquet.encryption.uniform.key"];

fn value(conf: &Conf, options: &Options, key: &str) -> Option<String> {
    let text = options.get(key).map(str::to_owned).or_else(|| hadoop_value(conf, key))?;
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

/// Whether a batch write ends with a `_SUCCESS` file. As in Hadoop, a value that is no boolean means the default.
pub(crate) fn marks_success(conf: &Conf, options: &Options) -> bool {
    !value(conf, options, MARKS_SUCCESS).is_some_and(|text| text.eq_ignore_ascii_case("false"))
}

/// Fails if Spark would encrypt the Parquet files of a write.
pub fn refuse_encryption(conf: &Conf, options: &Options) -> Result<(), SparkError> {
    let has_keys = || ENCRYPTION_KEYS.iter().any(|key| value(conf, options, key).is_some());
    match value(conf, options, CRYPTO_FACTORY) {
        Some(factory) if !factory.ends_with(".PropertiesDrivenCryptoFactory") || has_keys() => {
            Err(SparkError::unsupported(format!("the encryption of parquet files by `{CRYPTO_FACTORY}`")))
        }
        _ => Ok(()),
    }
}
