"""Prints as JSON what Testcontainers for Python would ask of a container engine. Arguments: `zookeeper` or `kraft`, and the mapped port."""
import json
import shlex
import sys
from unittest import mock

from testcontainers.community import kafka

mode, port = sys.argv[1:]
with mock.patch("testcontainers.core.container.DockerClient"), mock.patch.object(kafka.DockerContainer, "start"), \
        mock.patch.object(kafka, "LogMessageWaitStrategy"):
    container = kafka.KafkaContainer("andiron:7.6.0")
    container.get_container_host_ip = lambda: "localhost"
    container.get_exposed_port = lambda _: port
    container.create_file = mock.Mock()
    (container.with_kraft() if mode == "kraft" else container).start()

script, path = container.create_file.call_args.args
print(json.dumps({"environment": container.env, "command": shlex.split(container._command), "port": container.port,
                  "path": path, "script": script.decode(), "ready": container.wait_for.pattern}))
