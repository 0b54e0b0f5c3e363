"""Object stores on loopback: MinIO for S3, and a proxy that counts and fails S3 requests.

MinIO is fetched once from conda-forge, and kept beside the other peers.
"""
import collections
import http.client
import os
import pathlib
import subprocess
import sys
import threading
import urllib.parse
from xml.etree import ElementTree

import minio_front
import s3_signatures
from fetch import conda_package
from peers import Server
from readiness import NotReady, wait_until_ready
from s3_http import Response
from server import free_port

MINIO_VERSION = "2025.01.20.14.49.07"


def exchange(port, method, target, headers, body=b""):
    """(status, headers, body) of one HTTP request to a port on loopback."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request(method, target, body, headers)
        response = connection.getresponse()
        return response.status, response.getheaders(), response.read()
    finally:
        connection.close()


def minio_program():
    return conda_package("minio-server", MINIO_VERSION) / "bin/minio"


class Minio(Server):
    """One MinIO with one bucket, without its console, update check and telemetry.

    `endpoint` and `port` lead through minio_front.py, which is as strict as Amazon S3. A benchmark leaves it out with `is_strict=False`.
    The methods below go to `direct_port`.
    """

    BUCKET, REGION, ACCESS_KEY, SECRET_KEY = "lake", "us-east-1", "andiron-tests", "s3-secret-of-the-tests"
    front = None

    def __init__(self, folder, is_strict=True):
        self.folder, self.port = pathlib.Path(folder), free_port()
        self.direct_port = free_port() if is_strict else self.port
        self.endpoint = f"http://127.0.0.1:{self.port}"

    def start(self):
        (self.folder / "data").mkdir(parents=True, exist_ok=True)
        self.process = subprocess.Popen(
            [minio_program(), "server", "--quiet", "--address", f"127.0.0.1:{self.direct_port}", self.folder / "data"],
            stdout=open(self.folder / "minio.log", "a"), stderr=subprocess.STDOUT,
            env={"PATH": os.environ["PATH"], "HOME": str(self.folder), "MINIO_ROOT_USER": self.ACCESS_KEY, "MINIO_ROOT_PASSWORD": self.SECRET_KEY,
                 "MINIO_BROWSER": "off", "MINIO_UPDATE": "off", "MINIO_CALLHOME_ENABLE": "off", "MINIO_CI_CD": "on"})
        wait_until_ready(self.process, self.create_bucket)
        if self.port != self.direct_port:
            self.start_front()
        return self

    def start_front(self):
        """It has its own process, since a client in the test's process may hold Python's global lock while it waits for an answer."""
        arguments = [str(self.port), str(self.direct_port), self.ACCESS_KEY, self.SECRET_KEY]
        self.front = subprocess.Popen([sys.executable, minio_front.__file__, *arguments], stdin=subprocess.PIPE)
        wait_until_ready(self.front, lambda: exchange(self.port, "HEAD", f"/{self.BUCKET}", {}))

    def stop_front(self):
        if self.front:
            self.front.kill()
            self.front.communicate()
            self.front = None

    def stop(self):
        self.stop_front()
        super().stop()

    def kill(self):
        self.stop_front()
        super().kill()

    def create_bucket(self):
        """MinIO answers 503 while it initialises, and 409 if an earlier request has created the bucket."""
        status, _, content = self.signed("PUT", f"/{self.BUCKET}")
        if status != 200 and b"BucketAlreadyOwnedByYou" not in content:
            raise NotReady(f"CreateBucket has the status {status}: {content!r}")

    def signed(self, method, target, body=b""):
        return exchange(self.direct_port, method, target, self.signature(method, target, body), body)

    def signature(self, method, target, body=b""):
        """The headers of AWS Signature Version 4."""
        return s3_signatures.sign(method, target, {"host": f"127.0.0.1:{self.direct_port}"}, body, self.ACCESS_KEY, self.SECRET_KEY, self.REGION)

    def request(self, method, key, body=b"", query=None):
        """The body of the response to a request for an object, which must succeed."""
        target = f"/{self.BUCKET}/{urllib.parse.quote(key)}" + (f"?{urllib.parse.urlencode(query)}" if query else "")
        status, _, content = self.signed(method, target, body)
        assert status < 300, (method, key, status, content)
        return content

    def keys(self, prefix):
        """The keys that begin with a prefix, without it."""
        keys, query = [], {"list-type": "2", "prefix": prefix}
        while True:
            page = ElementTree.fromstring(self.request("GET", "", query=query))
            keys += [key.text[len(prefix):] for key in page.findall("{*}Contents/{*}Key")]
            query["continuation-token"] = page.findtext("{*}NextContinuationToken")
            if not query["continuation-token"]:
                return keys

    def hadoop_keys(self, endpoint=None):
        return {"fs.s3a.endpoint": endpoint or self.endpoint, "fs.s3a.path.style.access": "true",
                "fs.s3a.access.key": self.ACCESS_KEY, "fs.s3a.secret.key": self.SECRET_KEY}

    def variables(self):
        """The environment variables of AWS's tools; the `deltalake` package takes them as storage options."""
        return {"AWS_ENDPOINT_URL": self.endpoint, "AWS_REGION": self.REGION,
                "AWS_ACCESS_KEY_ID": self.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": self.SECRET_KEY}


class Proxy(minio_front.Front):
    """A strict front of a MinIO inside a `with` block, which records every request that it accepts.

    Every `fail_every`th request fails, in turn in each way of `FAULTS`. With `drop_conditions` it acts as a store that ignores If-None-Match.
    """

    # (whether the request is forwarded first, the status of the response or None to close the connection)
    FAULTS = [(False, 503), (True, 500), (False, None), (True, None)]

    def __init__(self, minio, fail_every=0, drop_conditions=False):
        super().__init__(minio.direct_port, {minio.ACCESS_KEY: minio.SECRET_KEY}, ProxyHandler)
        self.minio, self.fail_every, self.drop_conditions = minio, fail_every, drop_conditions
        self.requests, self.faults, self.lock = [], collections.Counter(), threading.Lock()

    def record(self, method, target):
        """Records a request, and returns its fault if it is to fail."""
        with self.lock:
            self.requests.append(("LIST" if "list-type=" in target else method, urllib.parse.unquote(target)))
            if not self.fail_every or len(self.requests) % self.fail_every:
                return None
            fault = self.FAULTS[len(self.requests) // self.fail_every % len(self.FAULTS)]
            self.faults[fault] += 1
            return fault


class ProxyHandler(minio_front.ForwardedRequest):
    def handle_accepted(self):
        fault = self.server.record(self.command, self.path)
        if not fault:
            self.relay(self.forward(self.forwarded_headers()))
            return

        is_forwarded, status = fault
        if is_forwarded:
            self.forward(self.forwarded_headers()).read()
        self.respond(Response(status) if status else None)

    def forwarded_headers(self):
        if self.server.drop_conditions and "if-none-match" in self.headers:
            # The client's signature covers the header.
            signature = self.server.minio.signature(self.command, self.path, self.raw_body())
            return [*signature.items(), ("content-length", self.headers["content-length"])]
        return self.headers.items()
