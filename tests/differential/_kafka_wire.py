"""A Kafka connection whose codec follows the message schemas in the kafka-clients jar.

Messages are dictionaries with the field names of those schemas.
"""

import json
import os
import re
import socket
import struct
import zipfile
from functools import cache
from io import BytesIO

from harness import HOST
from kafka.record.default_records import DefaultRecordBatch, DefaultRecordBatchBuilder
from kafka.record.util import calc_crc32c

NUMBERS = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i"}
NUMBERS |= {"int64": "q", "float64": "d"}
NO_ID = "0" * 32
# The response to a request after which the server has closed the connection.
CLOSED = {"ErrorCode": "closed"}
BATCH_HEADER = struct.Struct(">qiibIhiqqqhii")
BATCH_FIELDS = """BaseOffset Length LeaderEpoch Magic Crc Attributes LastOffsetDelta
    BaseTimestamp MaxTimestamp ProducerId ProducerEpoch BaseSequence Count""".split()
TRANSACTIONAL, CONTROL = 16, 32


@cache
def schemas():
    paths = os.environ["KAFKA_CLASS_PATH"].split(os.pathsep)
    with zipfile.ZipFile(next(it for it in paths if "/kafka-clients-" in it)) as jar:
        names = [it for it in jar.namelist() if re.match(r"common/message/.*json", it)]
        texts = [re.sub(r"(?m)^\s*//.*", "", jar.read(it).decode()) for it in names]
    return {schema["name"]: schema for schema in map(json.loads, texts)}


def api_name(key):
    schema = next(it for it in schemas().values() if it.get("apiKey") == key)
    return re.sub("(Request|Response)$", "", schema["name"])


@cache
def covers(versions, version):
    if versions in (None, "none"):
        return False
    first, _, last = versions.replace("+", "-32767").partition("-")
    return int(first) <= version <= int(last or first)


def varint(number):
    if number < 128:
        return bytes([number])
    return bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(stream):
    byte = stream.read(1)[0]
    return byte if byte < 128 else byte & 127 | read_varint(stream) << 7


def read_number(stream, code):
    return struct.unpack(">" + code, stream.read(struct.calcsize(code)))[0]


def encode_batch(batch):
    """Encodes `Records`; other entries of `batch` overwrite fields of its header."""
    builder = DefaultRecordBatchBuilder(2, batch["Gzip"], False, -1, -1, -1, 1 << 24)
    for offset, (timestamp, key, value, headers) in enumerate(batch["Records"]):
        builder.append(offset, timestamp, key, value, list(headers))
    data = bytes(builder.build())
    header = dict(zip(BATCH_FIELDS, BATCH_HEADER.unpack_from(data), strict=True))
    header |= {name: batch[name] for name in BATCH_FIELDS if name in batch}
    header["Attributes"] |= batch.get("Flags", 0)
    records = data[BATCH_HEADER.size :]
    checked = BATCH_HEADER.pack(*header.values())[21:] + records
    header["Crc"] = batch.get("Crc", calc_crc32c(checked))
    return BATCH_HEADER.pack(*header.values()) + records


def decode_batches(data):
    batches = []
    # Kafka ends a response with part of a batch, which clients discard.
    while len(data) >= 12 and len(data) >= (size := 12 + int.from_bytes(data[8:12])):
        batch = dict(zip(BATCH_FIELDS, BATCH_HEADER.unpack_from(data), strict=True))
        decoded = DefaultRecordBatch(data[:size])
        batch["Crc"] = decoded.validate_crc()
        del batch["Length"]
        batch["Records"] = [
            {"Offset": it.offset, "Timestamp": it.timestamp, "Key": it.key}
            | {"Value": it.value, "Headers": tuple(it.headers)}
            for it in decoded
        ]
        batches.append(batch)
        data = data[size:]
    return batches


class Codec:
    """Encodes and decodes one version of one message."""

    def __init__(self, name, version):
        self.schema, self.version = schemas()[name], version
        self.flexible = covers(self.schema["flexibleVersions"], version)
        self.common = {it["name"]: it for it in self.schema.get("commonStructs", [])}
        self.message = {"type": name, "fields": self.schema["fields"]}

    def fields(self, parent):
        common = self.common.get(parent["type"].removeprefix("[]"), parent)
        fields = common.get("fields", [])
        return [it for it in fields if covers(it["versions"], self.version)]

    def is_nullable(self, field):
        return covers(field.get("nullableVersions"), self.version)

    def is_tagged(self, field):
        return covers(field.get("taggedVersions"), self.version)

    def default(self, field):
        kind, text = field["type"], str(field.get("default", ""))
        if text == "null" and self.is_nullable(field):
            return None
        if kind in NUMBERS:
            return text.lower() == "true" if kind == "bool" else int(text or "0", 0)
        if kind.startswith("[]") or kind == "records":
            return []
        empty = {"string": "", "bytes": b"", "uuid": NO_ID}
        return empty[kind] if kind in empty else self.complete({}, field)

    def complete(self, value, parent=None):
        """Returns `value` with exactly the fields of this version."""
        parent = parent or self.message
        if value is None or not self.fields(parent):
            return value
        if isinstance(value, list):
            return [self.complete(item, parent) for item in value]
        result = {}
        for field in self.fields(parent):
            name = field["name"]
            if name in value and (value[name] is not None or self.is_nullable(field)):
                result[name] = self.complete(value[name], field)
            else:
                result[name] = self.default(field)
        return result

    def length(self, count, code):
        return varint(count + 1) if self.flexible else struct.pack(">" + code, count)

    def encode(self, value, field, kind):
        if kind in NUMBERS:
            return struct.pack(">" + NUMBERS[kind], value)
        if kind == "uuid":
            return bytes.fromhex(value)
        if kind.startswith("[]") or kind in ("string", "bytes", "records"):
            code = "h" if kind == "string" else "i"
            if value is None:
                return self.length(-1, code)
            if kind.startswith("[]"):
                items = (self.encode(item, field, kind[2:]) for item in value)
                return self.length(len(value), code) + b"".join(items)
            if kind != "bytes":
                is_text = kind == "string"
                value = value.encode() if is_text else b"".join(map(encode_batch, value))
            return self.length(len(value), code) + value
        if value is None:
            return b"\xff"
        data = b"\1" if kind == field["type"] and self.is_nullable(field) else b""
        # Only brokers set the tagged fields of requests.
        for it in self.fields(field):
            if not self.is_tagged(it):
                data += self.encode(value[it["name"]], it, it["type"])
        return data + b"\0" * self.flexible

    def decode(self, stream, field, kind):
        if kind in NUMBERS:
            return read_number(stream, NUMBERS[kind])
        if kind == "uuid":
            return stream.read(16).hex()
        if kind.startswith("[]") or kind in ("string", "bytes", "records"):
            code = "h" if kind == "string" else "i"
            size = read_varint(stream) - 1 if self.flexible else read_number(stream, code)
            if size < 0:
                return None
            if kind.startswith("[]"):
                return [self.decode(stream, field, kind[2:]) for _ in range(size)]
            convert = {
                "string": bytes.decode,
                "bytes": bytes,
                "records": decode_batches,
            }
            return convert[kind](stream.read(size))
        if kind == field["type"] and self.is_nullable(field):
            if read_number(stream, "b") < 0:
                return None
        value, tags = {}, {}
        for it in self.fields(field):
            if self.is_tagged(it):
                value[it["name"]], tags[int(it["tag"])] = self.default(it), it
            else:
                value[it["name"]] = self.decode(stream, it, it["type"])
        for _ in range(read_varint(stream) if self.flexible else 0):
            it, _size = tags[read_varint(stream)], read_varint(stream)
            value[it["name"]] = self.decode(stream, it, it["type"])
        return value


codec = cache(Codec)


class Connection:
    """Sends one request at a time. It reconnects after the server has closed it."""

    def __init__(self, port, client_id):
        self.port, self.client_id, self.socket = port, client_id, None

    def write(self, frame):
        if not self.socket:
            self.socket = socket.create_connection((HOST, self.port), timeout=60)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.stream = self.socket.makefile("rb")
        self.socket.sendall(len(frame).to_bytes(4) + frame)

    def read(self):
        """Returns the next frame, or None if the server has closed the connection."""
        try:
            if size := self.stream.read(4):
                return self.stream.read(int.from_bytes(size))
        except ConnectionError:
            pass
        return self.close()

    def close(self):
        if self.socket:
            self.stream.close()
            self.socket.close()
        self.socket = None

    def send(self, api, version, request):
        it, name = codec(api + "Request", version), self.client_id
        size = -1 if name is None else len(name)
        header = struct.pack(">hhih", it.schema["apiKey"], version, 7, size)
        header += (name or "").encode() + b"\0" * it.flexible
        self.write(header + it.encode(it.complete(request), it.message, ""))
        self.expected = api, version, request.get("Acks") == 0

    def receive(self):
        api, version, has_no_response = self.expected
        if has_no_response:
            # Requests are handled in order, so the next one shows the outcome.
            try:
                is_open = self.call("ListPartitionReassignments", 0) != CLOSED
            except ConnectionError:
                is_open = self.close()
            return {"ErrorCode": 0} if is_open else CLOSED
        if (frame := self.read()) is None:
            return CLOSED
        it, stream = codec(api + "Response", version), BytesIO(frame)
        assert read_number(stream, "i") == 7, "wrong correlation id"
        stream.read(it.flexible and api != "ApiVersions")
        response = it.decode(stream, it.message, "")
        assert not stream.read(), f"{api} {version}: bytes follow the response"
        return response

    def call(self, api, version, **request):
        self.send(api, version, request)
        return self.receive()
