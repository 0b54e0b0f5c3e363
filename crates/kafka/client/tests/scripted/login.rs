//! SASL: a failed authentication ends every call at once, and an expiring session is renewed on its connection.

use std::time::Duration;

use andiron_client::admin::NewTopic;
use andiron_client::{AuthenticationError, MetadataError, ProducerRecord, TopicPartition, Topics};
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::{ApiKey, RequestKind, SaslAuthenticateResponse, SaslHandshakeResponse};
use tokio::time::{Instant, sleep};

use crate::broker::Broker;

const PLAIN: [(&str, &str); 3] = [
    ("security.protocol", "SASL_PLAINTEXT"),
    ("sasl.mechanism", "PLAIN"),
    (
        "sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"me\" password=\"hunter2\";",
    ),
];

/// A cluster that requires SASL, and responds to SaslAuthenticate with `response`.
fn with_sasl(response: impl Fn() -> SaslAuthenticateResponse + Send + 'static) -> Broker {
    let mut logging_in = false;
    let broker = Broker::new(1, move |_, call| match &call.request {
        RequestKind::SaslHandshake(request) => {
            assert_eq!(request.mechanism.as_str(), "PLAIN");
            logging_in = true;
            Some(SaslHandshakeResponse::default().into())
        }
        RequestKind::SaslAuthenticate(request) => {
            assert_eq!(&request.auth_bytes[..], b"\0me\0hunter2");
            assert!(std::mem::take(&mut logging_in));
            Some(response().into())
        }
        _ => {
            assert!(!logging_in, "a request between the messages of a login");
            None
        }
    });
    broker.with(|cluster| {
        cluster.nodes = vec![1];
        cluster.versions.insert(ApiKey::SaslHandshake as i16, 1);
        cluster.versions.insert(ApiKey::SaslAuthenticate as i16, 2);
    });
    broker
}

#[tokio::test(start_paused = true)]
async fn a_session_is_renewed_over_the_same_connection_before_it_ends() {
    let broker = with_sasl(|| SaslAuthenticateResponse::default().with_session_lifetime_ms(10_000));
    let client = broker.client(&PLAIN);
    let names = Topics::Names(vec!["t".to_owned()]);
    for round in 1..=3 {
        // Of many concurrent requests one re-authenticates, and no other is sent during the exchange.
        let calls = (0..20).map(|_| client.topics(&names));
        for topics in futures::future::join_all(calls).await {
            assert_eq!(topics.unwrap().len(), 1);
        }
        assert_eq!(broker.count(ApiKey::SaslAuthenticate), round);
        sleep(Duration::from_millis(9_500)).await;
    }
    assert_eq!(broker.count(ApiKey::ApiVersions), 1);
}

#[tokio::test(start_paused = true)]
async fn a_wrong_password_ends_every_call_at_once_with_the_brokers_message() {
    let error_message = "Authentication failed: Invalid username or password";
    let refuse = move || {
        SaslAuthenticateResponse::default()
            .with_error_code(ErrorCode::SaslAuthenticationFailed.code())
            .with_error_message(Some(StrBytes::from_static_str(error_message)))
    };
    let broker = with_sasl(refuse);
    let client = broker.client(&PLAIN);
    let began = Instant::now();
    let error = client.topics(&Topics::All).await.unwrap_err();
    assert!(
        matches!(&error, MetadataError::Authentication(AuthenticationError::Sasl(text)) if text == error_message),
        "{error:?}"
    );
    assert_eq!(broker.count(ApiKey::SaslAuthenticate), 1);

    let new = NewTopic { name: "new".to_owned(), partitions: Some(1), ..NewTopic::default() };
    let mut errors = vec![client.admin().create_topics(&[new], false).await.unwrap_err().to_string()];
    errors.push(client.brokers().await.unwrap_err().to_string());
    let record = ProducerRecord { topic: "t", value: Some(b"v"), ..ProducerRecord::default() };
    errors.push(client.producer().unwrap().send(&record).await.err().unwrap().to_string());

    for group in [None, Some("g")] {
        let group = group.map(|id| ("group.id", id));
        let properties: Vec<_> = PLAIN.into_iter().chain(group).collect();
        let mut consumer = broker.client(&properties).consumer().unwrap();
        match group {
            None => consumer.assign(&[TopicPartition::new("t", 0)]).await.unwrap(),
            Some(_) => consumer.subscribe(["t"]).await.unwrap(),
        }
        errors.push(consumer.poll(Duration::from_secs(3_000)).await.unwrap_err().to_string());
    }

    for error in &errors {
        assert!(error.contains(error_message) && !error.contains("hunter2"), "{error}");
    }
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn the_mechanisms_that_a_broker_has_are_named() {
    for (code, mechanisms, error_message) in [
        (
            ErrorCode::UnsupportedSaslMechanism,
            vec!["GSSAPI", "SCRAM-SHA-512"],
            "Client SASL mechanism 'PLAIN' not enabled in the server, enabled mechanisms are [GSSAPI, SCRAM-SHA-512]",
        ),
        (
            ErrorCode::IllegalSaslState,
            vec![],
            "Unexpected handshake request with client mechanism PLAIN, enabled mechanisms are []",
        ),
    ] {
        let broker = Broker::new(1, move |_, call| {
            let RequestKind::SaslHandshake(_) = &call.request else { return None };
            let mechanisms = mechanisms.iter().map(|name| StrBytes::from_static_str(name)).collect();
            Some(SaslHandshakeResponse::default().with_error_code(code.code()).with_mechanisms(mechanisms).into())
        });
        broker.with(|cluster| {
            cluster.versions.extend([(ApiKey::SaslHandshake as i16, 1), (ApiKey::SaslAuthenticate as i16, 2)])
        });
        assert_eq!(broker.client(&PLAIN).topics(&Topics::All).await.unwrap_err().to_string(), error_message);
    }
}

#[test]
fn nothing_that_a_client_prints_has_a_secret_in_it() {
    let client = Broker::plain(1).client(&PLAIN);
    for printed in [format!("{:?}", client.config()), format!("{:#?}", client.config()), format!("{client:?}")] {
        assert!(!printed.contains("hunter2"), "{printed}");
    }
    assert_eq!(client.config().originals["sasl.jaas.config"], "[hidden]");
}
