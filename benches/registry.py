"""The schema registry with 10,000 schemas: how many are registered and read a second, and what they take. Clients are processes
with one connection each that wait for every answer; the server's CPU is told beside it, since they share the machine."""
import json
import multiprocessing
import pathlib
import random
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request

import measure
from server import Andiron

SCHEMAS, READS, CLIENTS = 10_000, 40_000, 8
RECORDS, TURNS = 500_000, 6


def schema(n):
    """A record of 20 fields, unlike all others."""
    fields = [{"name": f"field_{i}", "type": ["null", "string"], "default": None} for i in range(19)]
    record = {"type": "record", "name": f"Order{n}", "namespace": "shop", "fields": [*fields, {"name": f"own_{n}", "type": "long"}]}
    return json.dumps({"schema": json.dumps(record)})


def request(method, path, body=""):
    head = f"{method} {path} HTTP/1.1\r\nHost: bench\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
    return (head + body).encode()


def registering(n):
    return request("POST", f"/subjects/s{n}-value/versions", schema(n))


def reading(n):
    return request("GET", f"/schemas/ids/{n % SCHEMAS + 1}")


def client(port, make, numbers, ready, begin):
    requests = [make(n) for n in numbers]
    with socket.create_connection(("127.0.0.1", port)) as s:
        ready.release()
        begin.wait()
        for one in requests:
            s.sendall(one)
            answer = b""
            while b"\r\n\r\n" not in answer:
                answer += s.recv(65536)
            head, body = answer.split(b"\r\n\r\n", 1)
            assert head.startswith(b"HTTP/1.1 200"), answer
            left = int(head.lower().split(b"content-length: ")[1].split(b"\r\n")[0]) - len(body)
            while left > 0:
                left -= len(s.recv(left))


def run(server, make, count):
    """(requests a second, microseconds of the server's CPU for each)"""
    port = int(server.registry.rsplit(":", 1)[1])
    ready, begin = multiprocessing.Semaphore(0), multiprocessing.Event()
    clients = [multiprocessing.Process(target=client, args=(port, make, range(n, count, CLIENTS), ready, begin)) for n in range(CLIENTS)]
    for one in clients:
        one.start()
    for _ in clients:
        ready.acquire()
    began, cpu = time.perf_counter(), measure.cpu_seconds(server.process.pid)
    begin.set()
    for one in clients:
        one.join()
        assert one.exitcode == 0
    seconds, cpu = time.perf_counter() - began, measure.cpu_seconds(server.process.pid) - cpu
    return f"{count / seconds:,.0f}", f"{cpu / count * 1e6:.0f}"


def validation(server: Andiron, codec: str) -> tuple[str, ...]:
    """The broker's CPU for records of 100 bytes, in turns to a plain topic and to one that validates them."""
    def tool(name: str, topic: str, *words: str) -> None:
        subprocess.run([server.binary, name, "--bootstrap-server", server.bootstrap, "--topic", topic, *words], check=True, capture_output=True)

    def cpu_ns() -> int:
        return sum(int(file.read_text().split()[0]) for file in pathlib.Path(f"/proc/{server.process.pid}/task").glob("*/schedstat"))

    # The only schema of this server has the id 1.
    draw, payloads = random.Random(0), server.folder / "payloads"
    words = [f"{draw.getrandbits(32):08x}" for _ in range(100)]
    payloads.write_text("\n".join("\0\0\0\0\1" + "".join(draw.choices(words, k=12))[:95] for _ in range(10_000)))
    body = json.dumps({"schema": json.dumps({"type": "fixed", "name": "Payload", "size": 95})}).encode()
    url = f"{server.registry}/subjects/{codec}-true-value/versions"
    urllib.request.urlopen(urllib.request.Request(url, body, {"Content-Type": "application/json"})).close()
    costs: dict[str, list[float]] = {"false": [], "true": []}
    for is_on in costs:
        tool("kafka-topics", f"{codec}-{is_on}", "--create", "--config", f"confluent.value.schema.validation={is_on}")
    for turn in range(TURNS):
        for is_on in sorted(costs, reverse=turn % 2 == 1):
            before = cpu_ns()
            tool("kafka-producer-perf-test", f"{codec}-{is_on}", f"--num-records={RECORDS}", "--throughput=-1", f"--payload-file={payloads}",
                 "--command-property", f"compression.type={codec}")
            costs[is_on].append((cpu_ns() - before) / RECORDS)
    ends = subprocess.check_output([server.binary, "kafka-get-offsets", "--bootstrap-server", server.bootstrap], text=True)
    assert f"{codec}-true:0:{TURNS * RECORDS}" in ends, ends
    plain, checked = (statistics.median(values) for values in costs.values())
    return f"compression {codec}", f"{plain:.0f}", f"{checked:.0f}", f"{checked / plain - 1:+.1%}"


def main(binary):
    with tempfile.TemporaryDirectory() as folder:
        server = Andiron(binary, pathlib.Path(folder, "a")).start()
        idle = measure.memory_mb(server.process.pid)
        rows = [("registered", *run(server, registering, SCHEMAS)), ("registered again", *run(server, registering, SCHEMAS)),
                ("read by id", *run(server, reading, READS))]
        full = measure.memory_mb(server.process.pid)
        server.stop()
        server.start()
        began = time.perf_counter()
        run(server, reading, CLIENTS)
        first = (time.perf_counter() - began) * 1000
        again = measure.memory_mb(server.process.pid)
        server.stop()
    measure.table(f"Schema registry, {SCHEMAS:,} Avro schemas of 20 fields, {CLIENTS} connections", ["requests/s", "server CPU, us"], rows)
    print(f"  resident: {idle:.0f} MB idle, {full:.0f} MB with all schemas, {again:.0f} MB after a restart")
    print(f"  first answers after a restart: {first:.0f} ms")
    with tempfile.TemporaryDirectory() as folder:
        server = Andiron(binary, folder).start()
        try:
            rows = [validation(server, codec) for codec in ("none", "lz4")]
        finally:
            server.stop()
    measure.table("Schema validation: broker CPU per record of 100 bytes, acks=all", ["off, ns", "on, ns", "cost"], rows)


if __name__ == "__main__":
    main(sys.argv[1])
