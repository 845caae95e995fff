#!/usr/bin/env python3
"""Adds, updates and removes map fields over a TCP socket, using the published MapOp layout.

    python3 map_op.py 127.0.0.1 8087

The field numbers come from proto/preview/riak_dt.proto.
"""

import io
import json
import socket
import struct
import sys
from collections import defaultdict
from typing import Any

ERROR_RESP, DT_UPDATE_REQ = 0, 82  # Message codes
ADDS, REMOVES, UPDATES = 1, 2, 3  # Fields of MapOp
COUNTER, SET, REGISTER, FLAG, MAP = 1, 2, 3, 4, 5  # MapField.MapFieldType
ENABLE = 1  # MapUpdate.FlagOp
VARINT, LENGTH_DELIMITED = 0, 2  # Protobuf wire types

# The field that holds each type's operation in MapUpdate, and its value in MapEntry.
FIELD_FOR_TYPE = {COUNTER: 2, SET: 3, REGISTER: 4, FLAG: 5, MAP: 6}


def main(host: str, port: int) -> None:
    fields = [
        map_field("visits", COUNTER),
        map_field("tags", SET),
        map_field("name", REGISTER),
        map_field("admin", FLAG),
        map_field("home", MAP),
    ]
    updates = [
        map_update("visits", COUNTER, encode(1, zigzag(5))),  # CounterOp.increment
        map_update("tags", SET, encode(1, b"dive") + encode(1, b"surf")),  # SetOp.adds
        map_update("name", REGISTER, b"Bob"),
        map_update("admin", FLAG, ENABLE),
        map_update("home", MAP, map_op(UPDATES, [map_update("city", REGISTER, b"Ubud")])),
    ]
    with socket.create_connection((host, port), timeout=60) as connection:
        print("added:  ", json.dumps(update_map(connection, map_op(ADDS, fields))))
        print("updated:", json.dumps(update_map(connection, map_op(UPDATES, updates))))
        print("removed:", json.dumps(update_map(connection, map_op(REMOVES, fields))))


# Map messages


def map_field(name: str, field_type: int) -> bytes:
    return encode(1, name.encode()) + encode(2, field_type)


def map_update(name: str, field_type: int, operation: int | bytes) -> bytes:
    return encode(1, map_field(name, field_type)) + encode(FIELD_FOR_TYPE[field_type], operation)


def map_op(action: int, items: list[bytes]) -> bytes:
    return b"".join(encode(action, item) for item in items)


def update_map(connection: socket.socket, operation: bytes) -> dict[str, object]:
    """Sends a MapOp in a DtUpdateReq, and returns the updated map."""
    request = (
        encode(1, b"examples")  # bucket
        + encode(2, b"bob")  # key
        + encode(3, b"maps")  # bucket type
        + encode(5, encode(3, operation))  # op.map_op
        + encode(9, True)  # return_body
    )
    response = decode(call(connection, DT_UPDATE_REQ, request))
    return decode_map(response[5])  # DtUpdateResp.map_value


def decode_map(entries: list[bytes]) -> dict[str, object]:
    """Converts MapEntry messages to a dictionary."""
    result: dict[str, object] = {}
    for entry in map(decode, entries):
        field = decode(entry[1][0])  # MapEntry.field
        name, field_type = field[1][0].decode(), field[2][0]
        values = entry[FIELD_FOR_TYPE[field_type]]
        if field_type == COUNTER:
            result[name] = unzigzag(values[0])
        elif field_type == SET:
            result[name] = [member.decode() for member in values]
        elif field_type == REGISTER:
            result[name] = values[0].decode()
        elif field_type == FLAG:
            result[name] = bool(values[0])
        else:
            result[name] = decode_map(values)
    return result


# Framing: a 4-byte big-endian length, a 1-byte message code, and the message


def call(connection: socket.socket, code: int, message: bytes) -> bytes:
    connection.sendall(struct.pack(">IB", 1 + len(message), code) + message)
    length, response_code = struct.unpack(">IB", receive(connection, 5))
    response = receive(connection, length - 1)
    if response_code == ERROR_RESP:
        raise RuntimeError(decode(response)[1][0].decode())  # RpbErrorResp.errmsg
    return response


def receive(connection: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        chunk = connection.recv(size - len(data))
        if not chunk:
            raise ConnectionError("the server closed the connection")
        data += chunk
    return data


# Protobuf encoding: a message is a concatenation of fields


def encode(number: int, value: int | bytes) -> bytes:
    """Encodes one field."""
    if isinstance(value, int):
        return varint(number << 3 | VARINT) + varint(value)
    return varint(number << 3 | LENGTH_DELIMITED) + varint(len(value)) + value


def decode(message: bytes) -> dict[int, list[Any]]:
    """Returns the values of a message by field number. An absent field has an empty list."""
    fields: dict[int, list[Any]] = defaultdict(list)
    stream = io.BytesIO(message)
    while stream.tell() < len(message):
        number, wire_type = divmod(read_varint(stream), 8)
        value = read_varint(stream)
        fields[number].append(value if wire_type == VARINT else stream.read(value))
    return fields


def varint(value: int) -> bytes:
    """Encodes seven bits per byte, lowest first. The top bit means that more bytes follow."""
    if value < 0x80:
        return bytes([value])
    return bytes([value & 0x7F | 0x80]) + varint(value >> 7)


def read_varint(stream: io.BytesIO) -> int:
    byte = stream.read(1)[0]
    if byte < 0x80:
        return byte
    return byte & 0x7F | read_varint(stream) << 7


def zigzag(value: int) -> int:
    """Encodes a sint64: 0, -1, 1, -2 become 0, 1, 2, 3."""
    return (value << 1) ^ (value >> 63)


def unzigzag(value: int) -> int:
    return (value >> 1) ^ -(value & 1)


if __name__ == "__main__":
    if len(sys.argv) != 3 or not sys.argv[2].isdecimal():
        sys.exit("usage: map_op.py HOST PORT")
    try:
        main(sys.argv[1], int(sys.argv[2]))
    except (OSError, RuntimeError) as error:
        sys.exit(str(error))
