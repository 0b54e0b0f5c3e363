//! The steps that copy a replica.

use std::cmp::Reverse;

use super::state::{Band, BrokerState, State};
use super::{Role, Stranded, Tolerance};

/// Replaces the replicas on brokers that leave, adds missing ones, and separates those that share a rack without need.
pub(super) fn place_required(state: &mut State<'_>) -> Vec<Stranded> {
    // The small partitions come last, and even out what the large ones have left.
    let mut order: Vec<usize> = (0..state.partitions.len()).collect();
    order.sort_by_key(|at| Reverse(state.partitions[*at].weight));

    let mut stranded = Vec::new();
    for at in order {
        let given = state.partitions[at].given;
        let mut leaving = state.partitions[at].replicas.clone();
        leaving.retain(|broker| state.brokers[*broker].role == Role::Leaving);
        leaving.sort_by_key(|broker| state.brokers[*broker].is_registered);
        let missing = std::iter::repeat_n(None, given.replicas_min.saturating_sub(given.replicas.len()));

        for (step, from) in leaving.into_iter().map(Some).chain(missing).enumerate() {
            // The replicas of brokers that are not registered can be replaced only all at once.
            let unregistered = state.unregistered_replicas(at);
            if state.is_at_limit() && (step == 0 || unregistered == 0) {
                return stranded;
            }
            let has_targets = state.open_brokers().filter(|to| state.can_take(at, *to)).count() >= unregistered;
            let Some(to) = best_target(state, at, from).filter(|_| has_targets) else {
                let others = state.open_brokers().filter(|broker| !state.partitions[at].replicas.contains(broker));
                let lacks_room = others.count() >= unregistered.max(1);
                if from.is_some() || lacks_room {
                    stranded.push(Stranded { topic: given.topic.clone(), index: given.index, lacks_room });
                }
                break;
            };
            state.assign(at, from, to);
        }
        while let Some((from, to)) = move_to_other_rack(state, at).filter(|_| !state.is_at_limit()) {
            state.assign(at, Some(from), to);
        }
    }
    stranded
}

fn best_target(state: &State<'_>, at: usize, from: Option<usize>) -> Option<usize> {
    let partition = &state.partitions[at];
    state.open_brokers().filter(|to| state.can_take(at, *to)).min_by_key(|to| {
        let broker = &state.brokers[*to];
        let load = if partition.weight > 0 { broker.bytes } else { broker.count() };
        (state.in_rack(at, *to, from), load, broker.replicas_by_topic[partition.topic])
    })
}

fn move_to_other_rack(state: &State<'_>, at: usize) -> Option<(usize, usize)> {
    let partition = &state.partitions[at];
    if !state.may_change(at) {
        return None;
    }
    let sources = partition.replicas.iter().copied().filter(|from| state.brokers[*from].role == Role::Open);
    let from = sources.max_by_key(|from| (state.in_rack(at, *from, None), state.brokers[*from].bytes))?;
    let to = best_target(state, at, Some(from))?;
    (state.in_rack(at, to, Some(from)) < state.in_rack(at, from, Some(from))).then_some((from, to))
}

/// Evens out the bytes, and then the numbers of replicas as far as the bytes stay even.
pub(super) fn even_out(state: &mut State<'_>, accepted: Tolerance, aim: Tolerance) {
    let open = || state.open_brokers().map(|at| &state.brokers[at]);
    let bands = Bands {
        bytes: Band::around(open().map(|broker| broker.bytes), accepted.share, accepted.bytes),
        aimed_bytes: Band::around(open().map(|broker| broker.bytes), aim.share, aim.bytes),
        count: Band::around(open().map(BrokerState::count), accepted.share, 0),
    };

    while !state.is_at_limit() {
        let by_bytes = |broker: &BrokerState| broker.bytes;
        let step = first_step(state, by_bytes, bands.bytes, &|pair| pair.fitting_partition(&bands))
            .or_else(|| first_step(state, by_bytes, bands.bytes, &|pair| pair.oversized_partition(&bands)))
            .or_else(|| first_step(state, BrokerState::count, bands.count, &|pair| pair.cheapest_partition(&bands)));
        let Some((partition, from, to)) = step else { return };
        state.assign(partition, Some(from), to);
    }
}

struct Bands {
    bytes: Band,
    aimed_bytes: Band,
    count: Band,
}

/// The partition, source and target that `choose` finds first, beginning with the brokers that are furthest apart.
fn first_step(
    state: &State<'_>,
    load: fn(&BrokerState) -> i64,
    band: Band,
    choose: &dyn Fn(&Pair<'_>) -> Option<usize>,
) -> Option<(usize, usize, usize)> {
    let mut brokers: Vec<(i64, usize)> = state.open_brokers().map(|at| (load(&state.brokers[at]), at)).collect();
    brokers.sort_unstable();
    for &(low, to) in &brokers {
        for &(high, from) in brokers.iter().rev() {
            // Racks or a huge partition can keep two brokers beyond the band that are even with each other.
            let is_uneven = high - low > (band.high - band.low) / 2 && band.gain(high, low, 1) > 0;
            if is_uneven && let Some(partition) = choose(&Pair { state, from, to }) {
                return Some((partition, from, to));
            }
        }
    }
    None
}

/// Two brokers between which a replica may move.
struct Pair<'a> {
    state: &'a State<'a>,
    from: usize,
    to: usize,
}

impl Pair<'_> {
    fn source(&self) -> &BrokerState {
        &self.state.brokers[self.from]
    }

    fn target(&self) -> &BrokerState {
        &self.state.brokers[self.to]
    }

    fn weight(&self, at: usize) -> i64 {
        self.state.partitions[at].weight
    }

    fn gain(&self, band: Band, at: usize) -> i128 {
        band.gain(self.source().bytes, self.target().bytes, self.weight(at))
    }

    fn movable(&self) -> impl Iterator<Item = usize> {
        let Pair { state, from, to } = *self;
        self.source().partitions.iter().copied().filter(move |at| {
            state.may_change(*at)
                && state.can_take(*at, to)
                && state.in_rack(*at, to, Some(from)) <= state.in_rack(*at, from, Some(from))
        })
    }

    /// A partition that nearly reverses the difference is left out: it would move back when it has grown a little.
    fn useful(&self, band: Band) -> impl Iterator<Item = usize> {
        let weight_max = (self.source().bytes - self.target().bytes) / 4 * 3;
        self.movable().filter(move |at| self.weight(*at) <= weight_max && self.gain(band, *at) > 0)
    }

    /// The partitions of a topic have similar traffic, so each topic is spread too.
    fn spreads_topic(&self, at: usize) -> bool {
        let topic = self.state.partitions[at].topic;
        self.source().replicas_by_topic[topic] > self.target().replicas_by_topic[topic] + 1
    }

    /// One that takes neither broker beyond the other end of the band.
    fn fitting_partition(&self, bands: &Bands) -> Option<usize> {
        let weight_max = (self.source().bytes - bands.bytes.low).min(bands.bytes.high - self.target().bytes);
        // Partitions of this size bring the target's bytes and replicas to their means together.
        let ideal = (bands.bytes.mean - self.target().bytes) / (bands.count.mean - self.target().count()).max(1);
        self.useful(bands.bytes).filter(|at| self.weight(*at) <= weight_max).max_by_key(|at| {
            let weight = self.weight(*at);
            let partition = &self.state.partitions[*at];
            // New brokers that all got the same partitions could not take over from each other.
            let is_light = |broker: &&usize| self.state.brokers[**broker].bytes < bands.bytes.mean;
            let on_light_brokers = partition.replicas.iter().filter(is_light).count();
            let size = (weight >= ideal, Reverse(on_light_brokers), Reverse(weight.abs_diff(ideal)));
            (self.spreads_topic(*at), partition.given.is_tiered, size)
        })
    }

    fn oversized_partition(&self, bands: &Bands) -> Option<usize> {
        self.useful(bands.bytes).max_by_key(|at| self.gain(bands.bytes, *at))
    }

    fn cheapest_partition(&self, bands: &Bands) -> Option<usize> {
        let harmless = self.movable().filter(|at| self.gain(bands.aimed_bytes, *at) >= 0);
        harmless.min_by_key(|at| (self.weight(*at), !self.spreads_topic(*at), self.state.partitions[*at].given.bytes))
    }
}
