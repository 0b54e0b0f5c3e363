"""Random certificate chains and trust stores, answered by Java's trust manager. The tests of the crate `security` replay them.

    python certificate_chains.py [--count N] [--seed S] [--java PROGRAM] [--output FILE]

The recorded answers are those of Java 25. The certificates are written field by field, since libraries refuse to write wrong and rare ones.
"""
from __future__ import annotations

import argparse
import base64
import collections
import copy
import dataclasses
import functools
import gzip
import ipaddress
import json
import pathlib
import random
import subprocess
from typing import Any

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

ROOT = pathlib.Path(__file__).resolve().parents[2]
SEQUENCE, SET, OCTETS = 0x30, 0x31, 0x04
STRINGS = {"utf8": (0x0C, "utf-8"), "printable": (0x13, "ascii"), "teletex": (0x14, "latin-1"), "ia5": (0x16, "ascii"),
           "general": (0x1B, "latin-1"), "universal": (0x1C, "utf-32-be"), "bmp": (0x1E, "utf-16-be")}
ATTRIBUTES = {"CN": "2.5.4.3", "O": "2.5.4.10", "OU": "2.5.4.11", "title": "2.5.4.12", "email": "1.2.840.113549.1.9.1"}
ALGORITHMS = {("ec", "sha256"): "1.2.840.10045.4.3.2", ("ec", "sha384"): "1.2.840.10045.4.3.3", ("ec", "sha1"): "1.2.840.10045.4.1",
              ("rsa", "sha256"): "1.2.840.113549.1.1.11", ("rsa", "sha384"): "1.2.840.113549.1.1.12", ("rsa", "sha1"): "1.2.840.113549.1.1.5"}
SERVER, CLIENT, ANY_USAGE, ANY_POLICY = "1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2", "2.5.29.37.0", "2.5.29.32.0"
POLICIES = ["1.2.3.1", "1.2.3.2", ANY_POLICY]
SOMETIMES_CRITICAL = {f"2.5.29.{number}" for number in (15, 17, 19, 30, 32, 33, 36, 37, 54)}
# The tests take the year 2030 for the present, and Java its own.
PERIODS = {"valid": ("200101000000Z", "20980101000000Z"), "expired": ("100101000000Z", "150101000000Z"),
           "future": ("20900101000000Z", "20980101000000Z"), "since 1950": ("500101000000Z", "99991231235959Z"),
           "since 1900": ("19000101000000Z", "491231235959Z"), "until 1969": ("600101000000Z", "691231235959Z")}
HOSTS = ["kafka.shop.test", "KAFKA.Shop.test", "a.b.shop.test", "shop.test", "myshop.test", "other.test", "10.1.2.3", "192.0.2.1", "::1"]
NAMES = [*(("ip" if host[-1].isdigit() else "dns", host) for host in HOSTS), ("dns", "*.shop.test"), ("dns", "büro.shop.test"),
         ("email", "ann@shop.test"), ("email", "bob@mail.shop.test"), ("email", "jörg@other.test"), ("uri", "spiffe://shop.test/kafka"),
         ("uri", "https://ann@a.shop.test:443/"), ("uri", "urn:shop:kafka"), ("dn", "Shop"), ("dn", "Other"), ("id", "1.2.3.9")]
BASES = [("dns", "shop.test"), ("dns", "test"), ("dns", ".shop.test"), ("dns", "kafka.shop.test"), ("dns", "other.test"), ("dn", "Shop"),
         ("dn", "SHOP"), ("dn", "Other"), ("net", "10.0.0.0/8"), ("net", "0.0.0.0/0"), ("net", "::/64"), ("email", "shop.test"),
         ("email", ".shop.test"), ("email", "ann@shop.test"), ("uri", "shop.test"), ("uri", ".shop.test"), ("id", "1.2.3.8")]
# Parts of attributes, each with its type, its kind of string and its text.
Name = list[list[tuple[str, str, str]]]


def der(tag: int, *parts: bytes) -> bytes:
    content = b"".join(parts)
    size = len(content).to_bytes(2, "big").lstrip(b"\0")
    return bytes([tag]) + (bytes([len(content)]) if len(content) < 128 else bytes([0x80 + len(size)]) + size) + content


def integer(number: int, tag: int = 2) -> bytes:
    return der(tag, number.to_bytes(number.bit_length() // 8 + 1, "big"))


def object_id(dotted: str, tag: int = 6) -> bytes:
    first, second, *rest = map(int, dotted.split("."))
    return der(tag, *(bytes([*(0x80 | arc >> shift & 0x7F for shift in (21, 14, 7) if arc >> shift), arc & 0x7F])
                      for arc in [40 * first + second, *rest]))


def encode_name(name: Name) -> bytes:
    def attribute(kind: str, string: str, text: str) -> bytes:
        tag, encoding = STRINGS[string]
        return der(SEQUENCE, object_id(ATTRIBUTES[kind]), der(tag, text.encode(encoding, "replace")))

    return der(SEQUENCE, *(der(SET, *sorted(attribute(*one) for one in part)) for part in name))


def general_name(kind: str, text: str) -> bytes:
    if kind == "dn":
        return der(0xA4, encode_name([[("O", "utf8", text)]]))
    if kind == "net":
        network = ipaddress.ip_network(text)
        return der(0x87, network.network_address.packed, network.netmask.packed)
    if kind == "ip":
        return der(0x87, ipaddress.ip_address(text).packed)
    return object_id(text, 0x88) if kind == "id" else der({"email": 0x81, "dns": 0x82, "uri": 0x86}[kind], text.encode())


@functools.cache
def private_key(kind: str, number: int) -> Any:
    if kind.startswith("rsa"):
        return rsa.generate_private_key(65537, int(kind[3:]))
    if kind == "ed25519":
        return ed25519.Ed25519PrivateKey.from_private_bytes(bytes([number]) * 32)
    return ec.derive_private_key(1000 + number, {"ec256": ec.SECP256R1, "ec384": ec.SECP384R1, "ec521": ec.SECP521R1}[kind]())


@dataclasses.dataclass
class Certificate:
    subject: Name
    key: tuple[str, int]
    issuer: Name
    signer: tuple[str, int]
    serial: int
    version: int = 3
    period: str = "valid"
    hash: str = "sha256"
    damage: str = ""
    # By object id: whether it is critical, and its value.
    extensions: dict[str, tuple[bool, bytes]] = dataclasses.field(default_factory=dict)

    def algorithm(self, hash: str) -> bytes:
        family = self.signer[0].rstrip("0123456789")
        return der(SEQUENCE, object_id(ALGORITHMS.get((family, hash), "1.3.101.112")), der(5) if family == "rsa" else b"")

    def sign(self, message: bytes) -> bytes:
        key, hash = private_key(*self.signer), getattr(hashes, self.hash.upper())()
        if self.signer[0].startswith("rsa"):
            return key.sign(message, padding.PKCS1v15(), hash)
        return key.sign(message) if self.signer[0] == "ed25519" else key.sign(message, ec.ECDSA(hash, deterministic_signing=True))

    def features(self) -> list[str]:
        """Those for which Andiron may refuse what Java accepts."""
        names, constraints = (self.extensions.get(id, (False, b""))[1] for id in ("2.5.29.17", "2.5.29.30"))
        has = {"version 4": self.version == 4, "no subject": not self.subject and (self.version < 3 or not self.extensions),
               "wildcard": "*.shop" in f"{self.subject} {names!r}", "excluded names": b"\xa1" in constraints,
               "constrained URIs": b"\x86" in constraints}
        return [name for name in has if has[name]]

    def encode(self) -> str:
        extensions = [der(SEQUENCE, object_id(id), der(1, b"\xff") if is_critical else b"", der(OCTETS, value))
                      for id, (is_critical, value) in self.extensions.items()]
        extensions += extensions[:1] if self.damage == "an extension twice" else []
        has_extensions = extensions and (self.version >= 3 or self.damage == "extensions in any version")
        signed = der(SEQUENCE, der(0xA0, integer(self.version - 1)) if self.version > 1 else b"", integer(self.serial),
                     self.algorithm("sha384" if self.damage == "two algorithms" else self.hash), encode_name(self.issuer),
                     der(SEQUENCE, *(der(0x17 if len(time) == 13 else 0x18, time.encode()) for time in PERIODS[self.period])),
                     encode_name(self.subject), private_key(*self.key).public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo),
                     der(0xA3, der(SEQUENCE, *extensions)) if has_extensions else b"")
        signature = self.sign(signed + (b"." if self.damage == "signature" else b""))
        return base64.b64encode(der(SEQUENCE, signed, self.algorithm(self.hash), der(3, b"\0", signature))).decode()


class Case:
    """A path of up to five certificates. Each case has one theme whose features are frequent, and all others are rare."""

    def __init__(self, seed: str) -> None:
        self.random = random.Random(seed)
        self.theme = self.random.choice(["authority", "authority", "usage", "names", "names", "policies", "encoding", "order", "dates", "keys"])
        self.path: list[Certificate] = []
        length = self.random.choice([3, 3, 4] if self.theme in ("names", "policies") else [1, 2, 2, 3, 3, 4, 5])
        for depth in range(length):
            self.path.insert(0, self.certificate(depth, is_leaf=depth == length - 1))

    def chance(self, theme: str, probability: float) -> bool:
        return self.random.random() < (probability if theme == self.theme else probability / 25)

    def pick(self, theme: str, probability: float, usual: Any, others: list[Any]) -> Any:
        return self.random.choice(others) if self.chance(theme, probability) else usual

    def subject(self, depth: int, is_leaf: bool) -> Name:
        common = self.random.choice([*HOSTS, "Ann Lee", "admin", "*.shop.test"]) if is_leaf else self.pick("names", 0.1, f"CA {depth}", ["ca"])
        name = [[("O", "utf8", self.pick("names", 0.2, "Shop", ["Other", " shop"]))],
                [("CN", self.pick("encoding", 0.5, "utf8", [*STRINGS]), common)]]
        if self.chance("encoding", 0.3):
            name[self.random.randrange(2)].append((self.random.choice(["OU", "title"]), self.random.choice([*STRINGS]), "Büro, #1 "))
        if self.chance("names", 0.15):
            name.append([("email", "ia5", self.random.choice(["ann@shop.test", "bob@other.test"]))])
        return [] if is_leaf and self.chance("encoding", 0.08) else name

    def certificate(self, depth: int, is_leaf: bool) -> Certificate:
        key = self.pick("keys", 0.4, "ec256", ["ec384", "ed25519", "ed25519", "rsa2048", "rsa2048", "rsa2048", "rsa1024", "ec521"]), depth
        subject = self.subject(depth, is_leaf)
        issuer, signer = (self.path[0].subject, self.path[0].key) if self.path else (subject, key)
        if not is_leaf and self.chance("authority", 0.15):
            subject = issuer
        if self.chance("encoding", 0.2):
            string = self.random.choice(["printable", "utf8", "teletex"])
            issuer = [[(kind, string, text.upper().replace(" ", "  ")) for kind, _, text in part] for part in issuer]
        one = Certificate(
            subject, key, issuer, signer, serial=self.pick("encoding", 0.2, depth + 1, [0, 2**200]),
            version=self.pick("authority", 0.15, 3, [1, 1, 1, 1, 2, 4]), period=self.pick("dates", 0.4, "valid", [*PERIODS]),
            hash=self.pick("keys", 0.3, "sha256", ["sha384", "sha384", "sha1"]),
            damage=self.pick("encoding", 0.1, "", ["signature", "an extension twice", "two algorithms", "extensions in any version"]))
        values = {**self.rights(is_leaf), **self.names(is_leaf), **self.policies(), **self.identifiers(one)}
        one.extensions = {id: (self.random.random() < 0.5 if id in SOMETIMES_CRITICAL else self.chance("usage", 0.1), value)
                          for id, value in values.items() if value is not None}
        return one

    def rights(self, is_leaf: bool) -> dict[str, bytes | None]:
        not_authority, authority = der(SEQUENCE), der(SEQUENCE, der(1, b"\xff"))
        limited = [der(SEQUENCE, der(1, b"\xff"), integer(length)) for length in (0, 0, 1, 2)]
        usual = self.random.choice([None, not_authority]) if is_leaf else authority
        usages = self.random.sample([SERVER, CLIENT, SERVER, CLIENT, ANY_USAGE, "1.3.6.1.5.5.7.3.3", "2.16.840.1.113730.4.1"], 2)
        return {"2.5.29.19": self.pick("authority", 0.45, usual, [None, not_authority, authority, der(SEQUENCE, der(1, b"\0")), der(5), *limited]),
                "2.5.29.15": self.pick("usage", 0.5, None, [der(3, bytes([0, bits])) for bits in (0x80, 0x84, 0x86, 0xA4, 0x06, 0x20, 0)]),
                "2.5.29.37": self.pick("usage", 0.5, None, [der(SEQUENCE, *map(object_id, usages))]),
                "2.16.840.1.113730.1.1": self.pick("usage", 0.2, None, [der(3, bytes([0, bits])) for bits in (0x80, 0x40, 0xC0, 0x04)]),
                "1.2.3.4": self.pick("usage", 0.2, None, [der(5)])}

    def names(self, is_leaf: bool) -> dict[str, bytes | None]:
        def subtrees(tag: int, probability: float) -> bytes:
            bases = self.random.sample(BASES, self.random.randint(1, 3))
            return der(tag, *(der(SEQUENCE, general_name(*base)) for base in bases)) if self.chance("names", probability) else b""

        names = [general_name(*name) for name in self.random.sample(NAMES, self.random.randint(1, 2))]
        constraints = subtrees(0xA0, 0.6) + subtrees(0xA1, 0.4)
        return {"2.5.29.17": der(SEQUENCE, *names) if self.random.random() < (0.6 if is_leaf else 0.05) else None,
                "2.5.29.30": der(SEQUENCE, constraints) if constraints else None}

    def policies(self) -> dict[str, bytes | None]:
        qualifiers = self.pick("policies", 0.1, b"", [der(SEQUENCE, der(SEQUENCE, object_id("1.3.6.1.5.5.7.2.1"), der(0x16, b"http://shop.test")))])
        policies = [der(SEQUENCE, object_id(id), qualifiers) for id in self.random.sample(POLICIES, self.random.randint(1, 2))]
        mapping = der(SEQUENCE, der(SEQUENCE, *map(object_id, self.random.sample(POLICIES[:self.random.choice([2, 2, 2, 3])], 2))))
        limits = [integer(self.random.randrange(3), tag) for tag in (0x80, 0x81)]
        return {"2.5.29.32": self.pick("policies", 0.85, None, [der(SEQUENCE, *policies)]), "2.5.29.33": self.pick("policies", 0.3, None, [mapping]),
                "2.5.29.36": self.pick("policies", 0.6, None, [der(SEQUENCE, *limits), der(SEQUENCE, limits[0])]),
                "2.5.29.54": self.pick("policies", 0.3, None, [integer(0), integer(1)])}

    def identifiers(self, one: Certificate) -> dict[str, bytes | None]:
        key_id = der(0x80, bytes([self.pick("keys", 0.2, one.signer[1], [99])]))
        serial = der(0xA1, general_name("dn", "Shop")) + integer(self.pick("keys", 0.4, (self.path or [one])[0].serial, [99]), 0x82)
        return {"2.5.29.14": self.pick("keys", 0.7, None, [der(OCTETS, bytes([one.key[1]]))]),
                "2.5.29.35": self.pick("keys", 0.7, None, [der(SEQUENCE, key_id), der(SEQUENCE, key_id, serial)])}

    def fields(self) -> dict[str, Any]:
        """What the peer sends of the path, and what is trusted."""
        def changed(one: Certificate, **changes: Any) -> Certificate:
            return dataclasses.replace(copy.deepcopy(one), serial=50, **changes)

        root, some = self.path[-1], self.random.choice(self.path)
        stranger = changed(root, key=("ec256", 9), signer=("ec256", 9))
        unrelated = changed(stranger, subject=[[("CN", "utf8", "Unrelated")]], issuer=[[("CN", "utf8", "Unrelated")]])
        trusted = self.random.choice([[root]] * 8 + [[some], [some], [root, some], [root, stranger], [stranger], [unrelated],
                                                     [changed(some, period="since 1900")]])
        others = self.path[1:self.random.choice([None, -1])]
        if self.chance("order", 0.7):
            others.insert(self.random.randint(0, len(others)), self.random.choice([some, stranger, unrelated, changed(some, period="expired")]))
        if self.chance("order", 0.5) or self.random.random() < 0.15:
            self.random.shuffle(others)
        if others and self.chance("order", 0.15):
            others.pop(self.random.randrange(len(others)))
        return {"trusted": [one.encode() for one in trusted], "chain": [one.encode() for one in [self.path[0], *others]],
                "host": self.random.choice(HOSTS), "features": sorted({name for one in self.path for name in one.features()})}


def answered(cases: list[dict[str, Any]], java: str) -> list[dict[str, Any]]:
    questions = "".join(f"{' '.join(case['trusted'])}\t{' '.join(case['chain'])}\t{case['host']}\n" for case in cases)
    command = [java, "-XX:TieredStopAtLevel=1", "--add-exports=java.base/sun.security.util=ALL-UNNAMED", str(ROOT / "tests/peers/TrustAnswers.java")]
    lines = subprocess.run(command, input=questions, stdout=subprocess.PIPE, encoding="utf-8", check=True).stdout.splitlines()
    answers = [dict(zip(["as_client", "as_server", "as_host", "subject"], line.split("\t"), strict=True)) for line in lines]
    return [{**case, **answer} for case, answer in zip(cases, answers, strict=True)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=800)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--java", default="java")
    parser.add_argument("--output", type=pathlib.Path, default=ROOT / "crates/wire/security/testdata/chains.jsonl.gz")
    options = parser.parse_args()

    cases = answered([Case(f"{options.seed}-{number}").fields() for number in range(options.count)], options.java)
    options.output.write_bytes(gzip.compress("".join(json.dumps(case) + "\n" for case in cases).encode(), mtime=0))
    for reason, count in collections.Counter(case["as_client"].split('"')[-1][:90] or "accepted" for case in cases).most_common():
        print(f"{count:6} {reason}")


if __name__ == "__main__":
    main()
