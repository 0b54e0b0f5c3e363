//! `kafka-broker-api-versions` (`org.apache.kafka.tools.BrokerApiVersionsCommand`).

use std::collections::BTreeMap;

use andiron_client::admin::NodeVersions;
use andiron_client::cluster::BrokerInfo;
use andiron_client::{Admin, AdminError};
use serde_json::json;

use crate::args::options::{ParsedArgs, ToolSpec, value};
use crate::clients::session::{admin_of, block_on};
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, print_line};

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-broker-api-versions",
    about: "This tool helps to retrieve broker version information.",
    json: true,
    flags: &[
        value("command-config", "file", "Properties for the admin client."),
        value("bootstrap-server", "host:port,...", "Brokers to connect to. Required."),
    ],
};

/// Kafka's APIs: the key, the name, the latest version that Kafka's tool supports (-1 if the API was removed), and
/// whether it is a client API. A client API is listed even if the broker does not support it.
const APIS: &[(i16, &str, i16, bool)] = &[
    (0, "Produce", 13, true),
    (1, "Fetch", 18, true),
    (2, "ListOffsets", 11, true),
    (3, "Metadata", 13, true),
    (4, "LeaderAndIsr", -1, false),
    (5, "StopReplica", -1, false),
    (6, "UpdateMetadata", -1, false),
    (7, "ControlledShutdown", -1, false),
    (8, "OffsetCommit", 10, true),
    (9, "OffsetFetch", 10, true),
    (10, "FindCoordinator", 6, true),
    (11, "JoinGroup", 9, true),
    (12, "Heartbeat", 4, true),
    (13, "LeaveGroup", 5, true),
    (14, "SyncGroup", 5, true),
    (15, "DescribeGroups", 6, true),
    (16, "ListGroups", 5, true),
    (17, "SaslHandshake", 1, true),
    (18, "ApiVersions", 5, true),
    (19, "CreateTopics", 7, true),
    (20, "DeleteTopics", 6, true),
    (21, "DeleteRecords", 2, true),
    (22, "InitProducerId", 6, true),
    (23, "OffsetForLeaderEpoch", 4, true),
    (24, "AddPartitionsToTxn", 5, true),
    (25, "AddOffsetsToTxn", 4, true),
    (26, "EndTxn", 5, true),
    (27, "WriteTxnMarkers", 2, true),
    (28, "TxnOffsetCommit", 6, true),
    (29, "DescribeAcls", 3, true),
    (30, "CreateAcls", 3, true),
    (31, "DeleteAcls", 3, true),
    (32, "DescribeConfigs", 4, true),
    (33, "AlterConfigs", 2, true),
    (34, "AlterReplicaLogDirs", 2, true),
    (35, "DescribeLogDirs", 5, true),
    (36, "SaslAuthenticate", 2, true),
    (37, "CreatePartitions", 3, true),
    (38, "CreateDelegationToken", 3, true),
    (39, "RenewDelegationToken", 2, true),
    (40, "ExpireDelegationToken", 2, true),
    (41, "DescribeDelegationToken", 3, true),
    (42, "DeleteGroups", 3, true),
    (43, "ElectLeaders", 2, true),
    (44, "IncrementalAlterConfigs", 1, true),
    (45, "AlterPartitionReassignments", 1, true),
    (46, "ListPartitionReassignments", 0, true),
    (47, "OffsetDelete", 0, true),
    (48, "DescribeClientQuotas", 1, true),
    (49, "AlterClientQuotas", 1, true),
    (50, "DescribeUserScramCredentials", 0, true),
    (51, "AlterUserScramCredentials", 0, true),
    (52, "Vote", 2, false),
    (53, "BeginQuorumEpoch", 1, false),
    (54, "EndQuorumEpoch", 1, false),
    (55, "DescribeQuorum", 2, true),
    (56, "AlterPartition", 3, false),
    (57, "UpdateFeatures", 2, true),
    (58, "Envelope", 0, false),
    (59, "FetchSnapshot", 1, false),
    (60, "DescribeCluster", 2, true),
    (61, "DescribeProducers", 0, true),
    (62, "BrokerRegistration", 4, false),
    (63, "BrokerHeartbeat", 2, false),
    (64, "UnregisterBroker", 0, true),
    (65, "DescribeTransactions", 0, true),
    (66, "ListTransactions", 2, true),
    (67, "AllocateProducerIds", 0, false),
    (68, "ConsumerGroupHeartbeat", 1, true),
    (69, "ConsumerGroupDescribe", 1, true),
    (70, "ControllerRegistration", 0, false),
    (71, "GetTelemetrySubscriptions", 0, true),
    (72, "PushTelemetry", 0, true),
    (73, "AssignReplicasToDirs", 0, false),
    (74, "ListConfigResources", 1, true),
    (75, "DescribeTopicPartitions", 0, true),
    (76, "ShareGroupHeartbeat", 1, true),
    (77, "ShareGroupDescribe", 1, true),
    (78, "ShareFetch", 2, true),
    (79, "ShareAcknowledge", 2, true),
    (80, "AddRaftVoter", 1, true),
    (81, "RemoveRaftVoter", 0, true),
    (82, "UpdateRaftVoter", 0, false),
    (83, "InitializeShareGroupState", 0, true),
    (84, "ReadShareGroupState", 0, true),
    (85, "WriteShareGroupState", 1, true),
    (86, "DeleteShareGroupState", 0, true),
    (87, "ReadShareGroupStateSummary", 1, true),
    (88, "StreamsGroupHeartbeat", 1, true),
    (89, "StreamsGroupDescribe", 1, true),
    (90, "DescribeShareGroupOffsets", 1, true),
    (91, "AlterShareGroupOffsets", 0, true),
    (92, "DeleteShareGroupOffsets", 0, true),
    (93, "StreamsGroupTopologyDescriptionUpdate", 0, true),
    (94, "UnregisterController", 0, true),
];

pub(super) fn run(args: &[String]) -> u8 {
    let outcome = prepare(args)
        .and_then(|(opts, admin)| block_on(show(&opts, &admin)).unwrap_or_else(|exception| Err(exception.into())));
    SPEC.end(outcome, JavaException::report)
}

fn prepare(args: &[String]) -> Result<(ParsedArgs, Admin), ToolExit> {
    let opts = SPEC.parse(args)?;
    SPEC.handle_help_and_version(&opts)?;
    opts.require(&["bootstrap-server"])?;
    // Kafka's tool has its own client, which does not wrap the exception for an invalid address.
    let admin = admin_of(&opts)
        .map_err(|exception| exception.cause.map_or_else(|| JavaException::illegal_argument(""), |cause| *cause))?;
    Ok((opts, admin))
}

async fn show(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    print(admin.broker_versions().await?, opts.json());
    Ok(())
}

/// Prints the API versions of nodes.
pub(super) fn print(nodes: Vec<(BrokerInfo, Result<NodeVersions, AdminError>)>, as_json: bool) {
    let mut rows = Rows::default();
    for (broker, versions) in nodes {
        let rack = broker.rack.as_deref().unwrap_or("null");
        let node = format!("{} (id: {} rack: {rack} isFenced: false)", broker.address, broker.id);
        match versions {
            Ok(versions) if as_json => {
                for (key, min, max) in &versions.apis {
                    let name = APIS.iter().find(|(known, ..)| known == key).map(|(_, name, ..)| *name);
                    rows.row([
                        ("broker", json!(broker.id)),
                        ("apiKey", json!(key)),
                        ("api", json!(name)),
                        ("minVersion", json!(min)),
                        ("maxVersion", json!(max)),
                    ]);
                }
            }
            Ok(versions) => print_line(format_args!("{node} -> (\n\t{}\n)", lines(&versions).join(",\n\t"))),
            Err(error) => print_line(format_args!("{node} -> ERROR: {}", JavaException::from(error))),
        }
    }

    if as_json {
        rows.print();
    }
}

fn lines(versions: &NodeVersions) -> Vec<String> {
    let mut lines: BTreeMap<i16, String> = BTreeMap::new();
    for (key, min, max) in &versions.apis {
        let range = if min == max { min.to_string() } else { format!("{min} to {max}") };
        let line = match APIS.iter().find(|(known, ..)| known == key) {
            None => format!("UNKNOWN({key}): {range}"),
            Some((_, name, newest, _)) => {
                let usable = if newest < min {
                    "unusable: node too new".to_owned()
                } else {
                    format!("usable: {}", newest.min(max))
                };
                format!("{name}({key}): {range} [{usable}]")
            }
        };
        lines.insert(*key, line);
    }
    for (key, name, _, is_client_api) in APIS {
        if *is_client_api {
            lines.entry(*key).or_insert_with(|| format!("{name}({key}): UNSUPPORTED"));
        }
    }
    lines.into_values().collect()
}
