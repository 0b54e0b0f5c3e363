//! Checks of ACLs, each dropped in turn. See docs/development/differential.md.

use super::{Check, Mutant};

const MATRIX: Check = Check::Acls("matrix");

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "a topic that is named by its id is not authorized",
        file: "crates/kafka/broker/partitions/src/topics.rs",
        original: "permissions.check(operation, Resource::Topic(&entry.name))",
        mutated: "Ok::<(), ErrorCode>(())",
        found_by: MATRIX,
    },
    Mutant {
        name: "every client may fetch as a follower",
        file: "crates/kafka/broker/handlers/src/fetch.rs",
        original: "call.permissions.check(Operation::ClusterAction, Resource::Cluster)",
        mutated: "Ok(())",
        found_by: MATRIX,
    },
    Mutant {
        name: "Produce does not authorize the transactional id",
        file: "crates/kafka/broker/handlers/src/produce.rs",
        original: "call.permissions.check(Operation::Write, Resource::TransactionalId(id)).is_ok()",
        mutated: "true",
        found_by: MATRIX,
    },
    Mutant {
        name: "Metadata creates topics without the right to",
        file: "crates/kafka/broker/handlers/src/metadata.rs",
        original: "call.permissions.check_cluster_or_topic(Operation::Create, name)",
        mutated: "Ok(())",
        found_by: MATRIX,
    },
    Mutant {
        name: "OffsetFetch lists the offsets of all topics",
        file: "crates/kafka/broker/handlers/src/groups.rs",
        original: "permissions.allows(Operation::Describe, Resource::Topic(&topic.name))",
        mutated: "true",
        found_by: MATRIX,
    },
    Mutant {
        name: "every client may create ACLs",
        file: "crates/kafka/broker/admin/src/routes.rs",
        original: "request.on_cluster(Alter, acls::create)",
        mutated: "request.unrestricted(acls::create)",
        found_by: MATRIX,
    },
    Mutant {
        name: "a forwarded request has the rights of the forwarding broker",
        file: "crates/kafka/broker/admin/src/to_controller.rs",
        original: "dispatch::handle(call.services, route, &client, request.request_data, call.now, reply)",
        mutated: "dispatch::handle(call.services, route, call.session, request.request_data, call.now, reply)",
        found_by: MATRIX,
    },
    Mutant {
        name: "a group's pattern matches topics that its member may not describe",
        file: "crates/kafka/coordinator/src/consumer/patterns.rs",
        original: "cx.visible_topics.accepts(topic)",
        mutated: "true",
        found_by: Check::Acls("scenarios"),
    },
    Mutant {
        name: "the host of an ACL is not compared",
        file: "crates/kafka/metadata/src/acl/index.rs",
        original: "acl.host == *host",
        mutated: "true",
        found_by: Check::Acls("generated"),
    },
    Mutant {
        name: "a denial is skipped",
        file: "crates/kafka/metadata/src/acl/index.rs",
        original: "return Rule::Deny(acl)",
        mutated: "continue",
        found_by: Check::Acls("generated"),
    },
];
