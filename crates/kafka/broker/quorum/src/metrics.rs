//! The quorum as this node sees it: Kafka's `raft-metrics` and `raft-channel-metrics`.

use std::collections::VecDeque;
use std::time::Instant;

use parking_lot::Mutex;

use andiron_broker_context::metrics::{Counter, Exposition, Labels, RecentSum};
use andiron_protocol::kafka::protocol::Encodable;

use crate::status::QuorumStatus;

#[derive(Default)]
pub struct QuorumMetrics {
    pub unclean_elections: Counter,
    pub(crate) requests: Traffic,
    pub(crate) responses: Traffic,
    state: Mutex<State>,
}

/// Messages of the quorum in one direction.
#[derive(Default)]
pub(crate) struct Traffic {
    messages: Counter,
    bytes: Counter,
}

impl Traffic {
    pub(crate) fn record<M: Encodable>(&self, body: &M, version: i16) {
        self.messages.add(1);
        self.bytes.add(body.compute_size(version).unwrap_or(0) as u64);
    }
}

/// What the metrics need of a replica besides its [`QuorumStatus`].
#[derive(Default)]
pub(crate) struct Role {
    pub(crate) name: &'static str,
    pub(crate) vote: Option<i32>,
    pub(crate) is_active_controller: bool,
}

#[derive(Default)]
struct State {
    role: Role,
    /// `None` before the first step.
    log_end: Option<i64>,
    appended: RecentSum,
    fetched: RecentSum,
    /// The end offset and the time of each append of this leader that is not committed yet.
    uncommitted: VecDeque<(i64, Instant)>,
    commits: RecentSum,
    commit_ms: RecentSum,
}

impl QuorumMetrics {
    /// Records the replica's state after one of its steps.
    pub(crate) fn observe(&self, role: Role, status: QuorumStatus, now: i64) {
        let mut state = self.state.lock();
        state.role = role;
        let added = state.log_end.replace(status.log_end).map_or(0, |before| (status.log_end - before).max(0));
        if !status.is_leader {
            state.uncommitted.clear();
            return state.fetched.add(added as f64, now);
        }

        if added > 0 {
            state.appended.add(added as f64, now);
            state.uncommitted.push_back((status.log_end, Instant::now()));
        }
        while let Some(&(_, at)) = state.uncommitted.front().filter(|(end, _)| *end <= status.high_watermark) {
            state.uncommitted.pop_front();
            state.commits.add(1.0, now);
            state.commit_ms.add(at.elapsed().as_secs_f64() * 1000.0, now);
        }
    }

    pub fn is_active_controller(&self) -> bool {
        self.state.lock().role.is_active_controller
    }

    pub fn write(&self, out: &mut Exposition, status: QuorumStatus, now: i64) {
        let state = self.state.lock();
        out.gauge("kafka_server_raftmetrics_current_state", "The role of this node in the quorum.")
            .series([(Labels::of("current_state", state.role.name), 1)]);

        let latency = state.commit_ms.get(now) / state.commits.get(now);
        for (name, help, value) in [
            ("current_leader", "Id of the quorum's leader, or -1.", status.leader.unwrap_or(-1).into()),
            ("current_vote", "The node voted for in this epoch, or -1.", state.role.vote.unwrap_or(-1).into()),
            ("current_epoch", "Epoch of the quorum.", status.epoch.into()),
            ("high_watermark", "High watermark of the metadata log.", status.high_watermark as f64),
            ("log_end_offset", "End of the metadata log.", status.log_end as f64),
            ("append_records_rate", "Records appended per second as leader.", state.appended.per_second(now)),
            ("fetch_records_rate", "Records fetched per second.", state.fetched.per_second(now)),
            ("commit_latency_avg", "Milliseconds from append to commit; NaN without a recent one.", latency),
        ] {
            out.gauge(&format!("kafka_server_raftmetrics_{name}"), help).value(value);
        }

        for (name, help, counter) in [
            ("request", "Requests sent to the quorum.", &self.requests.messages),
            ("outgoing_byte", "Bytes of the bodies of these requests.", &self.requests.bytes),
            ("response", "Responses received from the quorum.", &self.responses.messages),
            ("incoming_byte", "Bytes of the bodies of these responses.", &self.responses.bytes),
        ] {
            out.counter(&format!("kafka_server_raftchannelmetrics_{name}_total"), help).value(counter.get());
        }
    }
}
