"""Certificate authorities and the certificates of nodes and clients, as PEM, PKCS12 and JKS files. Only JKS needs Java."""
from __future__ import annotations

import datetime
import ipaddress
import pathlib
import ssl
import subprocess
from collections.abc import Collection
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12
from peers import needs

STORE_PASSWORD = "store-secret"
STORE_TYPES = "PEM", "PKCS12", "JKS"
LOOPBACK = "localhost", "127.0.0.1"
# With the default number of rounds, a broker on a busy machine needs seconds to open a store.
ENCRYPTION = PrivateFormat.PKCS12.encryption_builder().kdf_rounds(2048).build(STORE_PASSWORD.encode())


def alternative_name(host: str) -> Any:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def store_settings(prefix: str, store_type: str, pem: pathlib.Path, p12: pathlib.Path) -> dict[str, str]:
    path = {"PEM": pem, "PKCS12": p12, "JKS": p12.with_suffix(".jks")}[store_type]
    if not path.exists():
        needs("A test with JKS files", "keytool")
        subprocess.run(["keytool", "-J-XX:TieredStopAtLevel=1", "-importkeystore", "-srckeystore", p12, "-srcstorepass", STORE_PASSWORD,
                        "-destkeystore", path, "-deststorepass", STORE_PASSWORD, "-deststoretype", "JKS"], check=True, capture_output=True)

    password = {} if store_type == "PEM" else {f"{prefix}.password": STORE_PASSWORD}
    return {f"{prefix}.type": store_type, f"{prefix}.location": str(path), **password}


class Certificate:
    """A key and its certificate in the PEM files `key_file` and `file`, and both in `pem`. Without an issuer it is that of a CA."""

    def __init__(self, folder: pathlib.Path, subject: Any, issuer: Authority | None,
                 hosts: Collection[str] = (), days: int = 30, with_rsa: bool = False) -> None:
        self.subject: Any = x509.Name.from_rfc4514_string(subject) if isinstance(subject, str) else subject
        self.key: Any = rsa.generate_private_key(65537, 2048) if with_rsa else ec.generate_private_key(ec.SECP256R1())
        signer, now = issuer or self, datetime.datetime.now(datetime.timezone.utc)
        builder = x509.CertificateBuilder(signer.subject, self.subject, self.key.public_key(), x509.random_serial_number())
        builder = builder.not_valid_before(now - datetime.timedelta(30)).not_valid_after(now + datetime.timedelta(days))
        builder = builder.add_extension(x509.BasicConstraints(ca=issuer is None, path_length=None), critical=True)
        if hosts:
            builder = builder.add_extension(x509.SubjectAlternativeName(map(alternative_name, hosts)), critical=not self.subject)
        self.x509 = builder.sign(signer.key, SHA256())
        self.der: bytes = self.x509.public_bytes(Encoding.DER)

        folder.mkdir(parents=True, exist_ok=True)
        self.folder, self.file, self.key_file, self.pem = folder, folder / "certificate.pem", folder / "key.pem", folder / "keystore.pem"
        self.file.write_bytes(self.x509.public_bytes(Encoding.PEM))
        self.key_file.write_bytes(self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
        self.pem.write_bytes(self.key_file.read_bytes() + self.file.read_bytes())
        (folder / "keystore.p12").write_bytes(pkcs12.serialize_key_and_certificates(b"key", self.key, self.x509, None, ENCRYPTION))

    def keystore(self, store_type: str = "PEM") -> dict[str, str]:
        """Kafka's `ssl.keystore.*` settings."""
        return store_settings("ssl.keystore", store_type, self.pem, self.folder / "keystore.p12")


class Authority(Certificate):
    """A self-signed CA. Its files and those that it issues are in `folder`."""

    def __init__(self, folder: pathlib.Path, subject: str = "CN=Test CA") -> None:
        super().__init__(folder, subject, None)
        (folder / "truststore.p12").write_bytes(pkcs12.serialize_java_truststore([pkcs12.PKCS12Certificate(self.x509, b"ca")], ENCRYPTION))
        self.issued = 0

    def issue(self, subject: Any, hosts: Collection[str] = LOOPBACK, days: int = 30, with_rsa: bool = False) -> Certificate:
        """For a server or a client. `subject` is a text such as `CN=alice,O=Shop`, or an x509.Name. With `days=-1` it has expired."""
        self.issued += 1
        return Certificate(self.folder / str(self.issued), subject, self, hosts, days, with_rsa)

    def truststore(self, store_type: str = "PEM") -> dict[str, str]:
        """Kafka's `ssl.truststore.*` settings."""
        return store_settings("ssl.truststore", store_type, self.file, self.folder / "truststore.p12")

    def context(self, client: Certificate | None = None) -> ssl.SSLContext:
        """For a Python client that trusts this CA."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.file)
        if client:
            context.load_cert_chain(client.pem)
        return context
