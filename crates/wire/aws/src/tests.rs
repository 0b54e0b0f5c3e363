//! The choice of a source, and signatures against recorded ones. Nothing here sends a request.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use andiron_security::jaas::LoginModule;
use chrono::DateTime;
use serde_json::{Value, json};

use crate::issued::Issued;
use crate::sigv4::{Request, Signer};
use crate::{Credentials, Environment, Error, Source, machine, msk, process, region_of_host};

const KEYS: &str = "AWS_ACCESS_KEY_ID=variable AWS_SECRET_ACCESS_KEY=hidden";

const CONFIG: &str = "
[default]
region = eu-west-1 ; a comment
[profile keys] # a comment
services = local
[services local]
sts =
  endpoint_url = http://127.0.0.1:1
[profile role]
role_arn = first
source_profile = keys
[profile chained]
  role_arn = second
  source_profile = role
[profile loop]
role_arn = r
source_profile = back
[profile back]
role_arn = r
source_profile = loop
[profile alone]
role_arn = r
[profile machine]
role_arn = r
credential_source = Ec2InstanceMetadata
[profile ireland]
region = eu-west-1
[sso-session work]
sso_start_url = https://example.awsapps.com/start
sso_region = eusc-de-east-1
[profile sso]
sso_session = work
sso_account_id = 1
sso_role_name = r
[profile legacy]
sso_start_url = https://example.awsapps.com/start#/
sso_region = eu-west-2
sso_account_id = 1
sso_role_name = r
[profile sso-role]
role_arn = r
source_profile = sso
[profile sso-only]
sso_session = work
[profile sso-half]
sso_session = work
sso_account_id = 1
[profile sso-typo]
sso_session = wrok
sso_role_name = r
[profile sso-conflict]
sso_session = work
sso_region = eu-west-2
sso_role_name = r
[profile console]
login_session = a
[profile mfa]
role_arn = r
mfa_serial = 1
[profile job]
credential_process = job-profile
[profile node]
credential_process = node-profile
[profile half]
aws_secret_access_key = hidden
";

/// From `NAME=value` words.
fn variables(words: &str) -> impl Fn(&str) -> Option<String> + Send + Sync {
    move |name| words.split_whitespace().find_map(|word| Some(word.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
}

/// The source as JSON, or the error.
fn chosen(of_node: &str, of_job: &str, choose: impl Fn(&Environment<'_>) -> Result<Source, Error>) -> String {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join(".aws");
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("config"), CONFIG).unwrap();
    std::fs::write(folder.join("credentials"), "[keys]\r\naws_access_key_id=a\r\naws_secret_access_key=hidden")
        .unwrap();
    std::fs::write(folder.join("broken"), "[keys]\nhidden").unwrap();
    std::fs::write(folder.join("template"), "[default]\naws_access_key_id =").unwrap();
    std::fs::write(folder.join("twice"), "[profile default]\ncredential_process = a\n[default]\nrole_arn = r").unwrap();

    let of_node = format!("{of_node} HOME={} AWS_METADATA_ENDPOINT=http://127.0.0.1:1", home.path().display());
    let source = choose(&Environment::new(variables(&of_node)).with_own(variables(of_job)));
    assert!(!format!("{source:?}").contains("hidden"));
    source.map_or_else(|error| error.to_string(), |source| json!(source).to_string().replace('"', ""))
}

#[test]
fn the_default_chain_does_not_go_on_from_a_named_source() {
    for (words, expected) in [
        ("", "{Machine:"),
        ("AWS_EC2_METADATA_DISABLED=true", "are missing"),
        (&format!("{KEYS} AWS_PROFILE=keys"), "key_id:variable"),
        ("AWS_ACCESS_KEY_ID=variable", "set both"),
        ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/role AWS_CONTAINER_CREDENTIALS_FULL_URI=u", ".170.2/role,"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE=/t AWS_ROLE_ARN=r", "url:https://sts.eu-west-1.amazonaws.com,"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE=/t AWS_ROLE_ARN=r AWS_PROFILE=keys", "url:http://127.0.0.1:1,"),
        ("AWS_PROFILE=keys AWS_CONTAINER_CREDENTIALS_FULL_URI=u", "name:keys"),
        ("AWS_PROFILE=chained", "{AssumedRole:{caller:{AssumedRole:{caller:{Profile:"),
        ("AWS_PROFILE=role AWS_REGION=a/b", "not the name of a region"),
        ("AWS_PROFILE=machine", "{AssumedRole:{caller:{Machine:"),
        ("AWS_PROFILE=machine AWS_EC2_METADATA_DISABLED=true", "gets no credentials"),
        ("AWS_PROFILE=other", "`other` is not in"),
        ("AWS_PROFILE=default", "{Machine:"),
        ("AWS_PROFILE=ireland", "{Machine:"),
        ("AWS_PROFILE=ireland AWS_CONTAINER_CREDENTIALS_FULL_URI=https://u", "{Container:"),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI=http://example.com", "must use HTTPS"),
        ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=.example.com/role", "must use HTTPS"),
        ("AWS_PROFILE=loop", "in a loop"),
        ("AWS_PROFILE=alone", "either source_profile or credential_source"),
        ("AWS_PROFILE=console", "not supported: `login_session`"),
        ("AWS_PROFILE=mfa", "not supported: `mfa_serial`"),
        ("AWS_PROFILE=half", "set both aws_access_key_id"),
        ("AWS_SHARED_CREDENTIALS_FILE=~/.aws/broken", "line 2 is malformed"),
        ("AWS_SHARED_CREDENTIALS_FILE=~/.aws/template", "`default` has no credentials"),
        ("AWS_CONFIG_FILE=~/.aws/twice", "{Process:"),
    ] {
        let actual = chosen(words, "", Source::default_chain);
        assert!(actual.contains(expected), "{words}: {actual}");
    }
}

#[test]
fn a_profile_of_identity_center_names_its_token_and_its_endpoints() {
    for (profile, expected) in [
        // The SHA-1 of the session's name, or else of the start URL.
        ("sso", "/.aws/sso/cache/e274eeff768c6396088ec6eb091f4bf4d47ab1e0.json"),
        ("legacy", "/.aws/sso/cache/fce6462ed5b8bda828c0368fed3ece58786a0808.json"),
        ("sso", "portal_url:https://portal.sso.eusc-de-east-1.amazonaws.eu"),
        ("sso", "oidc_url:https://oidc.eusc-de-east-1.amazonaws.eu"),
        ("sso AWS_ENDPOINT_URL_SSO_OIDC=https://own/", "oidc_url:https://own"),
        ("legacy", "oidc_url:null"),
        ("sso-role", "{AssumedRole:{caller:{Sso:"),
        ("sso-only", "has no credentials"),
        ("sso-half", "has no sso_role_name"),
        ("sso-typo", "needs a section [sso-session wrok]"),
        ("sso-conflict", "has another sso_region"),
    ] {
        let actual = chosen(&format!("AWS_PROFILE={profile}"), "", Source::default_chain);
        assert!(actual.contains(expected), "{profile}: {actual}");
    }
}

#[test]
fn the_identity_of_a_job_comes_before_that_of_its_node() {
    let of_node = format!("{KEYS} AWS_SESSION_TOKEN=t");
    assert!(chosen(&of_node, "AWS_PROFILE=keys", Source::default_chain).contains("name:keys"));
    assert!(chosen(&of_node, KEYS, Source::default_chain).contains("token:t"));
    assert!(chosen(&of_node, "AWS_ACCESS_KEY_ID=own", Source::default_chain).contains("token:null"));
    assert!(
        chosen(&of_node, "AWS_CONTAINER_CREDENTIALS_FULL_URI=https://u", Source::default_chain)
            .contains("url:https://u")
    );
    let with_region = "AWS_PROFILE=ireland AWS_CONTAINER_CREDENTIALS_FULL_URI=https://u";
    assert!(chosen(&of_node, with_region, Source::default_chain).contains("url:https://u"));
    let with_own_token = "AWS_CONTAINER_CREDENTIALS_FULL_URI=https://u AWS_CONTAINER_AUTHORIZATION_TOKEN=own";
    let of_pod = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=/t";
    assert!(chosen(of_pod, with_own_token, Source::default_chain).contains("token_file:null,token:own"));
    assert!(chosen(with_own_token, of_pod, Source::default_chain).contains("is_inherited:false"));
    let with_own_file = "AWS_PROFILE=keys AWS_CONFIG_FILE=~/.aws/config";
    assert!(chosen(&of_node, with_own_file, Source::default_chain).contains("name:keys"));
    assert!(chosen("", "AWS_PROFILE=default", Source::default_chain).contains("{Machine:"));
    assert!(chosen(&of_node, "AWS_ROLE_ARN=r", Source::default_chain).contains("set both"));
    assert!(chosen(&of_node, "AWS_SHARED_CREDENTIALS_FILE=typo", Source::default_chain).contains("has no file"));
}

/// The model: the first in the default order of the job's identities, or else of the node's, with nothing of another.
#[test]
fn every_mix_of_the_identities_of_a_job_and_its_node_gives_one_of_them() {
    let kinds = [
        ("AWS_ACCESS_KEY_ID=WHO-keys AWS_SECRET_ACCESS_KEY=WHO-keys AWS_SESSION_TOKEN=WHO-keys", "WHO-keys"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE=WHO-pod AWS_ROLE_ARN=WHO-pod", "WHO-pod"),
        ("AWS_PROFILE=WHO", "WHO-profile"),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI=https://WHO-task AWS_CONTAINER_AUTHORIZATION_TOKEN=WHO-task", "WHO-task"),
    ];
    let identities = |who: &str, bits: usize| -> (Vec<String>, Vec<String>) {
        let given = kinds.iter().enumerate().filter(|(at, _)| bits & (1 << at) != 0);
        given.map(|(_, (words, mark))| (words.replace("WHO", who), mark.replace("WHO", who))).unzip()
    };
    for bits in 0..256 {
        let (of_job, job_marks) = identities("job", bits % 16);
        let (of_node, node_marks) = identities("node", bits / 16);
        let actual = chosen(&of_node.join(" "), &of_job.join(" "), Source::default_chain);
        let marks = [job_marks, node_marks, vec!["Machine".to_owned()]].concat();
        assert_eq!(Vec::from_iter(marks.iter().filter(|mark| actual.contains(*mark))), [&marks[0]], "{actual}");
    }
}

#[test]
fn the_options_of_msk_choose_one_source() {
    for (options, expected) in [
        ("awsDebugCreds=true", "{Keys:{key_id:variable"),
        ("awsProfileName=keys", "name:keys"),
        ("awsProfileName=other", "`other` is not in"),
        ("awsRoleArn=r awsRoleExternalId=x", "session_name:aws-msk-iam-auth,external_id:x"),
        ("awsRoleArn=r awsStsRegion=\"cn-north-1\"", "sts.cn-north-1.amazonaws.com.cn"),
        ("awsRoleArn=r awsRoleAccessKeyId=own awsRoleSecretAccessKey=hidden", "caller:{Keys:{key_id:own"),
        ("awsRoleAccessKeyId=own awsRoleSecretAccessKey=hidden", "set awsRoleArn"),
        ("awsRoleArn=r awsProfileName=keys", "not supported: awsProfileName together"),
        ("awsRoleARN=r", "not supported: the option awsRoleARN"),
        ("awsAddDefaultProviders=false", "are missing"),
    ] {
        let text = format!("a.IAMLoginModule required {options};");
        let module = LoginModule::parse(&text).unwrap();
        let actual = chosen(KEYS, "", |environment| msk::source(&module, environment));
        assert!(actual.contains(expected), "{options}: {actual}");
        assert!(!(text.contains("hidden") && msk::is_keyless_login("sasl.jaas.config", &text)));
    }
}

#[test]
fn only_the_handler_of_aws_makes_a_token_one_for_msk() {
    let is_chosen = |package: &str| msk::is_chosen("OAUTHBEARER ", Some(&format!("{package}.{}", msk::TOKEN_HANDLER)));
    assert!(is_chosen("shadedmskiam.software.amazon.msk.auth.iam"));
    assert!(!is_chosen("com.ibm.eventstreams.oauth.client"));
}

#[test]
fn the_properties_of_java_stand_for_variables() {
    let options =
        r#"-Da="b's c" -Daws.accessKeyId=a '-Daws.secretKey=b=' -Daws.configFile="/c d"  -Daws.endpointUrlS3=e"#;
    let expected = json!({"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b=", "AWS_SESSION_TOKEN": "",
        "AWS_CONFIG_FILE": "/c d", "AWS_ENDPOINT_URL_S3": "e"});
    assert_eq!(json!(crate::variables_of_java(options)), expected);
    assert!(
        crate::variables_of_java("-Daws.accessKeyId= -Daws.accessKey=a -Daws.secretKey=b -Daws.profile=").is_empty()
    );
}

#[test]
fn the_machine_is_at_the_address_of_its_mode_unless_an_endpoint_is_named() {
    for (words, expected) in [
        ("", Some("http://169.254.169.254")),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE=ipv6", Some("http://[fd00:ec2::254]")),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE=IPv6 AWS_EC2_METADATA_SERVICE_ENDPOINT=http://a/", Some("http://a")),
        ("AWS_EC2_METADATA_DISABLED=true AWS_EC2_METADATA_SERVICE_ENDPOINT=http://a", None),
    ] {
        let endpoint = machine::endpoint(&Environment::new(variables(words))).unwrap();
        assert_eq!(endpoint.as_deref(), expected, "{words}");
    }
}

#[test]
fn fips_needs_a_named_endpoint() {
    let endpoint = |words: &str| Environment::new(variables(words)).endpoint("sts");
    assert!(matches!(endpoint("AWS_USE_FIPS_ENDPOINT=True"), Err(Error::Unsupported(_))));
    assert_eq!(endpoint("AWS_USE_FIPS_ENDPOINT=false"), Ok(None));
    let named = endpoint("AWS_USE_FIPS_ENDPOINT=true AWS_ENDPOINT_URL_STS=https://fips");
    assert_eq!(named, Ok(Some("https://fips".to_owned())));
}

#[test]
fn the_lifetime_is_read_from_each_form_of_answer() {
    let json = |end: Value| json!({"AccessKeyId": "a", "SecretAccessKey": "s", "Expiration": end}).to_string();
    let keys = "<AccessKeyId>a</AccessKeyId><SecretAccessKey>s</SecretAccessKey>";
    for (answer, seconds) in [
        (json("1970-01-01T01:05:00+01:00".into()), Some(240)),
        (json("1970-01-01T00:00:00Z".into()), Some(0)),
        (json(Value::Null), Some(3600)),
        (json("soon".into()), None),
        (format!("{keys}<Expiration>1970-01-01T00:05:00.000Z</Expiration>"), Some(240)),
        ("the-name-of-a-role".to_owned(), None),
    ] {
        let issued = Issued::parse(&answer, DateTime::from_timestamp(60, 0).unwrap());
        assert_eq!(issued.ok().map(|issued| issued.lifetime.as_secs()), seconds, "{answer}");
    }
}

#[tokio::test]
async fn a_process_that_fails_is_not_quoted() {
    let expired =
        json!({"Version": 1, "AccessKeyId": "a", "SecretAccessKey": "hidden", "Expiration": "2001-01-01T00:00:00Z"});
    for (command, expected) in [
        ("echo hidden; exit 3", "exit status: 3"),
        ("echo hidden", "its output is not JSON with the Version 1"),
        ("yes hidden", "its output is too long"),
        (&format!("echo '{expired}'"), "its credentials have expired"),
    ] {
        assert_eq!(process::run(command).await.err().as_deref(), Some(expected));
    }
}

/// The host and the decoded parameters of a token.
fn parts_of(url: &str) -> (&str, BTreeMap<String, String>) {
    let (address, query) = url.split_once('?').unwrap();
    let mut parameters: BTreeMap<_, _> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
    parameters.remove("User-Agent").unwrap();
    (address, parameters)
}

/// `tests/compat/aws/aws_signatures.py` records the cases.
#[test]
fn signatures_equal_those_of_the_signers_of_aws() {
    let cases = include_str!("../testdata/signatures.jsonl");
    assert_eq!(cases.lines().count(), 1000);
    for line in cases.lines() {
        let case: Value = serde_json::from_str(line).unwrap();
        let text = |name: &str| case[name].as_str().unwrap();
        let signer = Signer {
            credentials: &Credentials::new(text("id"), text("key"), case["token"].as_str()),
            region: text("region"),
            service: text("service"),
            time: UNIX_EPOCH + Duration::from_secs(case["time"].as_u64().unwrap()),
        };

        if let Some(message) = case.get("message") {
            let mut expected = message.clone();
            expected["user-agent"] = crate::USER_AGENT.into();
            assert_eq!(msk::message(&signer, text("host")), expected);
            assert_eq!(region_of_host(text("host")).as_deref(), Some(signer.region));
        } else if let Some(url) = case["url"].as_str() {
            assert_eq!(parts_of(&msk::token_url(&signer)), parts_of(url));
        } else {
            let headers = case["headers"].as_array().unwrap().iter();
            let headers: Vec<_> = headers.map(|pair| (pair[0].as_str().unwrap(), pair[1].as_str().unwrap())).collect();
            let body = text("body").as_bytes();
            let request =
                Request { method: text("method"), host: text("host"), target: text("target"), headers: &headers, body };
            let (_, authorization) = signer.headers(&request).pop().unwrap();
            assert_eq!(authorization.expose(), text("authorization"), "{line}");
        }
    }
}
