"""Certificates in real handshakes. The tests of the crate `security` compare the rules with Java's."""
import socket
import subprocess

import certificate_chains as chains
import pytest
from certificates import Authority, Certificate
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from secured import Broker

pytestmark = pytest.mark.kafka

API_VERSIONS = bytes.fromhex("0000000a 0012 0000 00000001 ffff")


def test_a_trusted_certificate_of_a_client_issues_no_others(binary, tmp_path):
    def is_answered(certificate):
        host, port = broker.addresses["TLS"].split(":")
        try:
            with broker.ca.context(certificate).wrap_socket(socket.create_connection((host, port), 30), server_hostname=host) as connection:
                connection.sendall(API_VERSIONS)
                return bool(connection.recv(4))
        except OSError:
            return False

    shop = Authority(tmp_path / "elsewhere", "CN=Other CA").issue("CN=shop")
    with Broker(binary, tmp_path) as broker:
        (tmp_path / "trust.pem").write_text(broker.ca.file.read_text() + shop.file.read_text())
        broker.listen("TLS", "SSL", {"ssl.client.auth": "required", "ssl.truststore.location": tmp_path / "trust.pem"})
        broker.start()
        assert is_answered(broker.ca.issue("CN=admin")) and is_answered(shop)
        assert not is_answered(Certificate(tmp_path / "forged", "CN=admin", shop))


def test_rare_encodings_serve_a_listener_and_its_client(binary, tmp_path):
    def pem(certificate):
        return f"-----BEGIN CERTIFICATE-----\n{certificate.encode()}\n-----END CERTIFICATE-----\n"

    name, root_key, own_key = [[("CN", "universal", "Büro")]], ("ec256", 0), ("ec256", 1)
    root = chains.Certificate(name, root_key, name, root_key, 1, version=1, period="since 1900")
    hosts = chains.der(chains.SEQUENCE, chains.general_name("dns", "büro.test"), chains.general_name("ip", "127.0.0.1"))
    own = chains.Certificate([[("CN", "universal", "node")]], own_key, name, root_key, 2, period="since 1950",
                             extensions={"2.5.29.17": (False, hosts)})
    key = chains.private_key(*own_key).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    (tmp_path / "trust.pem").write_text(pem(root))
    (tmp_path / "own.pem").write_text(key + pem(own))
    stores = {"ssl.keystore.type": "PEM", "ssl.keystore.location": tmp_path / "own.pem",
              "ssl.truststore.type": "PEM", "ssl.truststore.location": tmp_path / "trust.pem"}
    (tmp_path / "client.properties").write_text("".join(f"{key}={value}\n" for key, value in {**stores, "security.protocol": "SSL"}.items()))

    with Broker(binary, tmp_path) as broker:
        broker.listen("TLS", "SSL", {**stores, "ssl.client.auth": "required"})
        broker.start()
        done = subprocess.run([binary, "kafka-topics", "--bootstrap-server", broker.addresses["TLS"], "--command-config",
                               tmp_path / "client.properties", "--create", "--topic", "orders"], capture_output=True, text=True, timeout=120)
    assert done.stdout == "Created topic orders.\n", done.stderr
