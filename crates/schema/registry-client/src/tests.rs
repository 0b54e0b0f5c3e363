//! The client against scripted HTTP servers on loopback.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::sync::Arc;

use super::*;

const SCHEMA: &str = r#"200 {"schema":"\"int\""}"#;
const NOT_FOUND: &str = r#"404 {"error_code":40403,"message":"Schema not found"}"#;

struct Mock {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    /// Gives the responses in turn and then repeats the last. One is a status with a body, or with the `Location` of a
    /// redirect; an empty one closes the connection.
    fn new(responses: &[&str]) -> Self {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Self { url: format!("http://{}", listener.local_addr().unwrap()), requests: Arc::default() };
        let responses: Vec<String> = responses.iter().map(|response| (*response).to_owned()).collect();
        let requests = Arc::clone(&mock.requests);
        std::thread::spawn(move || {
            for (number, stream) in listener.incoming().enumerate() {
                let (mut stream, mut request) = (BufReader::new(stream.unwrap()), String::new());
                while !request.ends_with("\r\n\r\n") && stream.read_line(&mut request).unwrap() > 0 {}
                let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
                stream.by_ref().take(length.unwrap_or(0)).read_to_string(&mut request).unwrap();
                requests.lock().push(request);

                let Some((status, rest)) = responses[number.min(responses.len() - 1)].split_once(' ') else { continue };
                let (location, body) = if status.starts_with('3') { (rest, "") } else { ("/", rest) };
                let head = format!("HTTP/1.1 {status} X\r\nlocation: {location}\r\ncontent-length: {}", body.len());
                write!(stream.get_mut(), "{head}\r\n\r\n{body}").unwrap();
            }
        });
        mock
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().clone()
    }

    fn paths(&self) -> Vec<String> {
        self.requests().iter().map(|request| request.split(' ').nth(1).unwrap().to_owned()).collect()
    }
}

fn lookup<'a>(properties: &'a [(&str, &str)]) -> impl Fn(&str) -> Option<String> + 'a {
    |name| properties.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
}

fn client(urls: &str, properties: &[(&str, &str)]) -> Result<RegistryClient, RegistryError> {
    RegistryClient::new(urls, lookup(&[properties, &[("retries.max.wait.ms", "1")]].concat()))
}

#[test]
fn transient_failures_are_retried_three_times() {
    for failure in ["408 ", "429 ", "500 ", "502 ", "503 ", "504 ", ""] {
        let mock = Mock::new(&[failure, failure, failure, SCHEMA]);
        client(&mock.url, &[]).unwrap().get("/x").unwrap();

        let mock = Mock::new(&[failure]);
        client(&mock.url, &[]).unwrap().get("/x").unwrap_err();
        assert_eq!(mock.requests().len(), 4, "{failure}");
    }
    for (failure, properties) in [("403 ", vec![]), ("501 ", vec![]), ("503 ", vec![("max.retries", "0")])] {
        let mock = Mock::new(&[failure, SCHEMA]);
        let error = client(&mock.url, &properties).unwrap().get("/x").unwrap_err();
        assert!(matches!(error, RegistryError::Refused { .. }), "{error}");
    }
}

#[test]
fn the_server_that_responded_is_kept() {
    let (down, up) = (Mock::new(&["503 "]), Mock::new(&[SCHEMA]));
    let client = client(&format!("{},{}", down.url, up.url), &[]).unwrap();
    for _ in 0..3 {
        client.get("/x").unwrap();
    }
    assert_eq!((down.requests().len(), up.requests().len()), (1, 3));
}

#[test]
fn a_server_that_hangs_is_left_after_the_read_timeout() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let urls = format!("http://{},{}", silent.local_addr().unwrap(), Mock::new(&[SCHEMA]).url);
    client(&urls, &[("http.read.timeout.ms", "300")]).unwrap().get("/x").unwrap();
}

#[test]
fn a_connection_is_reused_until_the_server_closes_it() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    // Responds with the number of the connection, and closes it when its third request has arrived.
    std::thread::spawn(move || {
        for (number, stream) in listener.incoming().enumerate() {
            let stream = stream.unwrap();
            let requests = BufReader::new(&stream).lines().map_while(Result::ok).filter(String::is_empty);
            for (index, _) in requests.take(3).enumerate() {
                if index < 2 {
                    write!(&stream, "HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n{number}").unwrap();
                }
            }
        }
    });

    let client = client(&url, &[("max.retries", "0")]).unwrap();
    assert_eq!([(); 3].map(|()| client.get("/x").unwrap()), [0, 0, 1]);
    assert_eq!(client.request(Method::DELETE, "/x", None).unwrap(), 2);
}

#[tokio::test]
async fn a_subject_of_dots_stays_in_the_path() {
    let mock = Mock::new(&["200 [1]"]);
    client(&mock.url, &[]).unwrap().versions("..", false).unwrap();
    assert_eq!(mock.paths(), ["/subjects/../versions?deleted=false"]);
}

#[test]
fn redirects_are_followed_and_credentials_stay_with_their_server() {
    let other = Mock::new(&[SCHEMA]);
    let first = Mock::new(&["307 /moved/a?x=1", "308 b", &format!("307 {}/c", other.url)]);
    let registry = client(&first.url, &[("bearer.auth.token", "t0ken")])
        .unwrap()
        .with_headers([("request.header.x-key", "t0ken")]);
    registry.request(Method::POST, "/x", Some(&json!(7))).unwrap();

    assert_eq!(first.paths(), ["/x", "/moved/a?x=1", "/moved/b"]);
    assert!(first.requests().iter().all(|request| request.contains("Bearer t0ken") && request.contains("x-key")));
    let last = &other.requests()[0];
    assert!(last.starts_with("POST /c ") && last.ends_with('7') && !last.contains("t0ken"), "{last}");

    for (response, words) in [("302 /again", "redirects"), ("302 https://127.0.0.1/x", "another protocol")] {
        let error = client(&Mock::new(&[response]).url, &[]).unwrap().get("/x").unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn an_id_is_looked_up_by_its_subject_and_then_by_its_context() {
    let mock = Mock::new(&[NOT_FOUND, NOT_FOUND, SCHEMA]);
    let client = client(&mock.url, &[]).unwrap();
    assert_eq!(client.by_id(SchemaId::Number(1), ":.a:b").unwrap(), None);
    assert!(client.by_id(SchemaId::Number(1), "b").unwrap().is_some());
    let queries = ["%3A.a%3Ab", "%3A.a%3A", "b"].map(|subject| format!("/schemas/ids/1?subject={subject}"));
    assert_eq!(mock.paths(), queries);
}

#[test]
fn a_miss_is_remembered_only_on_request() {
    for (seconds, is_found) in [("", true), ("600", false)] {
        let mock = Mock::new(&[NOT_FOUND, SCHEMA]);
        let client = client(&mock.url, &[("missing.id.cache.ttl.sec", seconds)]).unwrap();
        assert_eq!(client.by_id(SchemaId::Number(1), "").unwrap(), None);
        assert_eq!(client.by_id(SchemaId::Number(1), "").unwrap().is_some(), is_found);
    }
}

#[test]
fn a_token_is_fetched_once_and_again_after_a_401() {
    let jaas = "a.OAuthBearerLoginModule required clientId=me clientSecret=s extension_identityPoolId=p;";
    for source in ["OAUTHBEARER", "SASL_OAUTHBEARER_INHERIT"] {
        let issuer = Mock::new(&[r#"200 {"access_token":"one"}"#, r#"200 {"access_token":"two"}"#]);
        let mock = Mock::new(&[SCHEMA, "401 ", SCHEMA]);
        let mut properties = vec![("bearer.auth.credentials.source", source)];
        properties.extend(match source {
            "OAUTHBEARER" => vec![
                ("bearer.auth.issuer.endpoint.url", issuer.url.as_str()),
                ("bearer.auth.client.id", "me"),
                ("bearer.auth.client.secret", "s"),
                ("bearer.auth.identity.pool.id", "p"),
            ],
            _ => vec![("sasl.oauthbearer.token.endpoint.url", issuer.url.as_str()), ("sasl.jaas.config", jaas)],
        });
        let client = client(&mock.url, &properties).unwrap();
        client.get("/x").unwrap();
        client.get("/x").unwrap();

        for (request, token) in mock.requests().iter().zip(["one", "one", "two"]) {
            assert!(request.contains(&format!("Bearer {token}")) && request.contains("pool-id: p"), "{request}");
        }
        assert!(issuer.requests()[0].contains("Basic bWU6cw=="));
    }
}

#[test]
fn basic_credentials_come_from_their_source() {
    let jaas = ("sasl.jaas.config", "a.PlainLoginModule required username=c password=3;");
    for (source, encoded) in [("URL", "YTox"), ("USER_INFO", "Yjoy"), ("", "Yjoy"), ("SASL_INHERIT", "Yzoz")] {
        let mock = Mock::new(&[SCHEMA]);
        let properties = [("basic.auth.credentials.source", source), ("basic.auth.user.info", "b:2"), jaas];
        client(&mock.url.replace("//", "//a:1@"), &properties).unwrap().get("/x").unwrap();
        let request = &mock.requests()[0];
        assert!(request.contains(encoded) && request.matches("authorization").count() == 1, "{request}");
    }
}

#[test]
fn unsupported_and_incomplete_settings_are_named() {
    for (name, value, words) in [
        ("bearer.auth.credentials.source", "CUSTOM", "bearer.auth.credentials.source=CUSTOM is not supported"),
        ("bearer.auth.credentials.source", "STATIC_TOKEN", "needs bearer.auth.token"),
        ("bearer.auth.credentials.source", "OAUTHBEARER", "needs bearer.auth.client.id"),
        ("basic.auth.credentials.source", "USER_INFO", "basic.auth.user.info"),
        ("basic.auth.credentials.source", "VAULT", "basic.auth.credentials.source=VAULT is not supported"),
        ("proxy.host", "localhost", "proxy.host is not supported"),
        ("max.retries", "-1", "max.retries"),
    ] {
        let error = client("http://localhost", &[(name, value)]).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn a_rule_is_refused_in_its_modes_unless_it_may_be_skipped() {
    use RuleMode::{Downgrade, Read, Upgrade, Write};
    for (rule, properties, expected) in [
        (json!({"mode": "WRITEREAD"}), vec![], vec![Write, Read]),
        (json!({"mode": "WRITE"}), vec![], vec![Write]),
        (json!({"mode": "UPDOWN"}), vec![], vec![Upgrade, Downgrade]),
        (json!({"mode": "WRITEREAD", "onFailure": "ERROR,NONE"}), vec![], vec![Write]),
        (json!({"mode": "WRITEREAD", "onFailure": "NONE"}), vec![], vec![Write]),
        (json!({"mode": "WRITEREAD", "onFailure": "NONE", "kind": "CONDITION"}), vec![], vec![]),
        (json!({"mode": "WRITE", "disabled": true}), vec![], vec![]),
        (json!({"mode": "WRITE", "name": "pii"}), vec![("rule.executors.pii.disabled", "true")], vec![]),
        (json!({"mode": "WRITE", "type": "CEL"}), vec![("rule.executors._CEL_.disabled", "true")], vec![]),
    ] {
        let json = json!({"ruleSet": {"domainRules": [rule]}});
        let mut refused = vec![Write, Read, Upgrade, Downgrade];
        refused.retain(|mode| check_rules(&json, *mode, lookup(&properties)).is_err());
        assert_eq!(refused, expected, "{json}");
    }
}
