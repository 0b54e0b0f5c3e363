//! Stores as keytool and OpenSSL make them (testdata/stores/make.sh), and handshakes with a server in this process.

mod chains;

use std::sync::Arc;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

use crate::secret::Secret;
use crate::store;
use crate::tls::{ClientAuth, ServerTls, Tls, TlsFailure, TlsSettings};

fn path(name: &str) -> String {
    format!("{}/testdata/stores/{name}", env!("CARGO_MANIFEST_DIR"))
}

fn text(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap()
}

fn certificate(name: &str) -> Vec<u8> {
    store::pem_certificates(&Secret::new(&text(name)), name).unwrap().remove(0)
}

fn tls(properties: &[(&str, &str)]) -> Result<Tls, String> {
    Tls::new(&settings(properties)?)
}

fn settings(properties: &[(&str, &str)]) -> Result<TlsSettings, String> {
    let property = |name: &'static str| {
        let (_, value) = properties.iter().find(|(known, _)| *known == name)?;
        Some(if name.ends_with(".location") && !value.is_empty() { path(value) } else { (*value).to_owned() })
    };
    TlsSettings::read(property)
}

fn error(properties: &[(&str, &str)]) -> String {
    tls(properties).err().unwrap_or_else(|| panic!("{properties:?} are taken"))
}

const TRUST: [(&str, &str); 2] = [("ssl.truststore.type", "PEM"), ("ssl.truststore.location", "ca.pem")];

fn with_trust<'a>(more: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    TRUST.iter().chain(more).copied().collect()
}

#[test]
fn trust_stores_of_every_kind_are_read() {
    let with_password = ["trust.jks", "trust.p12", "trust-legacy.p12", "openssl-ca.p12"];
    for store in with_password {
        // Either type reads either file, as in Java.
        for kind in ["JKS", "PKCS12"] {
            let properties = [
                ("ssl.truststore.location", store),
                ("ssl.truststore.type", kind),
                ("ssl.truststore.password", "storepass"),
            ];
            tls(&properties).unwrap();
        }
        let wrong = error(&[("ssl.truststore.location", store), ("ssl.truststore.password", "hunter2")]);
        let expected = format!(
            "Failed to load SSL keystore {} of type JKS: keystore password was incorrect (ssl.truststore.password)",
            path(store)
        );
        assert_eq!(wrong, expected);
    }
    // Certificates in Java's own format are not encrypted.
    tls(&[("ssl.truststore.location", "trust.jks")]).unwrap();
    let locked = error(&[("ssl.truststore.location", "trust.p12")]);
    assert!(
        locked.ends_with("its entries are encrypted and no password is given (ssl.truststore.password)"),
        "{locked}"
    );
    tls(&TRUST).unwrap();
    tls(&[("ssl.truststore.type", "PEM"), ("ssl.truststore.certificates", &text("ca.pem").replace('\n', " "))])
        .unwrap();
}

#[test]
fn key_stores_of_every_kind_are_read() {
    for store in ["openssl.p12", "openssl-legacy.p12", "key.p12", "key-legacy.p12"] {
        tls(&with_trust(&[("ssl.keystore.location", store), ("ssl.keystore.password", "storepass")])).unwrap();
    }
    let jks = [("ssl.keystore.location", "key.jks"), ("ssl.keystore.password", "storepass")];
    tls(&with_trust(&[jks[0], jks[1], ("ssl.key.password", "keypass")])).unwrap();
    let wrong = error(&with_trust(&jks));
    assert!(wrong.ends_with("the password of its key was incorrect (ssl.key.password)"), "{wrong}");
    for store in ["client-aes.pem", "client-des3.pem", "client-pbe.pem"] {
        let pem = [("ssl.keystore.type", "PEM"), ("ssl.keystore.location", store)];
        tls(&with_trust(&[pem[0], pem[1], ("ssl.key.password", "keypass")])).unwrap();
        for (password, words) in [("hunter2", "was incorrect (ssl.key.password)"), ("", "ssl.key.password is not set")]
        {
            let error = error(&with_trust(&[pem[0], pem[1], ("ssl.key.password", password)]));
            assert!(error.ends_with(words), "{error}");
        }
    }
    let text = text("client.pem");
    let (key, chain) = text.split_at(text.find("-----BEGIN CERT").unwrap());
    tls(&with_trust(&[
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", key),
        ("ssl.keystore.certificate.chain", chain),
    ]))
    .unwrap();
}

#[test]
fn a_key_comes_with_the_certificates_of_its_issuers() {
    for name in ["openssl.p12", "openssl-legacy.p12", "key.p12", "key-legacy.p12", "key.jks"] {
        let settings =
            store::StoreSettings { kind: "JKS".to_owned(), location: None, password: Some(Secret::new("storepass")) };
        let keys =
            settings.keys(&path(name), Some(&Secret::new(if name == "key.jks" { "keypass" } else { "storepass" })));
        let keys = keys.unwrap();
        let names: Vec<_> = keys[0].chain.iter().map(|der| name_of(der)).collect();
        assert_eq!((keys.len(), names), (1, vec!["client".to_owned(), "Test CA".to_owned()]), "{name}");
    }
}

#[test]
fn a_signature_is_verified_by_the_key_of_the_certificate() {
    use ring::signature::{ECDSA_P256_SHA256_FIXED, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};

    for (algorithm, name, verification) in [
        ("ES256", "client-aes.pem", &ECDSA_P256_SHA256_FIXED as &dyn ring::signature::VerificationAlgorithm),
        ("RS256", "rsa-ca.pem", &RSA_PKCS1_2048_8192_SHA256),
    ] {
        let signature = crate::signer::sign(algorithm, &path(name), Some(&Secret::new("keypass")), "", "", b"text");
        let key = crate::x509::Certificate::parse(&certificate(name)).unwrap().key.to_vec();
        UnparsedPublicKey::new(verification, key).verify(b"text", &signature.unwrap()).unwrap();
    }
}

fn name_of(der: &[u8]) -> String {
    crate::x509::Certificate::parse(der).unwrap().subject.common_name().unwrap()
}

#[test]
fn settings_that_do_not_fit_are_refused_in_javas_words() {
    for (properties, words) in [
        (
            vec![("ssl.truststore.certificates", "x")],
            "SSL trust store certs can be specified only for PEM, but trust store type is JKS.",
        ),
        (
            vec![("ssl.truststore.password", "x")],
            "SSL trust store is not specified, but trust store password is specified.",
        ),
        (
            with_trust(&[("ssl.truststore.password", "x")]),
            "SSL trust store password cannot be specified for PEM format.",
        ),
        (
            with_trust(&[("ssl.keystore.password", "x")]),
            "SSL key store is not specified, but key store password is specified.",
        ),
        (
            with_trust(&[("ssl.keystore.location", "key.jks")]),
            "SSL key store is specified, but key store password is not specified.",
        ),
        (
            with_trust(&[("ssl.keystore.key", "x")]),
            "SSL private key can be specified only for PEM, but key store type is JKS.",
        ),
        (
            with_trust(&[("ssl.keystore.certificate.chain", "x")]),
            "SSL certificate chain is specified, but private key is not specified",
        ),
        (with_trust(&[("ssl.protocol", "TLSv9")]), "TLSv9 SSLContext not available (ssl.protocol)"),
        (
            with_trust(&[("ssl.enabled.protocols", "TLSv1.1")]),
            "ssl.enabled.protocols=TLSv1.1: only TLSv1.2 and TLSv1.3 are supported",
        ),
        (with_trust(&[("ssl.cipher.suites", "NONE")]), "Unsupported CipherSuite: NONE (ssl.cipher.suites)"),
        (
            with_trust(&[("ssl.endpoint.identification.algorithm", "x")]),
            "Unknown identification algorithm: x (ssl.endpoint.identification.algorithm)",
        ),
    ] {
        assert_eq!(error(&properties), words);
    }
    for (location, words) in [
        ("none.jks", "there is no such file (ssl.truststore.location)"),
        ("make.sh", "the file is damaged (ssl.truststore.location)"),
        ("ca.pem", "the file is in PEM, which is another type (ssl.truststore.type)"),
    ] {
        let error = error(&[("ssl.truststore.location", location)]);
        assert!(error.ends_with(words), "{error}");
    }
}

#[test]
fn damaged_stores_cause_no_panic() {
    let settings = store::StoreSettings { kind: "JKS".to_owned(), location: None, password: None };
    let file = tempfile::NamedTempFile::new().unwrap();
    let location = file.path().to_str().unwrap();
    for name in ["trust.jks", "key.jks", "openssl-legacy.p12", "trust-legacy.p12"] {
        let store = std::fs::read(path(name)).unwrap();
        for at in (0..store.len()).step_by(7) {
            let mut damaged = store.clone();
            damaged[at] ^= 0xff;
            for bytes in [&store[..at], &damaged] {
                std::fs::write(file.path(), bytes).unwrap();
                // Without a password not all damage shows; none of it may do harm.
                let _ = settings.trusted(location);
                let _ = settings.keys(location, None);
            }
        }
    }
}

#[test]
fn damaged_certificates_are_errors_or_those_of_others() {
    let whole = store::pem_certificates(&Secret::new(&text("broker.pem")), "broker").unwrap().remove(0);
    let look = |der: &[u8]| {
        let certificate = crate::x509::Certificate::parse(der).map_err(|_| "damaged".to_owned())?;
        certificate.subject.common_name();
        certificate.check_host("localhost")
    };
    look(&whole).unwrap();
    for at in 0..whole.len() {
        look(&whole[..at]).unwrap_err();
        for bits in [1, 0x80, 0xff] {
            let mut damaged = whole.clone();
            damaged[at] ^= bits;
            // Most of the damage is in keys and signatures, which are looked at elsewhere.
            let _ = look(&damaged);
        }
    }
}

fn with_key(pem: &str) -> Vec<(&str, &str)> {
    with_trust(&[("ssl.keystore.type", "PEM"), ("ssl.keystore.location", pem)])
}

fn server_tls(pem: &str, client_auth: ClientAuth) -> ServerTls {
    ServerTls::new(&settings(&with_key(pem)).unwrap(), client_auth).unwrap()
}

#[tokio::test]
async fn a_client_must_have_the_key_of_its_certificate() {
    for (pem, protocol) in [
        ("client.pem", "TLSv1.2"),
        ("client.pem", "TLSv1.3"),
        ("version-1.pem", "TLSv1.2"),
        ("version-1.pem", "TLSv1.3"),
    ] {
        for key_of in [pem, "broker.pem"] {
            let key =
                PrivateKeyDer::try_from(store::pem_key(&Secret::new(&text(key_of)), None, "", "").unwrap()).unwrap();
            let key = crate::tls::default_provider().key_provider.load_private_key(key).unwrap();
            let mut config =
                Arc::unwrap_or_clone(tls(&with_trust(&[("ssl.enabled.protocols", protocol)])).unwrap().client_config());
            config.client_auth_cert_resolver =
                Arc::new(SingleCertAndKey::from(CertifiedKey::new(vec![CertificateDer::from(certificate(pem))], key)));

            let (server, (near, far)) = (server_tls("broker.pem", ClientAuth::Requested), tokio::io::duplex(1 << 16));
            let connect = TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), near);
            let (_, accepted) = tokio::join!(connect, server.accept(far));
            assert_eq!(accepted.is_ok(), key_of == pem, "{pem} {protocol}");
        }
    }
}

/// A server with a certificate, which may ask for the client's; what it read, or why there was no connection.
async fn server(pem: &str, asks: bool) -> (u16, tokio::task::JoinHandle<Result<Vec<u8>, String>>) {
    let acceptor = server_tls(pem, if asks { ClientAuth::Required } else { ClientAuth::None });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let served = tokio::spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        let mut stream = acceptor.accept(stream).await.map_err(|error| error.to_string())?;
        let mut bytes = vec![0; 5];
        stream.read_exact(&mut bytes).await.map_err(|error| error.to_string())?;
        stream.write_all(b"world").await.map_err(|error| error.to_string())?;
        Ok(bytes)
    });
    (port, served)
}

/// Says hello to a server under a name; what comes back.
async fn greet(tls: &Tls, host: &str, port: u16) -> Result<Vec<u8>, String> {
    let stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let mut stream = tls.connect(host, stream).await.map_err(|failure| match failure {
        TlsFailure::Refused(reason) => reason,
        TlsFailure::Ended(reason) => format!("ended: {reason}"),
    })?;
    stream.write_all(b"hello").await.unwrap();
    let mut bytes = vec![0; 5];
    match stream.read_exact(&mut bytes).await {
        Ok(_) => Ok(bytes),
        Err(error) => Err(tls.refusal(&error).unwrap_or_else(|| error.to_string())),
    }
}

#[tokio::test]
async fn a_trusted_server_is_talked_to_by_either_version() {
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        // The second certificate is of version 1 and has no alternative names.
        for pem in ["broker.pem", "version-1.pem"] {
            let (port, served) = server(pem, false).await;
            let tls = tls(&with_trust(&[("ssl.enabled.protocols", protocol)])).unwrap();
            assert_eq!(greet(&tls, "localhost", port).await.unwrap(), b"world", "{pem} {protocol}");
            assert_eq!(served.await.unwrap().unwrap(), b"hello");
        }
    }
}

#[tokio::test]
async fn a_certificate_that_is_itself_trusted_needs_no_issuer() {
    let (port, _served) = server("broker.pem", false).await;
    let trust = [("ssl.truststore.type", "PEM"), ("ssl.truststore.location", "broker.pem")];
    assert_eq!(greet(&tls(&trust).unwrap(), "b1.kafka.test", port).await.unwrap(), b"world");
}

#[tokio::test]
async fn what_is_not_trusted_is_named_with_the_setting() {
    let other = [("ssl.truststore.type", "PEM"), ("ssl.truststore.location", "version-1.pem")];
    let no_check = with_trust(&[("ssl.endpoint.identification.algorithm", "")]);
    for (settings, host, words) in [
        (other.to_vec(), "localhost", "is not in the trust store (ssl.truststore.location)"),
        (
            TRUST.to_vec(),
            "other.test",
            "No subject alternative DNS name matching other.test found. (an empty ssl.endpoint",
        ),
        (TRUST.to_vec(), "127.0.0.2", "No subject alternative names matching IP address 127.0.0.2 found"),
        (no_check, "other.test", ""),
    ] {
        let (port, _served) = server("broker.pem", false).await;
        let outcome = greet(&tls(&settings).unwrap(), host, port).await;
        match words {
            "" => assert_eq!(outcome.unwrap(), b"world"),
            words => assert!(outcome.clone().unwrap_err().contains(words), "{outcome:?}"),
        }
    }
}

#[test]
fn a_version_1_certificate_needs_a_valid_signature_and_date() {
    use rustls::client::danger::ServerCertVerifier as _;
    use rustls::pki_types::UnixTime;

    let algorithms = crate::tls::default_provider().signature_verification_algorithms;
    let verifier = crate::verifier::Verifier::new(vec![certificate("ca.pem").into()], algorithms, true);
    let verify = |der: &[u8], seconds: i64| {
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds as u64));
        verifier.verify_server_cert(&der.into(), &[], &"localhost".try_into().unwrap(), &[], now).map(drop)
    };
    let mut der = certificate("version-1.pem");
    let (first, last) = crate::x509::Certificate::parse(&der).unwrap().validity.into_inner();

    assert_eq!((verify(&der, first), verify(&der, last)), (Ok(()), Ok(())));
    assert!(verify(&der, first - 1).unwrap_err().to_string().contains("not valid yet"));
    assert!(verify(&der, last + 1).unwrap_err().to_string().contains("expired"));

    *der.last_mut().unwrap() ^= 1;
    assert_eq!(verify(&der, first), Err(rustls::CertificateError::UnknownIssuer.into()));
}

#[test]
fn a_certificate_that_only_java_accepts_is_refused_with_the_cause() {
    use rustls::client::danger::ServerCertVerifier as _;
    for (trusted, own, words) in [
        ("rsa-ca.pem", "server-sha1.pem", "is signed with SHA-1"),
        ("rsa-ca.pem", "server-rsa-1024.pem", "has an RSA key of 1024 bits"),
        ("server-rsa-1024.pem", "server-rsa-1024.pem", "has an RSA key of 1024 bits"),
        ("rsa-ca.pem", "server-p521.pem", "a curve other than"),
        ("ca.pem", "rsa-ca.pem", "UnknownIssuer"),
    ] {
        let algorithms = crate::tls::default_provider().signature_verification_algorithms;
        let verifier = crate::verifier::Verifier::new(vec![certificate(trusted).into()], algorithms, true);
        let (name, now) = ("localhost".try_into().unwrap(), rustls::pki_types::UnixTime::now());
        let error =
            format!("{:?}", verifier.verify_server_cert(&certificate(own).into(), &[], &name, &[], now).unwrap_err());
        assert!(error.contains(words) && !error.contains("identification"), "{own}: {error}");
    }
}

#[tokio::test]
async fn a_server_may_ask_for_the_clients_certificate() {
    let key = [("ssl.keystore.location", "openssl.p12"), ("ssl.keystore.password", "storepass")];
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let (port, served) = server("broker.pem", true).await;
        let with_key = tls(&with_trust(&[key[0], key[1], ("ssl.enabled.protocols", protocol)])).unwrap();
        assert_eq!(greet(&with_key, "localhost", port).await.unwrap(), b"world");
        served.await.unwrap().unwrap();
        let (port, served) = server("broker.pem", true).await;
        let without = tls(&with_trust(&[("ssl.enabled.protocols", protocol)])).unwrap();
        let refusal = greet(&without, "localhost", port).await.unwrap_err();
        assert!(refusal.contains("the broker may ask for a client's certificate (ssl.keystore.location)"), "{refusal}");
        served.await.unwrap().unwrap_err();
    }
}

#[tokio::test]
async fn a_port_without_tls_is_told_from_a_lost_network() {
    for (answer, words) in [
        (&b"HTTP/1.1 400 Bad Request\r\n\r\n"[..], "the port does not speak TLS (security.protocol)"),
        (b"", "ended: the broker closed"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            // The first bytes of the client's greeting are enough.
            stream.read_u32().await.unwrap();
            stream.write_all(answer).await.unwrap();
        });
        let error = greet(&tls(&TRUST).unwrap(), "localhost", port).await.unwrap_err();
        assert!(error.contains(words), "{error}");
    }
}
