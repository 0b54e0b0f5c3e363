//! Assigns partitions to workers in proportion to their cores.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use andiron_operators::codec::Locality;

use crate::members::Usable;

/// For each partition, the index of its worker.
pub(super) fn assign(partitions: usize, locality: &Locality, workers: &[Usable]) -> Vec<usize> {
    let cores: Vec<usize> = workers.iter().enumerate().flat_map(|(index, worker)| vec![index; worker.cores]).collect();
    let pairs = (0..partitions).flat_map(|partition| (0..workers.len()).map(move |worker| (partition, worker)));
    let preferred: Vec<(usize, usize)> = match locality {
        Locality::Any => return (0..partitions).map(|partition| cores[partition * cores.len() / partitions]).collect(),
        Locality::Brokers(brokers) => {
            let is_beside =
                |broker: &Option<String>, worker: usize| broker.is_some() && *broker == workers[worker].broker;
            pairs
                .filter(|(partition, worker)| brokers.get(*partition).is_some_and(|it| is_beside(it, *worker)))
                .collect()
        }
        // Rendezvous hashing: a pair keeps its rank when other workers come and go.
        Locality::Cached(key) => {
            let (mut pairs, hasher) = (Vec::from_iter(pairs), BuildHasherDefault::<DefaultHasher>::default());
            pairs.sort_by_cached_key(|(partition, worker)| {
                hasher.hash_one((key, partition, &workers[*worker].member.url))
            });
            pairs
        }
    };
    let mut room: Vec<usize> = workers.iter().map(|worker| (partitions * worker.cores).div_ceil(cores.len())).collect();
    let mut owners = vec![None; partitions];
    for (partition, worker) in preferred {
        if owners[partition].is_none() && room[worker] > 0 {
            owners[partition] = Some(worker);
            room[worker] -= 1;
        }
    }
    let mut with_most_room = || {
        let worker = (0..workers.len()).max_by_key(|worker| room[*worker]).unwrap_or(0);
        room[worker] -= 1;
        worker
    };
    owners.into_iter().map(|owner| owner.unwrap_or_else(&mut with_most_room)).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::members::Member;

    fn workers(cores: &[usize]) -> Vec<Usable> {
        let worker = |(index, cores): (usize, &usize)| {
            let member = Member { url: format!("http://w{index}:1").parse().unwrap(), state: Default::default() };
            Usable { member: Arc::new(member), cores: *cores, broker: Some(format!("c/{index}")) }
        };
        cores.iter().enumerate().map(worker).collect()
    }

    fn led_by(brokers: &[usize]) -> Locality {
        Locality::Brokers(brokers.iter().map(|id| Some(format!("c/{id}"))).collect())
    }

    #[test]
    fn adjacent_partitions_share_a_worker_by_its_cores() {
        assert_eq!(assign(8, &Locality::Any, &workers(&[1, 2, 1])), [0, 0, 1, 1, 1, 1, 2, 2]);
    }

    #[test]
    fn a_partition_runs_beside_its_leader_up_to_the_workers_share() {
        let workers = workers(&[2, 2, 2]);
        assert_eq!(assign(6, &led_by(&[2, 0, 1, 2, 0, 1]), &workers), [2, 0, 1, 2, 0, 1]);
        assert_eq!(assign(6, &led_by(&[0, 0, 0, 0, 7, 1]), &workers), [0, 0, 2, 2, 1, 1]);
    }

    #[test]
    fn most_cached_partitions_stay_when_a_worker_is_added() {
        let [before, after] = [9, 10].map(|count| assign(900, &Locality::Cached(1), &workers(&vec![1; count])));
        assert!((0..10).all(|worker| after.iter().filter(|owner| **owner == worker).count() == 90));
        assert!(before.iter().zip(&after).filter(|(a, b)| a != b).count() < 200);
    }
}
