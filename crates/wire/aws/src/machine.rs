//! The instance metadata service of EC2, which knows the role and the region of the machine.
//!
//! Only version 2 of the protocol is used, in which each request has a session token.

use futures::future::BoxFuture;
use hyper::Method;
use parking_lot::Mutex;

use crate::regions::is_region_name;
use crate::service::{Header, Service, header};
use crate::{Environment, Error};

const IPV4_ENDPOINT: &str = "http://169.254.169.254";
const IPV6_ENDPOINT: &str = "http://[fd00:ec2::254]";

/// The endpoint that was last asked for its region, and the answer, which never changes.
static KNOWN_REGION: Mutex<Option<(String, String)>> = Mutex::new(None);

/// The address of the service; none if it is turned off.
pub(crate) fn endpoint(environment: &Environment<'_>) -> Result<Option<String>, Error> {
    if environment.is_true("AWS_EC2_METADATA_DISABLED") {
        return Ok(None);
    }
    let variables = ["AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_METADATA_ENDPOINT"];
    if let Some(endpoint) = environment.setting(&variables, "ec2_metadata_service_endpoint")? {
        return Ok(Some(endpoint.trim_end_matches('/').to_owned()));
    }

    let mode =
        environment.setting(&["AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"], "ec2_metadata_service_endpoint_mode")?;
    let is_ipv6 = mode.is_some_and(|mode| mode.eq_ignore_ascii_case("IPv6"));
    Ok(Some(if is_ipv6 { IPV6_ENDPOINT } else { IPV4_ENDPOINT }.to_owned()))
}

async fn session_token(service: &Service, endpoint: &str) -> Result<Header, Error> {
    let lifetime = [header("x-aws-ec2-metadata-token-ttl-seconds", "600")];
    let token = service.send(Method::PUT, &format!("{endpoint}/latest/api/token"), &lifetime, "").await?;
    Ok(header("x-aws-ec2-metadata-token", token.trim()))
}

/// The JSON with the credentials of the machine's role.
pub(crate) async fn credentials(service: &Service, endpoint: &str) -> Result<String, Error> {
    let token = [session_token(service, endpoint).await?];
    let roles = format!("{endpoint}/latest/meta-data/iam/security-credentials/");
    let role = service.send(Method::GET, &roles, &token, "").await?;
    service.send(Method::GET, &format!("{roles}{}", role.trim()), &token, "").await
}

async fn ask_region(service: &Service, endpoint: &str) -> Result<String, Error> {
    let token = [session_token(service, endpoint).await?];
    let answer =
        service.send(Method::GET, &format!("{endpoint}/latest/meta-data/placement/region"), &token, "").await?;
    let region = answer.trim();
    if !is_region_name(region) {
        return Err(Error::Refused(service.message("its service", "the answer is not the name of a region")));
    }
    Ok(region.to_owned())
}

/// The region of a client. As in Java's SDK, the machine's region is the last resort.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Region {
    /// A setting, a variable or the profile names it.
    Named(String),
    /// It is looked up when the first request needs it.
    OfMachine {
        /// The address of the metadata service.
        endpoint: String,
        /// The message for a machine that has no such service.
        missing: String,
    },
}

impl Region {
    /// Sends no request. `missing` says what to set; it is the error if the metadata service is turned off or absent.
    pub fn of_machine(environment: &Environment<'_>, missing: String) -> Result<Self, Error> {
        match endpoint(environment)? {
            Some(endpoint) => Ok(Self::OfMachine { endpoint, missing }),
            None => Err(Error::Invalid(missing)),
        }
    }

    /// The name, such as `eu-west-1`.
    pub fn name(&self) -> BoxFuture<'_, Result<String, Error>> {
        Box::pin(async move {
            match self {
                Self::Named(name) => Ok(name.clone()),
                Self::OfMachine { endpoint, missing } => region(endpoint, missing).await,
            }
        })
    }
}

async fn region(endpoint: &str, missing: &str) -> Result<String, Error> {
    let known = KNOWN_REGION.lock().clone();
    if let Some((_, region)) = known.filter(|(asked, _)| asked == endpoint) {
        return Ok(region);
    }

    let service = Service::new("the machine's region".to_owned(), true);
    match service.retry(|| ask_region(&service, endpoint)).await {
        Ok(region) => {
            *KNOWN_REGION.lock() = Some((endpoint.to_owned(), region.clone()));
            Ok(region)
        }
        Err(error @ Error::Unavailable(_)) if service.has_responded() => Err(error),
        Err(error) => Err(Error::Invalid(format!("{missing} {error}"))),
    }
}
