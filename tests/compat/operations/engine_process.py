"""Kills a server's engine process, and writes records to its broker."""
import ctypes
import os
import select
import signal

from confluent_kafka import Producer
from server import engine_pid

SYS_PIDFD_OPEN = 434


def descriptor_of(pid):
    """Becomes readable when the process ends. Portable builds of Python lack `os.pidfd_open`."""
    descriptor = ctypes.CDLL(None, use_errno=True).syscall(SYS_PIDFD_OPEN, pid, 0)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), f"pidfd_open({pid})")
    return descriptor


def ends(pid, action):
    """Whether a process ends after `action`."""
    descriptor = descriptor_of(pid)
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
