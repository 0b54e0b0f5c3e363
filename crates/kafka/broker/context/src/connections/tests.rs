//! Who is let in, who waits and who is turned away.

use andiron_metadata::config::{BrokerConfig, Effective};
use andiron_metadata::image::Image;
use andiron_metadata::records::{ClientQuotaRecord, QuotaEntity as FramePart};

use super::*;

const TEN_SECONDS: i64 = 10_000;

fn settings(of: &[(&str, &str)]) -> BrokerConfig {
    let given = of.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    BrokerConfig::new(None, given.collect()).unwrap().0
}

struct Fixture {
    settings: BrokerConfig,
    image: Image,
    connections: Connections,
}

impl Fixture {
    fn new(of: &[(&str, &str)]) -> Fixture {
        let connections = Connections::new(Windows::new(1, 11), Some("REPLICATION".to_owned()));
        Fixture { settings: settings(of), image: Image::new("c"), connections }
    }

    fn admit(&self, listener: &str, ip: &str, now: i64) -> Admission {
        let settings = Effective::new(&self.settings, &self.image);
        self.connections.admit(&settings, &self.image, listener, ip.parse().unwrap(), now)
    }

    fn lets_in(&self, listener: &str, ip: &str) -> bool {
        self.admit(listener, ip, 0) == Admission::Admitted
    }
}

#[test]
fn no_more_connections_than_there_may_be_until_one_leaves() {
    let fixture = Fixture::new(&[("max.connections", "3"), ("listener.name.inner.max.connections", "1")]);
    assert!(fixture.lets_in("INNER", "10.0.0.1"));
    assert_eq!(fixture.admit("INNER", "10.0.0.2", 0), Admission::Full, "the listener's own limit");
    assert!(fixture.lets_in("OUTER", "10.0.0.1") && fixture.lets_in("OUTER", "10.0.0.2"));
    assert_eq!(fixture.admit("OUTER", "10.0.0.3", 0), Admission::Full);
    fixture.connections.record_close("INNER", "10.0.0.1".parse().unwrap());
    assert!(fixture.lets_in("OUTER", "10.0.0.3"));
}

#[test]
fn the_inter_broker_listener_has_only_its_own_limits() {
    let own = ("listener.name.replication.max.connections", "2");
    let fixture = Fixture::new(&[("max.connections", "1"), ("max.connection.creation.rate", "1"), own]);
    assert!(fixture.lets_in("OUTER", "10.0.0.1") && !fixture.lets_in("OUTER", "10.0.0.1"));
    assert_eq!([(); 3].map(|()| fixture.lets_in("REPLICATION", "10.0.0.2")), [true, true, false]);
    let settings = Effective::new(&fixture.settings, &fixture.image);
    assert!((0..100).all(|_| fixture.connections.record_arrival(&settings, "REPLICATION", 0) == 0));
    assert_eq!(fixture.connections.record_arrival(&settings, "OUTER", 0), 0);
}

#[test]
fn an_override_may_name_a_host() {
    let fixture = Fixture::new(&[("max.connections.per.ip", "1"), ("max.connections.per.ip.overrides", "localhost:2")]);
    assert_eq!([(); 3].map(|()| fixture.lets_in("L", "127.0.0.1")), [true, true, false]);
}

#[test]
fn an_address_has_its_own_limit_and_is_told_at_once() {
    let overrides = "10.0.0.9:2, [::1]:0";
    let fixture = Fixture::new(&[("max.connections.per.ip", "1"), ("max.connections.per.ip.overrides", overrides)]);
    let reason = "Rejected connection from /10.0.0.1, address already has the configured maximum of 1 connections.";
    assert!(fixture.lets_in("L", "10.0.0.1"));
    assert_eq!(fixture.admit("L", "10.0.0.1", 0), Admission::Refused { after_ms: 0, reason: reason.into() });
    assert!(fixture.lets_in("L", "10.0.0.2"));
    assert!(fixture.lets_in("L", "10.0.0.9") && fixture.lets_in("L", "10.0.0.9") && !fixture.lets_in("L", "10.0.0.9"));
    assert!(!fixture.lets_in("L", "::1"));
    fixture.connections.record_close("L", "10.0.0.1".parse().unwrap());
    assert!(fixture.lets_in("L", "10.0.0.1"));
}

#[test]
fn an_address_over_its_connection_rate_is_throttled() {
    let mut fixture = Fixture::new(&[]);
    for (offset, (name, value)) in [(0, (Some("10.0.0.1"), 0.2)), (1, (None, 100.0))] {
        let entity = vec![FramePart { entity_type: IP.into(), entity_name: name.map(str::to_owned) }];
        let record = ClientQuotaRecord { entity, key: "connection_creation_rate".into(), value, remove: false };
        fixture.image.apply(offset, &record.into()).unwrap();
    }
    assert!(fixture.lets_in("L", "10.0.0.1") && fixture.lets_in("L", "10.0.0.1"), "two in ten seconds");
    for _ in 0..3 {
        let Admission::Refused { after_ms, .. } = fixture.admit("L", "10.0.0.1", 0) else { panic!("let in") };
        assert_eq!(after_ms, 1_000, "no longer than a window, and the tries do not add up");
    }
    assert!((0..1_000).all(|_| fixture.lets_in("L", "10.0.0.2")) && !fixture.lets_in("L", "10.0.0.2"), "the default's");
    assert_eq!(fixture.admit("L", "10.0.0.1", TEN_SECONDS + 1_000), Admission::Admitted, "it is long ago");
}

#[test]
fn a_listener_waits_when_all_together_connect_too_often() {
    let of = [("max.connection.creation.rate", "100"), ("listener.name.inner.max.connection.creation.rate", "1")];
    let fixture = Fixture::new(&of);
    let arrives = |listener: &str| {
        fixture.connections.record_arrival(&Effective::new(&fixture.settings, &fixture.image), listener, 0)
    };
    assert!((0..10).all(|_| arrives("INNER") == 0));
    assert_eq!(arrives("INNER"), 1_000);
    assert!((0..989).all(|_| arrives("OUTER") == 0));
    assert!((0..10).map(|_| arrives("OUTER")).any(|wait| wait > 0));
}
