"""Generates topics from a seed: what is to be produced, and the rows that their tables must have in the end.

Run with a seed, it prints the plan that generated_test.go carries out.
"""

import base64
import dataclasses
import datetime
import json
import random
import sys

from formats_test import RECORD_NAME, encode, schema_text
from schemas_test import EPOCH, Field, Schemas, Values

PARTITIONS = 2
# Each round is one commit. A merge takes eight files of one schema.
ROUNDS = 10
RECORDS_PER_ROUND = 120
PREFIX_BYTES = 5
FIRST_DAY = EPOCH + datetime.timedelta(days=18_000)
KEYS = [None, b"", b"\xff\xfe", *(f"key-{n}".encode() for n in range(40))]
KEY_RECORD = Field("key", "struct", 1, "key", children=[Field("region", "string", 2, "region"), Field("id", "long", 3, "id")])


@dataclasses.dataclass
class Record:
    round: int
    value: bytes | None
    # row is the record as the table must show it.
    row: dict

    @property
    def key(self):
        return self.row["kafka_partition"], self.row["kafka_key"]


class Topic:
    """A topic with its records, whose table loses the oldest rows when they are deleted from the topic."""

    rounds = ROUNDS
    # The last version gets the last eight rounds.
    version_count = 3

    def __init__(self, seed, name, schema_format, first_schema_id):
        self.rng = random.Random(f"{seed} {name}")
        self.name = name
        self.format = schema_format
        self.first_schema_id = first_schema_id

        schemas = Schemas(self.rng, schema_format)
        self.versions = [schemas.first()]
        while len(self.versions) < self.version_count:
            self.versions.append(schemas.evolved(self.versions[-1]))

        self.records = []
        self.ends = [0] * PARTITIONS
        for number in range(self.rounds):
            values = Values(self.rng, drift=(number - 4) * 30, has_nan=schema_format != "JSON")
            for _ in range(RECORDS_PER_ROUND):
                self.add_record(number, values)

        # One partition is cut within the files of the first two versions, and the other within the merged file.
        self.starts = [self.rng.randrange(1, self.ends[0] // 12), self.rng.randrange(self.ends[1] // 4, self.ends[1] // 2)]

    def add_record(self, number, values):
        row = self.draw_key(number)
        row |= {
            "kafka_offset": self.ends[row["kafka_partition"]],
            "kafka_timestamp": self.draw_time(number),
            "kafka_headers": self.draw_headers(number),
            "kafka_tombstone": False,
        }
        self.ends[row["kafka_partition"]] += 1

        chance = self.rng.random()
        if chance < 0.1:
            value = None
            row["kafka_tombstone"] = True
        else:
            value = self.draw_value(number, values, row, is_stray=chance < 0.13)
        self.records.append(Record(number, value, row))

    def draw_key(self, number):
        return {"kafka_partition": self.rng.randrange(PARTITIONS), "kafka_key": self.rng.choice(KEYS)}

    def draw_time(self, number):
        return FIRST_DAY + datetime.timedelta(days=number, milliseconds=self.rng.randrange(10**8))

    def draw_headers(self, number):
        return [{"key": f"h{n}", "value": self.rng.choice([None, b"", b"\x80"])} for n in range(self.rng.randrange(3))]

    def draw_value(self, number, values, row, is_stray):
        """Fills the row's columns, and returns the bytes. A stray value has no schema."""
        if is_stray:
            row |= {"kafka_value": f"text {number}".encode(), "kafka_error": "the value does not begin with the id of a schema"}
            return row["kafka_value"]

        # Some producers stay with an older version.
        newest = min(number, len(self.versions) - 1)
        version = newest if self.rng.random() < 0.7 else self.rng.randint(0, newest)
        schema_id = self.first_schema_id + version

        columns = values.draw(self.versions[version])
        row |= columns | {"kafka_schema_id": schema_id, "kafka_record_type": RECORD_NAME}
        return encode(self.format, schema_id, self.versions[version], columns)

    def schemas(self):
        """Returns subjects and records in the order of their ids."""
        return [(f"{self.name}-value", version) for version in self.versions]

    def written(self, records):
        """Returns those of some records that the table has once it has reached the last."""
        return records

    def kept(self):
        """Returns the records that the table has in the end."""
        return [r for r in self.records if r.row["kafka_offset"] >= self.starts[r.row["kafka_partition"]]]

    def course(self):
        """Returns the part of the plan that depends on the kind of table."""
        return {"Starts": self.starts}

    def replayed_rows(self):
        """Returns what `replay --format parquet` writes before anything is deleted."""
        names = ("partition", "offset", "timestamp", "key", "headers")
        return [{name: r.row[f"kafka_{name}"] for name in names} | {"value": r.value} for r in self.records]

    def plan(self):
        rounds = [[] for _ in range(self.records[-1].round + 1)]
        for record in self.records:
            row = record.row
            rounds[record.round].append({
                "Topic": self.name,
                "Partition": row["kafka_partition"],
                "Timestamp": row["kafka_timestamp"].isoformat(),
                "Key": row["kafka_key"],
                "Value": record.value,
                "Headers": row["kafka_headers"],
            })

        schemas = [
            {"ID": schema_id, "Subject": subject, "Type": self.format, "Text": schema_text(self.format, record)}
            for schema_id, (subject, record) in enumerate(self.schemas(), self.first_schema_id)
        ]
        return self.course() | {
            "Name": self.name,
            "Partitions": PARTITIONS,
            "Schemas": schemas,
            "Rounds": rounds,
            "Written": [len(self.written(self.records[: n * RECORDS_PER_ROUND])) for n in range(1, self.rounds + 1)],
            "Rows": len(self.kept()),
        }


class Compacted(Topic):
    """Loses rows by tombstones instead of by offset."""

    rounds = 2
    version_count = 1

    def draw_key(self, number):
        return super().draw_key(number) | {"kafka_key": self.rng.choice(KEYS[1:])}

    def kept(self):
        # A tombstone takes its key's earlier rows along. It stays itself, since delete.retention.ms has not passed.
        by_key = {}
        for record in self.records:
            earlier = [] if record.value is None else by_key.get(record.key, [])
            by_key[record.key] = [*earlier, record]
        return [record for records in by_key.values() for record in records]

    def course(self):
        return {"Compacted": True}


class Keyed(Topic):
    """Has keys with a schema, and a table that outlives its records."""

    @property
    def key_schema_id(self):
        return self.first_schema_id + len(self.versions)

    def schemas(self):
        return [*super().schemas(), (f"{self.name}-key", KEY_RECORD)]

    def new_key(self):
        fields = {"region": self.rng.choice(["east", "west"]), "id": len(self.records) // 2}
        return {
            "kafka_partition": self.rng.randrange(PARTITIONS),
            "kafka_key": encode(self.format, self.key_schema_id, KEY_RECORD, fields),
            "kafka_key_fields": fields,
        }


class Upserted(Keyed):
    """Has the latest row of each key in each partition."""

    # That leaves a round after the merge, which deletes rows of the merged file.
    version_count = 2

    def draw_key(self, number):
        # The second round replaces so many rows of the first that its file is rewritten. The others replace fewer.
        chance = self.rng.random()
        if self.records and chance < (0.7 if number == 1 else 0.1):
            earlier = self.rng.choice(self.records).row
            return {name: earlier.get(name) for name in ("kafka_partition", "kafka_key", "kafka_key_fields")}
        if chance > 0.95:
            return super().draw_key(number) | {"kafka_key": self.rng.choice(KEYS[:3])}
        return self.new_key()

    def written(self, records):
        latest = {record.key: record for record in records}
        return [r for r in records if r.row["kafka_key"] is None or r is latest[r.key] and r.value is not None]

    def kept(self):
        return self.written(self.records)

    def course(self):
        # Erasure would write the files again within seconds, and leave no delete file.
        return {"Config": {"thermocline.table.mode": "upsert", "thermocline.table.erase": "false"}, "Outlives": True}


class Archived(Keyed):
    """Has its own retention, and names the subjects of Avro keys and values that lack the prefix of a schema."""

    since = FIRST_DAY + datetime.timedelta(hours=12)

    def draw_key(self, number):
        key = self.new_key()
        return key | {"kafka_key": key["kafka_key"][PREFIX_BYTES:]}

    def draw_time(self, number):
        # No record is near the limit: that moves on while the test runs, and rows may outstay it by a day.
        time = super().draw_time(number)
        return time + datetime.timedelta(days=-2 if time < self.since else 1)

    def draw_headers(self, number):
        # A merge takes the files of more than a MiB as they are, and decodes the smaller ones between them.
        is_large = number in (3, 4, 6, 7, 9)
        return [{"key": "ballast", "value": self.rng.randbytes(10_000)}] if is_large else []

    def draw_value(self, number, values, row, is_stray):
        value = super().draw_value(number, values, row, is_stray=False)
        is_latest = row["kafka_schema_id"] == self.key_schema_id - 1
        plain = value[PREFIX_BYTES:]
        could_be_prefix = plain.startswith(bytes(PREFIX_BYTES - 1))
        return plain if is_latest and not could_be_prefix and self.rng.random() < 0.5 else value

    def kept(self):
        return [record for record in self.records if record.row["kafka_timestamp"] >= self.since]

    def course(self):
        config = {
            "thermocline.table.retention.ms": "-1",
            "thermocline.table.key.subject": f"{self.name}-key",
            "thermocline.table.value.subject": f"{self.name}-value",
        }
        return {"Config": config, "Outlives": True, "Since": self.since.isoformat()}


def generate(seed):
    topics = []
    for kind, name, schema_format in [
        (Topic, "avro", "AVRO"),
        (Topic, "protobuf", "PROTOBUF"),
        (Topic, "json", "JSON"),
        (Compacted, "compacted", "AVRO"),
        (Upserted, "shop.public.upserted", "PROTOBUF"),
        (Archived, "archived", "AVRO"),
    ]:
        first_schema_id = 1 + sum(len(topic.schemas()) for topic in topics)
        topics.append(kind(seed, name, schema_format, first_schema_id))
    return topics


if __name__ == "__main__":
    plans = [topic.plan() for topic in generate(int(sys.argv[1]))]
    json.dump(plans, sys.stdout, default=lambda data: base64.b64encode(data).decode())
