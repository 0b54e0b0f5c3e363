"""The clients' cases that need no single node, again and again on three brokers of which one is killed every 20 seconds."""
import collections
import functools
import itertools
import time
import types
from concurrent.futures import ThreadPoolExecutor

import pytest
import test_groups as groups
import test_kafka_clients as clients
import test_other_languages as languages
import test_transactions as transactions
from confluent_kafka import Producer
from nodes import wait_for

pytestmark = [pytest.mark.kafka, pytest.mark.wide]
java, franz_go = languages.java, languages.franz_go
KILLS = 9


def remove_topics_and_groups(cluster):
    admin = cluster.admin()
    topics = [topic for topic in admin.list_topics(timeout=30).topics if not topic.startswith("_")]
    group_ids = [group.group_id for group in admin.list_consumer_groups().result().valid]
    for names, delete in (group_ids, admin.delete_consumer_groups), (topics, admin.delete_topics):
        for deleted in delete(names).values() if names else ():
            deleted.result()
    return not topics and not group_ids


def repeat_under_kills(cluster, cases):
    """Runs the cases in turns until each has passed and there were enough kills."""
    passed, kills, is_over = collections.Counter(), [], False

    def kill():
        for node in itertools.takewhile(lambda _: not is_over, itertools.cycle(cluster.nodes.values())):
            time.sleep(15)
            cluster.wait_until_in_sync()
            node.kill()
            time.sleep(5)
            node.start()
            kills.append(node.id)

    with ThreadPoolExecutor() as threads:
        killing = threads.submit(kill)
        try:
            for name, case in itertools.cycle(cases.items()):
                case()
                passed[name] += 1
                wait_for("an empty cluster", lambda: remove_topics_and_groups(cluster))
                if killing.done() or (len(kills) >= KILLS and len(passed) == len(cases)):
                    break
            print(f"\n{len(kills)} kills, {passed.total()} runs of {len(passed)} cases: {dict(passed)}")
        finally:
            is_over = True
        killing.result()


def test_java_and_franz_go(java, franz_go, new_cluster):
    cluster = new_cluster(settings={"group.initial.rebalance.delay.ms": 3000, "auto.create.topics.enable": "false"}).start()
    stories = [("Java", java, story) for story in ("streams", "producer", "transactions", "groups")]
    stories += [("franz-go", franz_go, story) for story in ("producer", "transactions", "groups")]
    repeat_under_kills(cluster, {f"{client} {story}": functools.partial(languages.ran, command, story, cluster.bootstrap)
                                 for client, command, story in stories})


def test_librdkafka(new_cluster, monkeypatch):
    # Static members must expire before their coordinator moves, which starts their sessions again.
    timers = {"session.timeout.ms": 10_000, "heartbeat.interval.ms": 1_000}
    settings = {f"group.consumer.{bound}{key}": ms for key, ms in timers.items() for bound in ("", "min.")}
    cluster = new_cluster(settings={**settings, "auto.create.topics.enable": "false"}).start()
    server, read = types.SimpleNamespace(bootstrap=cluster.bootstrap), transactions.read

    def read_after_markers(*arguments, **options):
        """In a cluster a commit returns before its markers are replicated."""
        wait_for("the markers", lambda: "Prepare" not in cluster.tool("kafka-transactions", "list"))
        return read(*arguments, **options)

    monkeypatch.setattr(transactions, "read", read_after_markers)
    for module in clients, groups, transactions:
        # Without idempotence a retry may duplicate records.
        monkeypatch.setattr(module, "Producer", lambda config: Producer({**config, "enable.idempotence": True}))
    cases = {case.__name__: functools.partial(case, server) for case in (
        transactions.test_committed_records_are_seen_whole_and_aborted_ones_are_not,
        transactions.test_an_open_transaction_holds_readers_of_committed_records_back,
        transactions.test_offsets_are_committed_with_the_transaction_that_consumed_them,
        transactions.test_a_second_producer_of_the_same_id_fences_the_first,
        clients.test_a_group_of_two_shares_the_partitions_and_hands_them_over,
        groups.test_three_members_come_share_read_and_go,
        groups.test_a_static_member_keeps_its_place,
        groups.test_a_pattern_finds_topics_old_and_new,
        groups.test_commits_of_members_and_of_others)}
    for codec in "none", "gzip", "snappy", "lz4", "zstd":
        cases[codec] = functools.partial(clients.test_librdkafka_every_codec_and_acks, server, codec, "all")
    repeat_under_kills(cluster, cases)
