"""What clients may do with the topic of jobs."""
import subprocess

import pytest
from confluent_kafka import Producer
from job_commands import Jobs
from job_login import login
from nodes import wait_for, write_properties
from secured import AUTHORIZER, Broker, jaas, password, sasl_settings
from server import free_port

pytestmark = pytest.mark.spark

TOPIC = "__andiron_jobs"


def test_only_the_cluster_creates_the_topic_and_rights_for_all_topics_do_not_cover_it(binary, tmp_path):
    def tool(name, *words, listener="PLAINTEXT"):
        done = subprocess.run([binary, name, "--bootstrap-server", broker.addresses[listener], *words], capture_output=True, text=True, timeout=60)
        return done.stdout + done.stderr

    def as_bob(name, *words):
        return tool(name, "--command-config", bob, *words, listener="USERS")

    def allow(*words):
        broker.tool("kafka-acls", "--add", "--allow-principal=User:bob", *words)

    def read():
        return as_bob("kafka-console-consumer", "--topic", TOPIC, "--partition=0", "--offset=0", "--max-messages=1")

    port = free_port()
    bob = write_properties(tmp_path / "bob.properties", {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN",
                                                         "sasl.jaas.config": jaas("PLAIN", username="bob", password=password("bob"))})
    settings = {**AUTHORIZER, "super.users": "User:ANONYMOUS", "spark.connect.grpc.binding.port": port, "auto.create.topics.enable": "true",
                "config.providers": "file", "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider"}
    with Broker(binary, tmp_path / "node", settings=settings) as broker:
        broker.listen("USERS", "SASL_PLAINTEXT", sasl_settings())
        broker.start()
        allow("--operation=All", "--topic=*", "--group=*")
        allow("--operation=All", "--topic=__", "--resource-pattern-type=prefixed")
        allow("--operation=All", "--cluster")
        denial = "--deny-principal=User:bob", "--operation=ClusterAction", "--cluster"
        broker.tool("kafka-acls", "--add", *denial)

        assert "Authorization failed" in as_bob("kafka-topics", "--create", "--topic", TOPIC)
        assert f"{TOPIC} is prohibited" in tool("kafka-topics", "--create", "--topic", TOPIC)
        Producer({"bootstrap.servers": broker.bootstrap}).list_topics(TOPIC, 30)
        as_bob("kafka-topics", "--create", "--topic", "__andiron.jobs")
        assert tool("kafka-topics", "--list").split() == ["__andiron.jobs"]

        jobs = Jobs(binary, f"sc://localhost:{port}", tmp_path)
        jobs.submit("kept", "a.py", "pass", *login(tmp_path, "alice"))
        alter = "kafka-configs", "--alter", "--topic", TOPIC
        for change in "--add-config=cleanup.policy=delete", "--delete-config=cleanup.policy", "--add-config=unclean.leader.election.enable=true":
            assert f"{TOPIC} needs" in tool(*alter, change)
        assert "Completed" in tool(*alter, "--add-config=segment.ms=60000")
        for refusal in (read(), as_bob(*alter, "--add-config=max.message.bytes=1"), as_bob("kafka-topics", "--delete", "--topic", "__andiron.*"),
                        as_bob("kafka-topics", "--alter", "--topic", TOPIC, "--partitions=2")):
            assert "authoriz" in refusal.lower()
        assert list(jobs.all()) == ["kept"] and "__andiron.jobs" not in tool("kafka-topics", "--list")

        allow("--operation=Read", "--topic", TOPIC)
        wait_for("the right to read", lambda: "total of 1 " in read())
        broker.tool("kafka-acls", "--remove", "--force", *denial)
        wait_for("ClusterAction", lambda: "Completed" in as_bob(*alter, "--delete-config=segment.ms"))
        assert "is prohibited" in as_bob("kafka-topics", "--delete", "--topic", TOPIC)
        assert "Error" not in as_bob("kafka-topics", "--alter", "--topic", TOPIC, "--partitions=2")
        assert list(jobs.all()) == ["kept"]
