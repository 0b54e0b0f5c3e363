//! Chains and trust stores that Java has answered. `tests/generators/certificate_chains.py` writes them, and
//! `CHAINS=FILE` replays another file than the recorded one.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier as _;
use serde_json::Value;

use crate::principal::MappingRules;
use crate::tls::default_provider;
use crate::verifier::{ClientVerifier, Verifier, verify_host};
use crate::x509::Certificate;

const YEAR_2030: UnixTime = UnixTime::since_unix_epoch(Duration::from_secs(1_893_456_000));

fn cases() -> impl Iterator<Item = Value> {
    let recorded = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/chains.jsonl.gz");
    let file = std::fs::File::open(std::env::var("CHAINS").as_deref().unwrap_or(recorded)).unwrap();
    BufReader::new(flate2::read::GzDecoder::new(file)).lines().map(|line| line.unwrap().parse().unwrap())
}

fn certificates(list: &Value) -> Vec<CertificateDer<'static>> {
    list.as_array().unwrap().iter().map(|text| STANDARD.decode(text.as_str().unwrap()).unwrap().into()).collect()
}

/// The refusals of a chain as a client's and as a server's.
fn refusals(trusted: &[CertificateDer<'static>], chain: &[CertificateDer<'_>]) -> [Option<String>; 2] {
    let (provider, host) = (default_provider(), "any".try_into().unwrap());
    let as_client = ClientVerifier::new(trusted.to_vec(), &provider, true).and_then(|verifier| {
        verifier.verify_client_cert(&chain[0], &chain[1..], YEAR_2030).map_err(|error| error.to_string())
    });
    let verifier = Verifier::new(trusted.to_vec(), provider.signature_verification_algorithms, false);
    let as_server = verifier.verify_server_cert(&chain[0], &chain[1..], &host, &[], YEAR_2030);
    [as_client.err(), as_server.err().map(|error| error.to_string())]
}

/// The reason that docs/operations/security.md gives for refusing what Java accepts.
fn listed_difference(refusal: &str, features: &Value) -> Option<&'static str> {
    let by_text = ["signed with SHA-1", "an RSA key of 1024 bits", "a curve other than"];
    let by_feature = [
        ("version 4", ["BadEncoding", "can be read", "UnknownIssuer"].as_slice()),
        ("no subject", &["BadEncoding", "can be read"]),
        ("wildcard", &["name constraints"]),
        ("constrained URIs", &["exclude each other"]),
        ("excluded names", &["name constraints", "exclude each other"]),
    ];
    let applies = |(feature, texts): &(&str, &[&str])| {
        features.as_array().unwrap().contains(&(*feature).into()) && texts.iter().any(|text| refusal.contains(text))
    };
    by_text
        .into_iter()
        .find(|text| refusal.contains(text))
        .or(by_feature.into_iter().find(applies).map(|(name, _)| name))
}

#[test]
fn chains_are_accepted_and_refused_as_by_java() {
    let (mut counts, mut wrong) = (BTreeMap::<_, usize>::new(), Vec::new());
    for (line, case) in (1..).zip(cases()) {
        let (trusted, chain) = (certificates(&case["trusted"]), certificates(&case["chain"]));
        // Java fails at a trust store with a damaged certificate, where that one alone is left out here.
        if case["as_client"] != "" && trusted.len() > 1 && trusted.iter().any(|der| Certificate::parse(der).is_err()) {
            continue;
        }
        for (side, ours) in ["as_client", "as_server"].into_iter().zip(refusals(&trusted, &chain)) {
            let outcome = match (&ours, case[side] == "") {
                (None, true) => Some("accepted"),
                (Some(_), false) => Some("refused"),
                (Some(refusal), true) => listed_difference(refusal, &case["features"]),
                (None, false) => None,
            };
            match outcome {
                Some(outcome) => *counts.entry(outcome).or_default() += 1,
                None => wrong.push(format!("line {line} {side}: Java {}, Andiron {ours:?}", case[side])),
            }
        }
    }
    println!("{counts:?}");
    assert!(wrong.is_empty(), "{} differences:\n{}", wrong.len(), wrong.join("\n"));
    assert!(counts["accepted"] > 500 && counts["refused"] > 500);
}

#[test]
fn hosts_and_users_are_those_of_java() {
    let is_listed = |case: &Value| listed_difference("BadEncoding", &case["features"]).is_some();
    for (line, case) in (1..).zip(cases()).filter(|(_, case)| !is_listed(case)) {
        let own = &certificates(&case["chain"])[0];
        let host = verify_host(own, &case["host"].as_str().unwrap().try_into().unwrap(), "");
        assert_eq!(host.is_ok(), case["as_host"] == "", "line {line}: Java {}, Andiron {host:?}", case["as_host"]);
        let user = MappingRules::parse("DEFAULT").unwrap().user_of_certificate(own);
        assert_eq!(case["subject"], user.unwrap_or_default(), "line {line}");
    }
}

#[test]
fn no_changed_byte_of_a_chain_is_accepted() {
    let is_accepted =
        |case: &Value| refusals(&certificates(&case["trusted"]), &certificates(&case["chain"]))[0].is_none();
    for case in cases().filter(is_accepted).take(4) {
        let (trusted, mut chain) = (certificates(&case["trusted"]), certificates(&case["chain"]));
        let whole = chain[0].to_vec();
        for at in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 1 << (at % 8);
            chain[0] = damaged.into();
            assert!(refusals(&trusted, &chain).iter().all(Option::is_some), "byte {at} of {case}");
        }
    }
}

#[test]
fn a_chain_of_more_than_ten_is_refused() {
    let [authority, own] = ["ca.pem", "client.pem"].map(|name| CertificateDer::from(super::certificate(name)));
    let chain = |length: usize| [vec![own.clone()], vec![authority.clone(); length - 1]].concat();
    assert_eq!(refusals(std::slice::from_ref(&authority), &chain(10))[0], None);
    assert!(refusals(std::slice::from_ref(&authority), &chain(11))[0].as_ref().unwrap().contains("longer than 10"));
}
