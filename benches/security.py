"""The variants of `bench broker` with TLS, and with SASL and 10,000 ACLs, in turns with Apache Kafka."""
from __future__ import annotations

import contextlib
import os
import pathlib
import tempfile
from typing import Any
from unittest import mock

import measure
from confluent_kafka.admin import AclBinding, AclOperation, AclPermissionType, ResourcePatternType, ResourceType
from nodes import write_properties
from peers import KAFKA
from perf import median_rows
from secured import AUTHORIZER, Broker, sasl_settings, scram_login

ACLS, RECORD_BYTES = 10_000, 1024
# Name -> (title, protocol)
VARIANTS = {"tls": ("TLS", "SSL"), "acls": (f"SCRAM-SHA-512 and {ACLS:,} ACLs", "SASL_PLAINTEXT")}
# Name -> (whether it is Apache Kafka, settings)
SERVERS = {"Andiron": (False, {}), "andiron.fsync=false": (False, {"andiron.fsync": "false"}), KAFKA: (True, {})}


def create_acls(broker: Any) -> None:
    """Two allow the client what it does. The others are for 100 users and similar names: half are prefixes, and one in seven denies."""
    def acl(kind: Any, name: str, user: str, is_prefix: bool = True, denies: bool = False) -> Any:
        pattern = ResourcePatternType.PREFIXED if is_prefix else ResourcePatternType.LITERAL
        return AclBinding(kind, name, pattern, f"User:{user}", "*", AclOperation.ALL, AclPermissionType.DENY if denies else AclPermissionType.ALLOW)

    acls = [acl(ResourceType.TOPIC, "size-", "alice"), acl(ResourceType.GROUP, "perf-", "alice")]
    acls += [acl(ResourceType.TOPIC, f"size-{n}", f"user{n % 100}", n % 2 == 0, n % 7 == 0) for n in range(ACLS - len(acls))]
    admin = broker.admin()
    for first in range(0, ACLS, 1000):
        for future in admin.create_acls(acls[first:first + 1000]).values():
            future.result()


def start(broker: Any, protocol: str) -> None:
    """The perf tools use the secured listener; topics and ACLs are created through the plain one."""
    has_acls = protocol.startswith("SASL")
    broker.listen(protocol, protocol, sasl_settings() if has_acls else {})
    if has_acls:
        broker.node.properties.update({**AUTHORIZER, "super.users": "User:ANONYMOUS"})
    broker.start()
    if has_acls:
        create_acls(broker)

    client = {"security.protocol": protocol, **(scram_login("alice") if has_acls else broker.ca.truststore())}
    broker.perf_options = ["--bootstrap-server", broker.addresses[protocol], "--command-config", write_properties(broker.folder / "client", client)]


def run(binary: str, variant: str, records: int, rounds: int) -> None:
    title, protocol = VARIANTS[variant]
    with tempfile.TemporaryDirectory(prefix="andiron-bench-") as folder, contextlib.ExitStack() as stack:
        if protocol == "SSL":
            # The tools run without the optimizing compiler, and only that uses the processor's AES instructions.
            stack.enter_context(mock.patch.dict(os.environ, _JAVA_OPTIONS="-XX:TieredStopAtLevel=4"))
        brokers = {name: stack.enter_context(Broker(binary, pathlib.Path(folder, str(number)), *options))
                   for number, (name, options) in enumerate(SERVERS.items())}
        for broker in brokers.values():
            start(broker, protocol)
        rows = [(name, *map(form.format, figures.values())) for name, figures, form in median_rows(brokers, RECORD_BYTES, records, rounds)]
    measure.table(f"bench broker with {title}: median of {rounds} rounds of {records:,} records in turns after a warm-up", list(SERVERS), rows)
