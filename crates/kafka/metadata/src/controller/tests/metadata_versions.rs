//! What the controller writes under each metadata.version.

use andiron_protocol::messages::UnregisterControllerRequest;

use super::*;
use crate::features::{ELR_VERSION, METADATA_VERSION};
use crate::records::FeatureLevelRecord;
use crate::snapshot;

fn at_level(feature_level: i16) -> Cluster {
    Cluster::replicated(vec![FeatureLevelRecord { name: METADATA_VERSION.into(), feature_level }.into()])
}

/// The error message, if the update is refused.
fn update(cluster: &mut Cluster, kind: i8, levels: &[(&str, i16)]) -> Option<String> {
    let key = |(name, level): &(&str, i16)| {
        FeatureUpdateKey::default().with_feature(text(name)).with_max_version_level(*level).with_upgrade_type(kind)
    };
    let request = UpdateFeaturesRequest::default().with_feature_updates(levels.iter().map(key).collect());
    let Response::UpdateFeatures(response) = cluster.ask(Request::UpdateFeatures(request)) else { panic!() };
    response.error_message.map(|message| message.to_string())
}

#[test]
fn the_log_and_snapshots_have_nothing_that_the_level_lacks() {
    for level in 7..=features::METADATA_VERSION_LATEST {
        let mut cluster = at_level(level);
        cluster.ask(Request::RegisterController(ControllerRegistrationRequest::default()));
        cluster.kill(&[4]);

        let has = |key| cluster.log.iter().any(|record| record.key() == key);
        assert_eq!((has(23), has(27)), (level >= 13, level >= 15), "transactions and controllers at {level}");
        assert_eq!(cluster.partition().leader_epoch, i32::from(level < 12), "a smaller ISR at {level}");
        assert_eq!(cluster.image().broker(2).unwrap().log_dirs.is_empty(), level < 17);

        let image = cluster.image();
        let mut followed = Image::new("cluster");
        for (offset, record) in (0..).zip(&cluster.log) {
            followed.apply(offset, &Record::decode(&record.encode(level).unwrap()).unwrap()).unwrap();
        }
        assert_eq!(snapshot::records(&followed), snapshot::records(&image), "a follower's image at {level}");

        let written = snapshot::write(&image, 0, 0, None).unwrap();
        for value in andiron_replication::quorum::SnapshotReader::read(&written).unwrap().values {
            let (version, record) = Record::decode_with_version(&value).unwrap();
            assert_eq!(version, record.version(level));
        }
    }
}

#[test]
fn a_repeated_registration_adds_the_directories_after_an_upgrade() {
    let mut cluster = at_level(16);
    let epoch = cluster.image().broker(2).unwrap().epoch;
    assert_eq!(update(&mut cluster, 1, &[(METADATA_VERSION, 17)]), None);
    assert_eq!(cluster.register(2, 1), epoch);
    assert_eq!(cluster.image().broker(2).unwrap().log_dirs, registration(2, 1).log_dirs);
}

#[test]
fn a_feature_needs_the_level_that_has_its_records() {
    let mut cluster = at_level(22);
    let refusal = update(&mut cluster, 1, &[(ELR_VERSION, 1)]).unwrap();
    assert!(refusal.ends_with("because it depends on metadata.version level 23"), "{refusal}");
    assert_eq!(update(&mut cluster, 1, &[(METADATA_VERSION, 23), (ELR_VERSION, 1)]), None);
}

#[test]
fn a_downgrade_is_possible_where_no_record_has_changed() {
    let mut cluster = at_level(29);
    assert_eq!(update(&mut cluster, 2, &[(METADATA_VERSION, 23)]), None);
    assert!(update(&mut cluster, 2, &[(METADATA_VERSION, 22)]).unwrap().contains("might delete metadata"));
}

#[test]
fn a_controller_is_unregistered_once_and_only_from_4_4_iv2_on() {
    for (level, expected) in [(32, [35, 35]), (33, [0, 136])] {
        let mut cluster = at_level(level);
        cluster.ask(Request::RegisterController(ControllerRegistrationRequest::default().with_controller_id(7)));
        let codes = [7, 7].map(|id| {
            let request = Request::UnregisterController(UnregisterControllerRequest::default().with_controller_id(id));
            let Response::UnregisterController(response) = cluster.ask(request) else { panic!() };
            response.error_code
        });
        assert_eq!(codes, expected);
    }
}
