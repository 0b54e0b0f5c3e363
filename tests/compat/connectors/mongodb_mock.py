"""A replica set in memory that takes `insert`, with members that can be made to fail."""

import contextlib
import socket
import socketserver
import struct
import threading

import bson

OP_MSG = 2013


class ReplicaSet(contextlib.ExitStack):
    """`fault(member, command)` runs for each insert and gives the reply, or None to close the connection."""

    def __init__(self, members=3):
        super().__init__()
        self.documents, self.inserts, self.applied, self.fault = [], [], set(), None
        self.ended, self.election = threading.Event(), 0
        self.members = [self.enter_context(Member(self)) for _ in range(members)]
        for member in self.members:
            threading.Thread(target=member.serve_forever, args=[0.01]).start()
            self.callback(member.shutdown)
        self.callback(self.ended.set)
        self.elect(0)

    def elect(self, number):
        self.primary, self.election = self.members[number], self.election + 1
        self.primary.election = self.election

    def options(self, query="", seeds=(0,)):
        hosts = ",".join(self.members[number].address for number in seeds)
        return {"connection.uri": f"mongodb://{hosts}/shop.orders?replicaSet=main&{query}", "maxBatchSize": "2"}

    def apply(self, command):
        number = (command["lsid"]["id"], command["txnNumber"]) if "txnNumber" in command else object()
        if number not in self.applied:
            self.applied.add(number)
            self.documents += command["documents"]
        return {"ok": 1}


class Member(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, replicas):
        super().__init__(("127.0.0.1", 0), Connection)
        self.replicas, self.address = replicas, f"127.0.0.1:{self.server_address[1]}"
        self.is_silent, self.is_deposed_unawares, self.election, self.connections = False, False, 0, 0

    def answer(self, command):
        replicas = self.replicas
        if "isMaster" in command:
            return {"ok": 1, "ismaster": self is replicas.primary or self.is_deposed_unawares, "setName": "main",
                    "hosts": [member.address for member in replicas.members], "logicalSessionTimeoutMinutes": 30,
                    "electionId": bson.ObjectId(self.election.to_bytes(12, "big"))}
        replicas.inserts.append((replicas.members.index(self), command))
        return replicas.fault(self, command) if replicas.fault else replicas.apply(command)


class Connection(socketserver.StreamRequestHandler):
    def handle(self):
        self.server.connections += 1
        self.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.suppress(ConnectionError):
            while length := self.rfile.read(4):
                reply = self.server.answer(decode(self.rfile.read(int.from_bytes(length, "little") - 4)[17:]))
                if self.server.is_silent:
                    self.server.replicas.ended.wait()
                if reply is None:
                    return
                body = bson.encode(reply)
                self.wfile.write(struct.pack("<5IB", 21 + len(body), 0, 0, OP_MSG, 0, 0) + body)


def decode(sections):
    """A command, and the sequence of documents that may follow it."""
    end = int.from_bytes(sections[:4], "little")
    name, _, documents = sections[end + 5:].partition(b"\0")
    return bson.decode(sections[:end]) | ({name.decode(): bson.decode_all(documents)} if name else {})
