//! The endpoint that gives a task of ECS or a pod of EKS its role.

use std::net::IpAddr;

use hyper::Uri;

use super::Source;
use crate::environment::CONTAINER_URL;
use crate::{Environment, Error, missing};

const ECS_HOST: &str = "169.254.170.2";
/// Beside the loopback addresses, plain HTTP may go to these hosts: the agents of ECS and of EKS Pod Identity.
const PLAIN_HTTP_HOSTS: [&str; 4] = [ECS_HOST, "169.254.170.23", "fd00:ec2::23", "localhost"];

impl Source {
    pub(crate) fn of_container(environment: &Environment<'_>) -> Result<Option<Self>, Error> {
        let variable = |name: &str| environment.variable(&format!("AWS_CONTAINER_{name}"));
        let of_ecs = variable("CREDENTIALS_RELATIVE_URI").map(|path| format!("http://{ECS_HOST}{path}"));
        let has_own_file = environment.is_own("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
        let has_own_token = environment.is_own("AWS_CONTAINER_AUTHORIZATION_TOKEN");
        let token_file = variable("AUTHORIZATION_TOKEN_FILE").filter(|_| has_own_file || !has_own_token);
        let token = variable("AUTHORIZATION_TOKEN");
        let has_own_url = environment.is_own(CONTAINER_URL);
        let is_inherited = !(has_own_url || has_own_file || has_own_token);
        match of_ecs.filter(|_| !has_own_url).or_else(|| environment.variable(CONTAINER_URL)) {
            Some(url) if is_allowed(&url) => Ok(Some(Self::Container { url, token_file, token, is_inherited })),
            Some(_) => Err(Error::Invalid(format!(
                "The URL in {CONTAINER_URL} or AWS_CONTAINER_CREDENTIALS_RELATIVE_URI must use HTTPS, or have a \
                 loopback address or one of the hosts {}.",
                PLAIN_HTTP_HOSTS.join(", ")
            ))),
            None if token_file.is_none() && token.is_none() => Ok(None),
            None => Err(missing("AWS_CONTAINER_CREDENTIALS_FULL_URI beside the container's token")),
        }
    }
}

/// The token and the credentials must not cross a network unencrypted. The rule is botocore's `_validate_allowed_url`.
fn is_allowed(url: &str) -> bool {
    let Ok(uri) = url.parse::<Uri>() else { return false };
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_ascii_lowercase();
    let is_loopback = host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    match uri.scheme_str() {
        Some("https") => true,
        Some("http") => is_loopback || PLAIN_HTTP_HOSTS.contains(&host.as_str()),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_allowed_only_to_loopback_and_to_the_agents() {
        for (url, expected) in [
            ("https://credentials.example.com/role", true),
            ("http://localhost:9911/role", true),
            ("http://127.0.0.2/role", true),
            ("http://[::1]:9911/role", true),
            ("http://169.254.170.2/v2/credentials/id", true),
            ("http://169.254.170.23/v1/credentials", true),
            ("http://[fd00:ec2::23]/v1/credentials", true),
            ("http://credentials.example.com/role", false),
            ("http://192.0.2.1/role", false),
            ("http://169.254.170.2.example.com/role", false),
            ("http://localhost@example.com/role", false),
            ("localhost", false),
        ] {
            assert_eq!(is_allowed(url), expected, "{url}");
        }
    }
}
