//! Azure Storage: the keys of Hadoop's ABFS and WASB and the variables of Azure's tools. Both use the Blob service.

use andiron_values::SparkError;
use url::Url;

use super::{
    ClientConfig, Sources, class_name, endpoint_url, is_emulator, is_true, missing, present, without_final_slash,
};

/// The domains of Azure's clouds. A path alone must not send the machine's token anywhere else.
const DOMAINS: [&str; 4] =
    ["core.windows.net", "core.chinacloudapi.cn", "core.usgovcloudapi.net", "fabric.microsoft.com"];

/// Where Kubernetes mounts the token of a workload identity; the default of Hadoop.
const TOKEN_FILE: &str = "/var/run/secrets/azure/tokens/azure-identity-token";

/// Settings that change who has access, where requests go or how objects are stored, each with the supported values.
const REFUSED: &[(&str, &[&str])] = &[
    ("abfs.endpoint", &[]),
    ("account.auth.type", &["SharedKey", "SAS", "OAuth"]),
    ("account.keyprovider", &["SimpleKeyProvider"]),
    ("account.oauth.provider.type", &["ClientCredsTokenProvider", "MsiTokenProvider", "WorkloadIdentityTokenProvider"]),
    ("account.oauth2.client.assertion.provider.type", &[]),
    ("client-provided-encryption-key", &[]),
    ("enable.delegation.token", &["false"]),
    ("encryption.context.provider.type", &[]),
    ("encryption.encoded.client-provided-key", &[]),
    ("sas.token.provider.type", &["FixedSASTokenProvider"]),
    ("secure.mode", &["false"]),
];

struct Account<'a> {
    /// The container's URL.
    url: &'a Url,
    name: &'a str,
    /// The part of the host name after `account.dfs.` or `account.blob.`.
    domain: &'a str,
    sources: &'a Sources<'a>,
}

pub(super) fn config(url: &Url, sources: &Sources<'_>) -> Result<ClientConfig, SparkError> {
    let mut labels = url.host_str().unwrap_or_default().splitn(3, '.');
    let (name, domain) = (labels.next().unwrap_or_default(), labels.nth(1).unwrap_or(DOMAINS[0]));
    let account = Account { url, name, domain, sources };
    for (name, allowed) in REFUSED {
        sources.refuse(url, account.keys(name), allowed)?;
    }

    let endpoint = account.endpoint()?;
    let mut config = account.credentials(&endpoint)?;
    config.insert("endpoint", without_final_slash(&endpoint));
    config.insert("account_name", name.to_owned());
    config.insert("container_name", url.username().to_owned());
    Ok(config)
}

/// The address of Entra ID, to which `object_store` appends a path. Kubernetes gives it with a final slash, and Azure's
/// libraries also take it without a scheme.
fn authority(text: Option<String>, setting: &str) -> Result<Option<String>, SparkError> {
    let Some(text) = text else { return Ok(None) };
    Ok(Some(without_final_slash(&endpoint_url(&text, "https", setting)?)))
}

/// The account in an endpoint such as `https://account.blob.core.windows.net`; none for any other host.
fn account_of(endpoint: &str) -> Option<String> {
    let url = endpoint_url(endpoint, "https", "").ok()?;
    let (name, domain) = url.host_str()?.split_once(".blob.")?;
    // The host of OneLake may have a region where others have the account.
    let has_account = DOMAINS.contains(&domain) && domain.starts_with("core.") && !name.contains('.');
    has_account.then(|| name.trim_end_matches("-secondary").to_owned())
}

impl Account<'_> {
    /// The account's own keys, under any of its host names, come before that of all accounts.
    fn keys(&self, setting: &str) -> [String; 5] {
        let Self { name, domain, .. } = self;
        let key = format!("fs.azure.{setting}");
        let host = self.url.host_str().unwrap_or_default();
        [
            format!("{key}.{host}"),
            format!("{key}.{name}.dfs.{domain}"),
            format!("{key}.{name}.blob.{domain}"),
            format!("{key}.{name}"),
            key,
        ]
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.sources.setting(self.keys(name))
    }

    /// A variable or else a field of the connection string, unless the environment describes another account.
    fn variable(&self, names: &[&str], field: &str) -> Option<String> {
        let is_this = |account: Option<String>, endpoint: Option<String>| {
            account.or_else(|| account_of(&endpoint?)).is_none_or(|account| account == self.name)
        };

        let account = self.sources.variable(&["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT"]);
        let variables_apply = is_this(account, self.sources.variable(&["AZURE_STORAGE_ENDPOINT"]));
        // A connection string with a shared access signature names its account only in the endpoint.
        let connection_applies = is_this(self.connection_field("AccountName"), self.connection_field("BlobEndpoint"));

        let value = self.sources.variable(names).filter(|_| variables_apply);
        value.or_else(|| self.connection_field(field).filter(|_| connection_applies))
    }

    /// As in Azure's libraries, the case of a field's name does not matter.
    fn connection_field(&self, field: &str) -> Option<String> {
        let connection = self.sources.variable(&["AZURE_STORAGE_CONNECTION_STRING"])?;
        let mut pairs = connection.split(';').filter_map(|pair| pair.trim().split_once('='));
        let (_, value) = pairs.find(|(name, _)| name.eq_ignore_ascii_case(field))?;
        Some(value.to_owned())
    }

    fn endpoint(&self) -> Result<Url, SparkError> {
        match self.setting("endpoint").or_else(|| self.variable(&["AZURE_STORAGE_ENDPOINT"], "BlobEndpoint")) {
            Some(text) => endpoint_url(&text, "https", "fs.azure.endpoint"),
            None if DOMAINS.contains(&self.domain) => {
                endpoint_url(&format!("{}.blob.{}", self.name, self.domain), "https", "fs.azure.endpoint")
            }
            None => Err(SparkError::illegal_argument(format!(
                "The host of {} is not one of Azure Storage; correct it or set fs.azure.endpoint.",
                without_final_slash(self.url)
            ))),
        }
    }

    fn credentials(&self, endpoint: &Url) -> Result<ClientConfig, SparkError> {
        let key = |value: Option<String>| Some(ClientConfig::from([("account_key", value?)]));
        let sas = |value: Option<String>| Some(ClientConfig::from([("sas_token", value?)]));

        let container = self.url.username();
        let set_key = key(self.setting("account.key"));
        let set_sas = sas((self.setting(&format!("sas.{container}")))
            .or_else(|| self.setting(&format!("sas.fixed.token.{container}")))
            .or_else(|| self.setting("sas.fixed.token")));
        let variable_key = key(self
            .variable(&["AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_ACCESS_KEY", "AZURE_STORAGE_KEY"], "AccountKey"));
        let variable_sas =
            sas(self.variable(&["AZURE_STORAGE_SAS_TOKEN", "AZURE_STORAGE_SAS_KEY"], "SharedAccessSignature"));

        // An Iceberg catalog may give an OAuth token. Hadoop has no setting for one.
        if let Some(token) = self.setting("account.oauth2.access.token")
            && self.setting("account.auth.type").is_none()
        {
            return Ok(ClientConfig::from([("bearer_token", token)]));
        }
        match self.setting("account.auth.type").map(|kind| kind.to_ascii_lowercase()).as_deref() {
            Some("oauth") => self.oauth(),
            Some("sas") => set_sas.or(variable_sas).ok_or_else(|| missing(self.url, "fs.azure.sas.fixed.token")),
            Some(_) => set_key.or(variable_key).ok_or_else(|| missing(self.url, "fs.azure.account.key")),
            None => set_key.or(set_sas).or(variable_key).or(variable_sas).map_or_else(|| self.implied(endpoint), Ok),
        }
    }

    /// [`Self::identity`], unless the machine's would stand in for other credentials or be sent to an emulator.
    fn implied(&self, endpoint: &Url) -> Result<ClientConfig, SparkError> {
        let config = self.identity()?;
        let has = |key: &str| config.contains_key(key);

        if has("client_secret") || has("federated_token_file") {
            let is_complete = has("client_id") && has("tenant_id");
            return if is_complete {
                Ok(config)
            } else {
                Err(missing(self.url, "AZURE_CLIENT_ID and AZURE_TENANT_ID"))
            };
        }
        if ["client.secret", "token.file"].iter().any(|name| self.setting(&format!("account.oauth2.{name}")).is_some())
        {
            return Err(missing(self.url, "fs.azure.account.auth.type to OAuth"));
        }
        if self.variable(&[], "UseDevelopmentStorage").is_some_and(|value| is_true(&value)) {
            return Err(SparkError::unsupported(
                "`UseDevelopmentStorage` in AZURE_STORAGE_CONNECTION_STRING (give AccountKey and BlobEndpoint)",
            ));
        }
        if self.sources.variable(&["AZURE_CLIENT_CERTIFICATE_PATH"]).is_some() {
            return Err(SparkError::unsupported("the certificate of a principal in AZURE_CLIENT_CERTIFICATE_PATH"));
        }
        if is_emulator(endpoint) && !has("msi_endpoint") {
            return Err(missing(self.url, "fs.azure.account.key"));
        }
        Ok(config)
    }

    /// The service principal or workload identity of the environment; without one, the machine's managed identity.
    fn identity(&self) -> Result<ClientConfig, SparkError> {
        let variable = |name: &str| self.sources.variable(&[name]);
        Ok(present([
            ("client_id", variable("AZURE_CLIENT_ID")),
            ("client_secret", variable("AZURE_CLIENT_SECRET")),
            ("tenant_id", variable("AZURE_TENANT_ID")),
            ("authority_host", authority(variable("AZURE_AUTHORITY_HOST"), "AZURE_AUTHORITY_HOST")?),
            ("federated_token_file", variable("AZURE_FEDERATED_TOKEN_FILE")),
            ("msi_endpoint", variable("IDENTITY_ENDPOINT")),
        ]))
    }

    fn oauth(&self) -> Result<ClientConfig, SparkError> {
        let setting = |name: &str| self.setting(&format!("account.oauth2.{name}"));
        let required =
            |name: &str| setting(name).ok_or_else(|| missing(self.url, &format!("fs.azure.account.oauth2.{name}")));
        let url = |text: &str, name: &str| endpoint_url(text, "https", &format!("fs.azure.account.oauth2.{name}"));

        match self.setting("account.oauth.provider.type").as_deref().map(class_name) {
            Some("MsiTokenProvider") => {
                let endpoint = setting("msi.endpoint").map(|text| url(&text, "msi.endpoint")).transpose()?;
                let endpoint = endpoint.map(String::from).or_else(|| self.sources.variable(&["IDENTITY_ENDPOINT"]));
                Ok(present([("client_id", setting("client.id")), ("msi_endpoint", endpoint)]))
            }
            Some("WorkloadIdentityTokenProvider") => {
                let mut config = self.identity()?;
                config.extend(present([
                    ("client_id", setting("client.id")),
                    ("tenant_id", setting("msi.tenant")),
                    ("authority_host", authority(setting("msi.authority"), "fs.azure.account.oauth2.msi.authority")?),
                    ("federated_token_file", setting("token.file")),
                ]));
                config.entry("federated_token_file").or_insert_with(|| TOKEN_FILE.to_owned());

                let is_complete = config.contains_key("client_id") && config.contains_key("tenant_id");
                let names = "fs.azure.account.oauth2.client.id and .msi.tenant";
                if is_complete { Ok(config) } else { Err(missing(self.url, names)) }
            }
            _ => {
                // The endpoint has the form https://login.microsoftonline.com/tenant/oauth2/token.
                let endpoint = url(&required("client.endpoint")?, "client.endpoint")?;
                Ok(ClientConfig::from([
                    ("client_id", required("client.id")?),
                    ("client_secret", required("client.secret")?),
                    ("tenant_id", endpoint.path().split('/').nth(1).unwrap_or_default().to_owned()),
                    ("authority_host", endpoint.origin().ascii_serialization()),
                ]))
            }
        }
    }
}
