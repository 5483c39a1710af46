"""Prints the first records of topics as the deserializers of confluent-kafka read them.

Arguments: BOOTSTRAP REGISTRY COUNT TOPIC... Each record is a line of JSON.
"""

import base64
import datetime
import decimal
import json
import sys
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    message_factory,
    timestamp_pb2,
)
from google.protobuf.message import Message
from google.type import date_pb2


def deserializer(registry: Any, topic: str) -> Callable[..., Any]:
    subject = f"{topic}-value"
    schema = registry.get_latest_version(subject, fmt="serialized").schema
    if schema.schema_type == "JSON":
        return JSONDeserializer(None, schema_registry_client=registry)
    if schema.schema_type != "PROTOBUF":
        return AvroDeserializer(registry)

    file = descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(schema.schema_str))
    file.name = f"{topic}.proto"
    pool = descriptor_pool.Default()
    pool.Add(file)
    row = message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{topic}.Row"))
    return ProtobufDeserializer(row, {"use.deprecated.format": False})


def as_json(value: Any) -> str:
    """Keeps every digit of a decimal, which json.dumps would not."""
    if isinstance(value, timestamp_pb2.Timestamp):
        return as_json(value.ToDatetime(tzinfo=datetime.UTC))
    if isinstance(value, date_pb2.Date):
        return as_json({"year": value.year, "month": value.month, "day": value.day})
    if isinstance(value, Message):
        return as_json({field.name: getattr(value, field.name) for field in value.DESCRIPTOR.fields})
    if isinstance(value, datetime.datetime):
        return json.dumps(value.isoformat(timespec="microseconds"))
    if isinstance(value, datetime.date):
        return json.dumps(value.isoformat())
    if isinstance(value, decimal.Decimal):
        return format(value, "f")
    if isinstance(value, bytes):
        return json.dumps(value.hex())
    if isinstance(value, dict):
        return "{" + ",".join(f"{json.dumps(name)}:{as_json(member)}" for name, member in value.items()) + "}"
    if value is None or isinstance(value, (str, int, float)):
        return json.dumps(value)
    return "[" + ",".join(as_json(item) for item in value) + "]"


def main() -> None:
    bootstrap, url, count, *topics = sys.argv[1:]
    registry = SchemaRegistryClient({"url": url})
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "decode", "enable.auto.commit": False, "fetch.wait.max.ms": 10})

    for topic in topics:
        decode = deserializer(registry, topic)
        context = SerializationContext(topic, MessageField.VALUE)
        consumer.assign([TopicPartition(topic, 0, 0)])
        for _ in range(int(count)):
            record = consumer.poll(30)
            if record is None or record.error():
                sys.exit(f"{topic}: expected {count} records, found {record and record.error()}")
            print(as_json(decode(record.value(), context)))

    consumer.close()


if __name__ == "__main__":
    main()
