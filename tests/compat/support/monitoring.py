"""Reads a node's HTTP port, metrics and log, and gives it offsets and clients to report."""
import contextlib
import pathlib
import re
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request

from confluent_kafka import Consumer, TopicPartition
from nodes import wait_for
from server import free_port

SHIPPED = pathlib.Path(__file__).parents[3] / "deploy/prometheus"
LISTENERS = "andiron.http.listeners"
ODD_GROUP = 'a "b"\\c\nd{é}'


def get(url, context=None, **options):
    """Status and body; (None, "") without a connection."""
    try:
        with urllib.request.urlopen(urllib.request.Request(url, **options), timeout=30, context=context) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError:
        return None, ""


def scrape(*urls):
    """Returns a function from a name and labels to the values of the matching series of these nodes."""
    lines = [line for url in urls for line in get(f"{url}/metrics")[1].splitlines() if not line.startswith("#")]
    series = [re.fullmatch(r"(\w+)(.*) (\S+)", line).groups() for line in lines]
    return lambda name, **labels: [float(value) for found, text, value in series
                                   if found == name and all(f'{key}="{label}"' in text for key, label in labels.items())]


def new_url():
    return f"http://127.0.0.1:{free_port()}"


def with_http(cluster):
    for node in cluster.nodes.values():
        node.properties[LISTENERS] = new_url()
    return [node.properties[LISTENERS] for node in cluster.nodes.values()]


def commit(bootstrap, group, topic, *offsets):
    """Commits one offset for each of the first partitions."""
    with contextlib.closing(Consumer({"bootstrap.servers": bootstrap, "group.id": group})) as consumer:
        commits = [TopicPartition(topic, partition, offset) for partition, offset in enumerate(offsets)]
        wait_for("the commit", lambda: consumer.commit(offsets=commits, asynchronous=False))


def subscribe(binary, bootstrap):
    """Asks every client for all its metrics."""
    words = ["--bootstrap-server", bootstrap, "--alter", "--name", "all", "--metrics", "org.apache.kafka.", "--interval", "200"]
    subprocess.run([binary, "kafka-client-metrics", *words], check=True)


def on_all_addresses(url):
    return url.replace("127.0.0.1", "0.0.0.0")


def await_line(server, pattern):
    """The server copies the lines of its engine process in their order, and a line may come after the response that it precedes."""
    deadline = time.monotonic() + 60
    while not re.search(pattern, server.said()):
        assert time.monotonic() < deadline, f"no line matches {pattern}:\n{server.said()}"
        time.sleep(0.05)
