"""Writes generated schemas and values as Avro, Protobuf and JSON, by their specifications."""

import datetime
import json
import struct

from schemas_test import DIGITS, EPOCH, SCALE, SYMBOLS

RECORD_NAME = "Event"


def schema_text(schema_format, record):
    match schema_format:
        case "AVRO":
            return json.dumps(avro_type(record) | {"name": RECORD_NAME})
        case "JSON":
            return json.dumps(json_type(record) | {"title": RECORD_NAME})

    imports = "".join(f'import "google/protobuf/{name}.proto"; ' for name in ("timestamp", "wrappers"))
    symbols = " ".join(f"{symbol} = {number};" for number, symbol in enumerate(SYMBOLS))
    return f'syntax = "proto3"; {imports}{proto_message(RECORD_NAME, record)} enum Color {{ {symbols} }}'


def encode(schema_format, schema_id, record, value):
    """Returns a record's value in Confluent's framing."""
    frame = b"\0" + schema_id.to_bytes(4, "big")
    match schema_format:
        case "AVRO":
            return frame + avro_bytes(record, value)
        case "JSON":
            return frame + json.dumps(json_value(record, value), ensure_ascii=False).encode()

    first_message = b"\0"
    return frame + first_message + proto_fields(record, value)


def varint(n):
    n %= 2**64
    out = bytearray()
    while n > 0x7F:
        out.append(n & 0x7F | 0x80)
        n >>= 7
    return bytes(out) + bytes([n])


def microseconds(time):
    return (time.replace(tzinfo=datetime.UTC) - EPOCH) // datetime.timedelta(microseconds=1)


AVRO_LOGICAL = {
    "date": ("int", "date"),
    "millis": ("long", "timestamp-millis"),
    "micros": ("long", "timestamp-micros"),
    "local_micros": ("long", "local-timestamp-micros"),
}


def avro_type(field):
    name = f"T{field.number}"
    match field.kind:
        case "struct":
            fields = [{"name": child.name, "aliases": child.aliases, "type": avro_type(child)} for child in field.children]
            result = {"type": "record", "name": name, "fields": fields}
        case "list":
            result = {"type": "array", "items": avro_type(field.children[0])}
        case "map":
            result = {"type": "map", "values": avro_type(field.children[0])}
        case "enum":
            result = {"type": "enum", "name": name, "symbols": SYMBOLS}
        case "fixed":
            result = {"type": "fixed", "name": name, "size": 2}
        case kind if kind in DIGITS:
            result = {"type": "bytes", "logicalType": "decimal", "precision": DIGITS[kind], "scale": SCALE}
        case kind if kind in AVRO_LOGICAL:
            result = dict(zip(("type", "logicalType"), AVRO_LOGICAL[kind]))
        case kind:
            result = kind
    return ["null", result] if field.optional else result


def avro_long(n):
    return varint((n << 1) ^ (n >> 63))


def avro_sized(data):
    return avro_long(len(data)) + data


def avro_block(items):
    end = avro_long(0)
    return avro_long(len(items)) + b"".join(items) + end if items else end


def avro_bytes(field, value):
    if value is None:
        return avro_long(0)

    branch = avro_long(1) if field.optional else b""
    return branch + avro_present(field, value)


def avro_present(field, value):
    match field.kind:
        case "struct":
            return b"".join(avro_bytes(child, value[child.column]) for child in field.children)
        case "list":
            return avro_block([avro_bytes(field.children[0], item) for item in value])
        case "map":
            return avro_block([avro_sized(key.encode()) + avro_bytes(field.children[0], item) for key, item in value])
        case "boolean":
            return bytes([value])
        case "int" | "long":
            return avro_long(value)
        case "float":
            return struct.pack("<f", value)
        case "double":
            return struct.pack("<d", value)
        case "string":
            return avro_sized(value.encode())
        case "bytes":
            return avro_sized(value)
        case "fixed":
            return value
        case "enum":
            return avro_long(SYMBOLS.index(value))
        case "date":
            return avro_long((value - EPOCH.date()).days)
        case "millis":
            return avro_long(microseconds(value) // 1000)
        case "micros" | "local_micros":
            return avro_long(microseconds(value))

    unscaled = int(f"{value:.{SCALE}f}".replace(".", ""))
    return avro_sized(unscaled.to_bytes(unscaled.bit_length() // 8 + 1, "big", signed=True))


PROTO_TYPES = {
    "boolean": "bool",
    "int": "int32",
    "long": "int64",
    "enum": "Color",
    "micros": "google.protobuf.Timestamp",
    "wrapped_string": "google.protobuf.StringValue",
}


def proto_message(name, record):
    lines = []
    for field in record.children:
        element = field.children[0] if field.kind in ("list", "map") else field
        type_name = PROTO_TYPES.get(element.kind, element.kind)
        if element.kind == "struct":
            type_name = f"T{element.number}"
            lines.append(proto_message(type_name, element))

        if field.kind == "list":
            type_name = f"repeated {type_name}"
        elif field.kind == "map":
            type_name = f"map<string, {type_name}>"
        elif field.optional:
            type_name = f"optional {type_name}"
        lines.append(f"{type_name} {field.name} = {field.number};")

    return f"message {name} {{ {' '.join(lines)} }}"


def proto_number(number, n):
    return varint(number << 3) + varint(n)


def proto_sized(number, data):
    return varint(number << 3 | 2) + varint(len(data)) + data


def proto_fields(record, value):
    out = b""
    for child in record.children:
        item = value[child.column]
        is_default = not child.optional and child.kind != "wrapped_string" and item in (0, "", b"", SYMBOLS[0]) and str(item) != "-0.0"
        if not is_default:
            out += proto_field(child.number, child, item)
    return out


def proto_field(number, field, value):
    if value is None:
        return b""

    match field.kind:
        case "struct":
            return proto_sized(number, proto_fields(field, value))
        case "list":
            return b"".join(proto_field(number, field.children[0], item) for item in value)
        case "map":
            entries = [proto_sized(1, key.encode()) + proto_field(2, field.children[0], item) for key, item in value]
            return b"".join(proto_sized(number, entry) for entry in entries)
        case "float":
            return varint(number << 3 | 5) + struct.pack("<f", value)
        case "double":
            return varint(number << 3 | 1) + struct.pack("<d", value)
        case "string":
            return proto_sized(number, value.encode())
        case "bytes":
            return proto_sized(number, value)
        case "wrapped_string":
            return proto_sized(number, proto_sized(1, value.encode()))
        case "micros":
            seconds, rest = divmod(microseconds(value), 1_000_000)
            return proto_sized(number, proto_number(1, seconds) + proto_number(2, rest * 1000))

    return proto_number(number, SYMBOLS.index(value) if field.kind == "enum" else int(value))


JSON_TYPES = {"long": "integer", "double": "number", "enum": "string", "struct": "object", "map": "object", "list": "array"}


def json_type(field):
    name = JSON_TYPES.get(field.kind, field.kind)
    result = {"type": [name, "null"] if field.optional else name}
    match field.kind:
        case "struct":
            result["properties"] = {child.name: json_type(child) for child in field.children}
        case "list":
            result["items"] = json_type(field.children[0])
        case "map":
            result["additionalProperties"] = json_type(field.children[0])
        case "enum":
            result["enum"] = [*SYMBOLS, None] if field.optional else SYMBOLS
    return result


def json_value(field, value):
    if value is None:
        return None

    match field.kind:
        case "struct":
            return {child.name: json_value(child, value[child.column]) for child in field.children}
        case "list":
            return [json_value(field.children[0], item) for item in value]
        case "map":
            return {key: json_value(field.children[0], item) for key, item in value}
    return value
