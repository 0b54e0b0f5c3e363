"""Azurite, Microsoft's emulator of Azure Storage, on loopback. It is fetched once from npm, and kept beside the other peers."""
import email.utils
import os
import pathlib
import subprocess
import urllib.parse
from collections.abc import Mapping
from typing import Self

import azure_access
from fetch import Command, fetched, needs
from peers import Server
from readiness import wait_until_ready
from server import free_port
from stores import exchange

VERSION = "3.35.0"


def install(folder: pathlib.Path) -> list[Command]:
    return [["npm", "install", "--no-save", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", folder, f"azurite@{VERSION}"]]


class Azurite(Server):
    """Its blob service with one account and one container, in memory and without telemetry. It has no hierarchical namespace."""

    ACCOUNT = azure_access.ACCOUNT
    CONTAINER = azure_access.CONTAINER
    KEY = azure_access.KEY

    def __init__(self, folder: str | pathlib.Path) -> None:
        self.folder = pathlib.Path(folder)
        self.port = free_port()
        self.endpoint = f"http://127.0.0.1:{self.port}/{self.ACCOUNT}"

    def start(self) -> Self:
        needs("Azurite", "node", "npm")
        program = fetched(f"azurite-{VERSION}", install) / "node_modules/.bin/azurite-blob"
        command = [str(program), "--blobHost", "127.0.0.1", "--blobPort", str(self.port), "--inMemoryPersistence", "--disableTelemetry"]
        variables = {"PATH": os.environ["PATH"], "AZURITE_ACCOUNTS": f"{self.ACCOUNT}:{self.KEY}"}
        with open(self.folder / "azurite.log", "a") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT, cwd=self.folder, env=variables)
        wait_until_ready(self.process, lambda: self.request("PUT", query={"restype": "container"}))
        return self

    def request(self, method: str, blob: str = "", body: bytes = b"", query: Mapping[str, str] | None = None) -> bytes:
        """The body of the response to a request for a blob or the container, which must succeed."""
        path = f"/{self.ACCOUNT}/{self.CONTAINER}" + (blob and f"/{urllib.parse.quote(blob)}")
        target = f"{path}?{urllib.parse.urlencode(query or {})}"
        headers = {"content-length": str(len(body)), "x-ms-blob-type": "BlockBlob", "x-ms-date": email.utils.formatdate(usegmt=True),
                   "x-ms-version": "2023-11-03"}
        headers["authorization"] = azure_access.shared_key(self.KEY, method, target, headers)

        status, _, content = exchange(self.port, method, target, headers, body)
        assert status < 300, (method, blob, status, content)
        return content

    def hadoop_keys(self, host: str) -> dict[str, str]:
        return {"fs.azure.endpoint": self.endpoint, f"fs.azure.account.key.{host}": self.KEY}
