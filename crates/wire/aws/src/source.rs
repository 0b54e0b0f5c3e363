//! Chooses where credentials come from, in the order of Java's SDK.

mod container;
mod profile;

use std::fmt;

use hyper::Uri;
use serde::{Deserialize, Serialize};

use crate::environment::{CONFIG_FILE, CONTAINER_URL, CREDENTIALS_FILE, KEY_VARIABLES, PROFILE, ROLE_ARN, TOKEN_FILE};
use crate::profiles::ProfileFiles;
use crate::sso::SsoRole;
use crate::{Credentials, Environment, Error, default_endpoint, machine, missing, region_of_host};

/// The region for which a request to the global endpoint of STS is signed.
const GLOBAL_REGION: &str = "us-east-1";

/// Where credentials come from. Its serialised form may have secrets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Source {
    /// Keys that never change.
    Keys(Credentials),
    /// The keys that a profile has at the time.
    Profile { files: ProfileFiles, name: String },
    /// The output of a profile's `credential_process`.
    Process { profile: String, command: String },
    /// The role of a profile of IAM Identity Center.
    Sso(Box<SsoRole>),
    /// A role that is assumed with the credentials of `caller`.
    AssumedRole { caller: Box<Source>, role: Box<Role>, sts: Sts },
    /// A role that is assumed with the token in a file, as in a pod of EKS.
    WebIdentity { token_file: String, role: Box<Role>, sts: Sts },
    /// The endpoint that gives a task of ECS or a pod of EKS its role. The file comes before `token`.
    Container {
        url: String,
        token_file: Option<String>,
        token: Option<String>,
        #[serde(default)]
        is_inherited: bool,
    },
    /// The metadata service of EC2.
    Machine { endpoint: String },
}

/// A role, and how it is to be assumed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    /// The role's ARN.
    pub arn: String,
    /// By default `andiron`. It never changes, because MSK refuses a re-authentication under another name.
    pub session_name: Option<String>,
    /// What the role's trust policy demands as `sts:ExternalId`.
    pub external_id: Option<String>,
    /// By default an hour.
    pub duration_seconds: Option<u64>,
    /// A policy in JSON that narrows the role's permissions.
    pub policy: Option<String>,
    /// By default that of the endpoint or of the environment.
    pub sts_region: Option<String>,
    /// By default that of the environment or of the region.
    pub sts_endpoint: Option<String>,
}

/// An endpoint of STS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sts {
    pub(crate) url: String,
    pub(crate) region: String,
}

impl Sts {
    fn of(role: &Role, environment: &Environment<'_>) -> Result<Self, Error> {
        let url = match &role.sts_endpoint {
            Some(url) if url.contains("://") => Some(url.clone()),
            Some(host) => Some(format!("https://{host}")),
            None => environment.endpoint("sts")?,
        };
        let uri = url.as_ref().and_then(|url| url.parse::<Uri>().ok());
        let host = uri.as_ref().and_then(Uri::host).unwrap_or_default();
        let region = match role.sts_region.clone().or_else(|| region_of_host(host)) {
            _ if host == "sts.amazonaws.com" => None,
            Some(region) => Some(region),
            None => environment.region()?,
        };
        let region = region.filter(|region| region != "aws-global").unwrap_or_else(|| GLOBAL_REGION.to_owned());
        let of_region = default_endpoint("sts", &region)?;
        Ok(Self { url: url.unwrap_or(of_region), region })
    }
}

/// Gives none if the environment does not have this kind of source.
type Finder = fn(&Environment<'_>) -> Result<Option<Source>, Error>;

impl Source {
    /// The first that is there of: keys in variables, a web identity, the profile, the container and the machine.
    pub fn default_chain(environment: &Environment<'_>) -> Result<Self, Error> {
        let source = Self::of_class("DefaultCredentialsProvider", environment)?;
        source.ok_or_else(|| missing("AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"))
    }

    /// What a provider class of AWS's SDKs or of Hadoop reads from the environment; none if that is not there.
    pub fn of_class(class: &str, environment: &Environment<'_>) -> Result<Option<Self>, Error> {
        let class = provider_name(class);
        let unknown = || Error::Unsupported(format!("the class {class} as a provider of AWS credentials"));
        for find in Self::finders(class).ok_or_else(unknown)? {
            if let Some(source) = find(environment)? {
                return Ok(Some(source));
            }
        }
        Ok(None)
    }

    /// Whether [`Self::of_class`] knows a class, which is given without its package.
    pub fn has_class(class: &str) -> bool {
        Self::finders(class).is_some()
    }

    fn finders(class: &str) -> Option<&'static [Finder]> {
        let finders: &'static [Finder] = match class {
            // `andiron run` turns the properties of Java into variables.
            "EnvironmentVariableCredentialsProvider"
            | "SystemPropertiesCredentialsProvider"
            | "SystemPropertyCredentialsProvider" => &[Self::of_variables],
            "WebIdentityTokenCredentialsProvider" | "WebIdentityTokenFileCredentialsProvider" => {
                &[Self::of_web_identity]
            }
            "ProfileCredentialsProvider" => &[Self::of_current_profile],
            "ContainerCredentialsProvider" => &[Self::of_container],
            "InstanceProfileCredentialsProvider" => &[Self::of_machine],
            "IAMInstanceCredentialsProvider" | "EC2ContainerCredentialsProviderWrapper" => {
                &[Self::of_container, Self::of_machine]
            }
            "DefaultAWSCredentialsProviderChain" | "DefaultCredentialsProvider" => &[
                Self::of_job,
                Self::of_variables,
                Self::of_web_identity,
                Self::of_current_profile,
                Self::of_container,
                Self::of_machine,
            ],
            _ => return None,
        };
        Some(finders)
    }

    /// A profile that must have credentials. The defaults of its name and of its file of credentials are the environment's.
    pub fn of_profile(name: Option<&str>, file: Option<&str>, environment: &Environment<'_>) -> Result<Self, Error> {
        let name = name.map_or_else(|| environment.profile_name(), str::to_owned);
        let files = match file {
            Some(file) => ProfileFiles { config: None, credentials: environment.path(file) },
            None => environment.profile_files(),
        };
        let profiles = files.read()?;
        profiles.source(&name, environment, 0)?.ok_or_else(|| profiles.lacking(&name))
    }

    /// A role that is assumed with the credentials of this source.
    pub fn assuming(self, role: Role, environment: &Environment<'_>) -> Result<Self, Error> {
        let sts = Sts::of(&role, environment)?;
        Ok(Self::AssumedRole { caller: Box::new(self), role: Box::new(role), sts })
    }

    /// The source for a worker that has received this one. Each container has an endpoint of its own.
    pub fn in_this_process(self) -> Result<Self, Error> {
        Ok(match self {
            Self::AssumedRole { caller, role, sts } => {
                Self::AssumedRole { caller: Box::new(caller.in_this_process()?), role, sts }
            }
            Self::Container { is_inherited: true, .. } => {
                Self::of_container(&Environment::of_process())?.unwrap_or(self)
            }
            _ => self,
        })
    }

    pub(crate) fn with_token(token_file: String, role: Role, environment: &Environment<'_>) -> Result<Self, Error> {
        let sts = Sts::of(&role, environment)?;
        Ok(Self::WebIdentity { token_file, role: Box::new(role), sts })
    }

    /// An identity that a job or a session names comes before any of its node.
    pub fn of_job(environment: &Environment<'_>) -> Result<Option<Self>, Error> {
        if environment.is_own(KEY_VARIABLES[0]) {
            return Self::of_variables(environment);
        }
        if environment.is_own(TOKEN_FILE) || environment.is_own(ROLE_ARN) {
            return Self::of_web_identity(environment)?.map(Some).ok_or_else(half_of_web_identity);
        }
        if environment.is_own(CREDENTIALS_FILE) && !environment.profile_files().has_credentials_file() {
            return Err(Error::Invalid(format!(
                "The server has no file at {CREDENTIALS_FILE}; give an absolute path."
            )));
        }
        if [PROFILE, CONFIG_FILE, CREDENTIALS_FILE].iter().any(|name| environment.is_own(name))
            && let Some(source) = Self::of_current_profile(environment)?
        {
            return Ok(Some(source));
        }
        if environment.is_own(CONTAINER_URL) { Self::of_container(environment) } else { Ok(None) }
    }

    /// The keys in the variables.
    pub fn of_variables(environment: &Environment<'_>) -> Result<Option<Self>, Error> {
        let parts = KEY_VARIABLES.map(|name| environment.variable(name));
        Ok(Credentials::of_parts(parts, "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")?.map(Self::Keys))
    }

    fn of_web_identity(environment: &Environment<'_>) -> Result<Option<Self>, Error> {
        let Some(token_file) = environment.variable(TOKEN_FILE) else { return Ok(None) };
        let arn = environment.variable(ROLE_ARN).ok_or_else(half_of_web_identity)?;
        let name = environment.variable("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "WebIdentitySession".to_owned());
        Self::with_token(token_file, Role { arn, session_name: Some(name), ..Role::default() }, environment).map(Some)
    }

    /// As in botocore, a named profile must exist, but it may have only settings such as a region.
    fn of_current_profile(environment: &Environment<'_>) -> Result<Option<Self>, Error> {
        let name = environment.profile_name();
        let profiles = environment.profile_files().read()?;
        if environment.names_profile() && !profiles.contains(&name) {
            return Err(profiles.lacking(&name));
        }
        profiles.source(&name, environment, 0)
    }

    pub(crate) fn of_machine(environment: &Environment<'_>) -> Result<Option<Self>, Error> {
        Ok(machine::endpoint(environment)?.map(|endpoint| Self::Machine { endpoint }))
    }
}

/// A provider class of AWS or Hadoop without its package, which may be shaded. A class of another package keeps it, and so is unknown.
pub fn provider_name(class: &str) -> &str {
    let is_known = |package: &str| ["amazonaws", "awssdk", "hadoop.fs"].iter().any(|part| package.contains(part));
    let class = class.trim();
    class.rsplit_once('.').filter(|(package, _)| is_known(package)).map_or(class, |(_, name)| name)
}

fn half_of_web_identity() -> Error {
    missing(&format!("both {TOKEN_FILE} and {ROLE_ARN}"))
}

/// Completes "the credentials of".
impl fmt::Display for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Keys(_) => formatter.write_str("an access key"),
            Self::Profile { name, .. } | Self::Process { profile: name, .. } => {
                write!(formatter, "the AWS profile `{name}`")
            }
            Self::Sso(role) => write!(formatter, "the AWS profile `{}`", role.profile),
            Self::AssumedRole { role, .. } | Self::WebIdentity { role, .. } => {
                write!(formatter, "the role {}", role.arn)
            }
            Self::Container { .. } => formatter.write_str("the container's role"),
            Self::Machine { .. } => formatter.write_str("the machine's role"),
        }
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}
