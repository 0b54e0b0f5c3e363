"""Kills a server's engine process, and writes records to its broker."""
import os
import select
import signal

from confluent_kafka import Producer
from server import engine_pid


def ends(pid, action):
    """Whether a process ends after `action`."""
    descriptor = os.pidfd_open(pid)
    action()
    try:
        return bool(select.select([descriptor], [], [], 30)[0])
    finally:
        os.close(descriptor)


def kill_engine(server, sign=signal.SIGKILL):
    pid = engine_pid(server.process.pid)
    assert ends(pid, lambda: os.kill(pid, sign))


def produce(server, topic, values):
    errors = []
    producer = Producer({"bootstrap.servers": server.bootstrap, "compression.type": "zstd"})
    for value in values:
        producer.produce(topic, value, on_delivery=lambda error, _: error and errors.append(error))
    assert producer.flush(60) == 0 and not errors
