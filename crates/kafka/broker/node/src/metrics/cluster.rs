//! The series about the whole cluster, which the active controller reports.

use andiron_broker_context::Component as _;
use andiron_broker_context::metrics::{Exposition, Labels};
use andiron_broker_context::network::Endpoint;
use andiron_broker_quorum::Quorum;
use andiron_metadata::image::{Broker, Image, NO_LEADER};

pub(super) fn write(quorum: &Quorum, image: &Image, out: &mut Exposition) {
    if !quorum.config().is_controller {
        return;
    }

    let metrics = &quorum.metrics;
    let is_active = metrics.is_active_controller();
    out.gauge("kafka_controller_kafkacontroller_activecontrollercount", "1 on the active controller.")
        .value(u8::from(is_active));
    out.counter("kafka_controller_controllerstats_uncleanleaderelections_total", "Leaders elected outside the ISR.")
        .value(metrics.unclean_elections.get());
    out.gauge("kafka_controller_kafkacontroller_lastappliedrecordoffset", "Offset of the metadata in use.")
        .value(image.offset());
    if !is_active {
        return;
    }

    let partitions = image.topics().flat_map(|topic| &topic.partitions);
    out.gauge("kafka_controller_kafkacontroller_offlinepartitionscount", "Partitions without a leader.")
        .value(partitions.filter(|partition| partition.leader == NO_LEADER).count());
    out.gauge("kafka_topic_partitions", "Partitions of a topic.")
        .series(image.topics().map(|topic| (Labels::of("topic", &topic.name), topic.partitions.len())));

    out.gauge("kafka_controller_kafkacontroller_fencedbrokercount", "Registered brokers that are fenced.")
        .value(image.brokers().filter(|broker| broker.fenced).count());
    out.gauge("kafka_brokers", "Brokers that serve clients.").value(image.live_brokers().count());
    out.gauge("kafka_broker_info", "A broker that serves clients, with its first advertised listener.")
        .series(image.live_brokers().filter_map(|broker| Some((broker_labels(broker)?, 1))));
}

fn broker_labels(broker: &Broker) -> Option<Labels> {
    let first = broker.endpoints.first()?;
    Some(Labels::of("id", broker.id).and("address", Endpoint::new(&first.host, first.port)))
}
