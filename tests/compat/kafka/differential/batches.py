"""Record batches in which every field can be wrong."""
import dataclasses
import functools
import gzip
import io
import struct

from .wire import read_varint, varint

TIME = 1_700_000_000_000
GZIP, LOG_APPEND_TIME, TRANSACTIONAL, CONTROL, DELETE_HORIZON = 1, 8, 16, 32, 64
CRC_TABLE = [functools.reduce(lambda crc, _: crc >> 1 ^ 0x82F63B78 * (crc & 1), range(8), byte) for byte in range(256)]


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ CRC_TABLE[crc & 255 ^ byte]
    return crc ^ 0xFFFFFFFF


def zigzag(number):
    return varint(number << 1 ^ number >> 63)


def sized(data):
    return zigzag(-1) if data is None else zigzag(len(data)) + data


def record(delta, key=b"k", value=b"v", time=0, headers=b"\0"):
    return sized(b"\0" + zigzag(time) + zigzag(delta) + sized(key) + sized(value) + headers)


@dataclasses.dataclass
class Batch:
    """`producer` may be a variable of the session; `damage` is applied to the finished bytes."""

    records: tuple = (record(0), record(1))
    attributes: int = 0
    time: int = TIME
    max_time: int = None
    producer: int = -1
    epoch: int = -1
    sequence: int = -1
    count: int = None
    last_delta: int = None
    base_offset: int = 0
    leader_epoch: int = -1
    magic: int = 2
    damage: object = bytes

    def encode(self, producer):
        count = len(self.records) if self.count is None else self.count
        data = b"".join(self.records)
        checked = struct.pack(">hiqqqhii", self.attributes, count - 1 if self.last_delta is None else self.last_delta, self.time,
                              self.time if self.max_time is None else self.max_time, producer, self.epoch, self.sequence, count)
        checked += gzip.compress(data, mtime=0) if self.attributes & 7 == GZIP else data
        return self.damage(struct.pack(">qiibI", self.base_offset, len(checked) + 9, self.leader_epoch, self.magic, crc32c(checked)) + checked)


def complete(data):
    """The batches of a response. Clients ignore an incomplete last one."""
    while len(data) >= 61 and len(data) >= (size := 12 + int.from_bytes(data[8:12], "big")):
        yield data[:size]
        data = data[size:]


def summary(data):
    """The batches of a response as text, without producer ids and the broker's clock."""
    batches = []
    for batch in complete(data):
        offset, _, leader_epoch, _, _, attributes, last, _, time, _, epoch, sequence, count = struct.unpack_from(">qiibIhiqqqhii", batch)
        time = "now" if attributes & (CONTROL | LOG_APPEND_TIME) else time
        records = "compressed" if attributes & 7 else batch[61:].hex()
        batches.append(f"{offset=} {last=} {count=} {leader_epoch=} {attributes=} {time=} {epoch=} {sequence=} {records}")
    return batches


def read_zigzag(source):
    number = read_varint(source)
    return number >> 1 ^ -(number & 1)


def read_sized(source):
    return None if (size := read_zigzag(source)) < 0 else source.read(size)


def records_of(data):
    """The offset, key, value and headers of each record in uncompressed batches."""
    for batch in complete(data):
        source = io.BytesIO(batch[61:])
        for _ in range(int.from_bytes(batch[57:61], "big")):
            one = io.BytesIO(read_sized(source)[1:])
            _, delta, key, value = read_zigzag(one), read_zigzag(one), read_sized(one), read_sized(one)
            yield int.from_bytes(batch[:8], "big") + delta, key, value, [(read_sized(one), read_sized(one)) for _ in range(read_zigzag(one))]
