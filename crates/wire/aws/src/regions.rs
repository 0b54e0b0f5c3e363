//! The regions of AWS, and the domains of their endpoints.

use crate::Error;

/// A group of regions whose endpoints have the same domains.
struct Partition {
    /// How the names of its regions begin.
    region_prefix: &'static str,
    domain: &'static str,
    /// The domain of the endpoints that also serve IPv6.
    dual_stack_domain: &'static str,
}

/// It has all regions that no other partition has. GovCloud uses its domains too.
const STANDARD_PARTITION: Partition =
    Partition { region_prefix: "", domain: "amazonaws.com", dual_stack_domain: "api.aws" };

/// From botocore's `partitions.json`.
const PARTITIONS: [Partition; 7] = [
    Partition { region_prefix: "cn-", domain: "amazonaws.com.cn", dual_stack_domain: "api.amazonwebservices.com.cn" },
    Partition { region_prefix: "eusc-", domain: "amazonaws.eu", dual_stack_domain: "api.amazonwebservices.eu" },
    Partition { region_prefix: "eu-isoe-", domain: "cloud.adc-e.uk", dual_stack_domain: "api.cloud-aws.adc-e.uk" },
    Partition { region_prefix: "us-iso-", domain: "c2s.ic.gov", dual_stack_domain: "api.aws.ic.gov" },
    Partition { region_prefix: "us-isob-", domain: "sc2s.sgov.gov", dual_stack_domain: "api.aws.scloud" },
    Partition { region_prefix: "us-isof-", domain: "csp.hci.ic.gov", dual_stack_domain: "api.aws.hci.ic.gov" },
    STANDARD_PARTITION,
];

/// The domain of resources that have a host name of their own.
const RESOURCE_DOMAIN: &str = "on.aws";

/// The regions in `partitions.json`. Only the search in a custom domain needs them, so a newer region works elsewhere.
const KNOWN_REGIONS: &str = "\
    af-south-1 ap-east-1 ap-east-2 ap-northeast-1 ap-northeast-2 ap-northeast-3 ap-south-1 ap-south-2 ap-southeast-1 \
    ap-southeast-2 ap-southeast-3 ap-southeast-4 ap-southeast-5 ap-southeast-6 ap-southeast-7 ca-central-1 ca-west-1 \
    cn-north-1 cn-northwest-1 eu-central-1 eu-central-2 eu-isoe-west-1 eu-north-1 eu-south-1 eu-south-2 eu-west-1 \
    eu-west-2 eu-west-3 eusc-de-east-1 il-central-1 me-central-1 me-south-1 me-west-1 mx-central-1 sa-east-1 sa-west-1 \
    us-east-1 us-east-2 us-gov-east-1 us-gov-west-1 us-iso-east-1 us-iso-west-1 us-isob-east-1 us-isob-west-1 \
    us-isof-east-1 us-isof-south-1 us-west-1 us-west-2";

/// Whether the text can be a region, which becomes a part of host names.
pub(crate) fn is_region_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
}

/// The public endpoint of a service in a region.
pub fn default_endpoint(service: &str, region: &str) -> Result<String, Error> {
    if !is_region_name(region) {
        return Err(Error::Invalid(format!("`{region}` is not the name of a region of AWS.")));
    }
    let partition = PARTITIONS.iter().find(|partition| region.starts_with(partition.region_prefix));
    let domain = partition.unwrap_or(&STANDARD_PARTITION).domain;
    Ok(format!("https://{service}.{region}.{domain}"))
}

/// The region in a host name of AWS, such as `b-1.shop.c2.kafka.eu-west-1.amazonaws.com` or
/// `s3-eu-west-1.amazonaws.com`. A name in any other domain has none.
pub fn region_of_host(host: &str) -> Option<String> {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let of_partitions = PARTITIONS.iter().flat_map(|partition| [partition.domain, partition.dual_stack_domain]);
    let mut domains = of_partitions.chain([RESOURCE_DOMAIN]);
    let labels = domains.find_map(|domain| host.strip_suffix(domain)?.strip_suffix('.'))?;

    let last_label = labels.trim_end_matches(".vpce").rsplit('.').next()?;
    let region = last_label.trim_start_matches("s3-");
    (region.matches('-').count() >= 2).then(|| region.to_owned())
}

/// The region of a broker, as `RegionUtils.extractRegionFromHost` of `aws-msk-iam-auth` finds it: in a custom domain,
/// a known region may stand anywhere in the name.
pub(crate) fn region_of_broker(host: &str) -> Option<String> {
    region_of_host(host).or_else(|| {
        let region = KNOWN_REGIONS.split_whitespace().find(|region| host.contains(region))?;
        Some(region.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_has_the_domain_of_its_partition() {
        for (region, domain) in [
            ("eu-west-1", "amazonaws.com"),
            ("xx-newer-1", "amazonaws.com"),
            ("us-gov-west-1", "amazonaws.com"),
            ("cn-northwest-1", "amazonaws.com.cn"),
            ("eusc-de-east-1", "amazonaws.eu"),
            ("eu-isoe-west-1", "cloud.adc-e.uk"),
            ("us-iso-east-1", "c2s.ic.gov"),
            ("us-isob-east-1", "sc2s.sgov.gov"),
            ("us-isof-south-1", "csp.hci.ic.gov"),
        ] {
            let host = format!("glue.{region}.{domain}");
            assert_eq!(default_endpoint("glue", region), Ok(format!("https://{host}")));
            assert_eq!(region_of_host(&host).as_deref(), Some(region));
        }
    }

    #[test]
    fn the_region_is_the_label_before_a_domain_of_aws() {
        for (host, region) in [
            ("b-1.us-east-1-copy.abc.c2.kafka.eu-west-1.amazonaws.com", Some("eu-west-1")),
            ("boot-abc.c1.kafka-serverless.us-gov-west-1.amazonaws.com", Some("us-gov-west-1")),
            ("B-2.shop.c4.kafka.CN-NORTH-1.amazonaws.com.cn.", Some("cn-north-1")),
            ("sts.cn-north-1.api.amazonwebservices.com.cn", Some("cn-north-1")),
            ("bucket.vpce-1a2b-3c4d.s3.eusc-de-east-1.vpce.amazonaws.eu", Some("eusc-de-east-1")),
            ("s3-eu-west-1.amazonaws.com", Some("eu-west-1")),
            ("s3.amazonaws.com", None),
            ("localhost", None),
        ] {
            assert_eq!(region_of_host(host).as_deref(), region, "{host}");
            assert_eq!(region_of_broker(host).as_deref(), region, "{host}");
        }
    }

    #[test]
    fn only_a_broker_has_a_region_in_a_custom_domain() {
        for (host, region) in [
            ("b-1.kafka.eu-west-1.example.com", Some("eu-west-1")),
            ("msk-us-gov-west-1-b2.example.com", Some("us-gov-west-1")),
            ("b-1.us-east-2.notamazonaws.com", Some("us-east-2")),
            ("b-1.eu-blue-2.example.com", None),
        ] {
            assert_eq!(region_of_broker(host).as_deref(), region, "{host}");
            assert_eq!(region_of_host(host), None, "{host}");
        }
    }
}
