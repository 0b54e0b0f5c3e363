//! The series of tiered storage, for each tiered topic with a replica on this broker.

use andiron_broker_context::metrics::{Exposition, Labels};
use andiron_broker_partitions::tier::{Operation, Tier, TopicTier};

pub(super) fn write(tier: &Tier, out: &mut Exposition) {
    let topics = tier.topics();
    let series =
        |value: fn(&TopicTier) -> u64| topics.iter().map(move |(name, it)| (Labels::of("topic", name), value(it)));
    out.counter("kafka_server_brokertopicmetrics_remotecopybytes_total", "Bytes of segments copied to the tier.")
        .series(series(|it| it.counters.copied_bytes));
    out.counter("kafka_server_brokertopicmetrics_remotefetchbytes_total", "Bytes read from the tier.")
        .series(series(|it| it.counters.fetched_bytes));
    out.counter("kafka_server_brokertopicmetrics_remotecopyerrors_total", "Failed copies.")
        .series(series(|it| it.counters.copy_errors));
    out.counter("kafka_server_brokertopicmetrics_remotefetcherrors_total", "Failed reads from the tier.")
        .series(series(|it| it.counters.fetch_errors));
    out.counter("kafka_server_brokertopicmetrics_remotedeleteerrors_total", "Failed deletions from the tier.")
        .series(series(|it| it.counters.delete_errors));
    out.gauge("kafka_server_brokertopicmetrics_remotelogsizebytes", "Bytes that the tier has of the led partitions.")
        .series(series(|it| it.bytes));
    out.gauge(
        "kafka_server_brokertopicmetrics_remotelogmetadatacount",
        "Segments that the tier has of the led partitions.",
    )
    .series(series(|it| it.segments));
    out.gauge(
        "kafka_server_brokertopicmetrics_remotecopylagbytes",
        "Bytes of closed segments that are not copied yet.",
    )
    .series(series(|it| it.lag_bytes));
    out.gauge("kafka_server_brokertopicmetrics_remotecopylagsegments", "Closed segments that are not copied yet.")
        .series(series(|it| it.lag_segments));

    let failures = tier.failures();
    let failing = [Operation::Copy, Operation::Fetch, Operation::Delete, Operation::Metadata].map(|operation| {
        (Labels::of("operation", operation.name()), failures.iter().filter(|it| it.operation == operation).count())
    });
    out.gauge("andiron_tier_failing_partitions", "Partitions for which an operation of tiered storage fails.")
        .series(failing);
}
