//! The heartbeat of a share group visits the group's partitions only after a change.

use std::collections::BTreeSet;

use andiron_metadata::records::RegisterBrokerRecord;
use andiron_simulator::{Choices, bytes_of};

use crate::stage::Stage;
use crate::{consumer_words, share_words};

/// A broker's registration makes every share group visit its partitions again.
fn register_broker(stage: &mut Stage) {
    stage.image.apply(stage.image.offset() + 1, &RegisterBrokerRecord::default().into()).unwrap();
    stage.replicated.latest_mut().set_image(stage.image.clone(), &BTreeSet::new(), false);
}

#[test]
fn a_group_decides_as_one_that_visits_all_partitions_at_each_heartbeat() {
    for seed in 0..40 {
        let bytes = bytes_of(seed, 1_000);
        let (mut choices, mut stage, mut full) = (Choices::new(&bytes), Stage::new(), Stage::new());
        while !choices.are_over() {
            let line = match choices.below(20) {
                0 => "fail NOT_ENOUGH_REPLICAS".to_owned(),
                1 => "topics u/2 v/1".to_owned(),
                _ => share_words::line(&mut choices),
            };
            register_broker(&mut full);
            assert_eq!(stage.act(&line), full.act(&line), "seed {seed}: {line}");
        }
        assert_eq!(stage.log, full.log, "seed {seed}");
    }
}

#[test]
fn a_heartbeat_looks_at_the_partitions_only_when_one_of_its_topics_is_reported() {
    let mut stage = Stage::new();
    let heartbeat = "share-beat A s as=m epoch=0 topics=t";
    for line in ["topics t/2", heartbeat, "share-state s failing=", heartbeat, heartbeat] {
        stage.act(line);
    }
    let (grown, ..) = consumer_words::image(&stage.image, &[("t".to_owned(), 3)].into());
    for (reported, is_noticed) in [("u", false), ("t", true)] {
        stage.replicated.latest_mut().set_image(grown.clone(), &[reported].into(), false);
        assert_eq!(stage.act(heartbeat).contains("work s t/2="), is_noticed);
    }
}
