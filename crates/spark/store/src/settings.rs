//! The client of a bucket, from Hadoop's settings and the environment.

use std::sync::Arc;

use andiron_values::SparkError;
use andiron_values::conf::Conf;
use object_store::ObjectStore;
use object_store::aws::AmazonS3Builder;
use url::Url;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Service {
    S3,
    Gcs,
    Azure,
}

impl Service {
    pub(crate) fn of(scheme: &str) -> Option<Self> {
        match scheme.to_ascii_lowercase().as_str() {
            "s3" | "s3a" => Some(Self::S3),
            "gs" => Some(Self::Gcs),
            "abfs" | "abfss" | "wasb" | "wasbs" => Some(Self::Azure),
            _ => None,
        }
    }
}

pub(crate) fn client(service: Service, bucket: &Url, conf: &Conf) -> Result<Arc<dyn ObjectStore>, SparkError> {
    if service != Service::S3 {
        return Err(SparkError::unsupported(format!("files under {}://", bucket.scheme())));
    }
    let mut builder = AmazonS3Builder::from_env().with_bucket_name(bucket.authority()).with_allow_http(true);
    for (name, key) in [("access.key", "access_key_id"), ("secret.key", "secret_access_key"), ("endpoint", "endpoint")]
    {
        if let Some(value) =
            conf.get(&format!("fs.s3a.{name}")).or_else(|| conf.get(&format!("spark.hadoop.fs.s3a.{name}")))
        {
            builder = builder.with_config(key.parse().map_err(crate::remote_error)?, value);
        }
    }
    Ok(Arc::new(builder.build().map_err(crate::remote_error)?))
}
