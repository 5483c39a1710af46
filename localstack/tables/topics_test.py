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
from schemas_test import EPOCH, Schemas, draw

PARTITIONS = 2
VERSIONS = 3
# Each round is one commit. The last version gets eight, which is what a merge takes.
ROUNDS = VERSIONS - 1 + 8
RECORDS_PER_ROUND = 120
KEYS = [None, b"", b"\xff\xfe", *(f"key-{n}".encode() for n in range(40))]


@dataclasses.dataclass
class Record:
    round: int
    value: bytes | None
    # row is the record as the table must show it.
    row: dict

    @property
    def place(self):
        return self.row["kafka_partition"], self.row["kafka_offset"]


class Topic:
    """A topic with its records. A compacted one has one version, and loses rows by tombstones instead of by offset."""

    def __init__(self, seed, name, schema_format, first_schema_id, compacted):
        self.rng = random.Random(f"{seed} {name}")
        self.name = name
        self.format = schema_format
        self.first_schema_id = first_schema_id
        self.compacted = compacted

        schemas = Schemas(self.rng, schema_format)
        self.versions = [schemas.first()]
        while len(self.versions) < VERSIONS and not compacted:
            self.versions.append(schemas.evolved(self.versions[-1]))

        self.records = []
        self.ends = [0] * PARTITIONS
        for number in range(2 if compacted else ROUNDS):
            for _ in range(RECORDS_PER_ROUND):
                self.add_record(number)

        # One partition is cut within the files of the first two versions, and the other within the merged file.
        self.starts = [0] * PARTITIONS
        if not compacted:
            self.starts = [self.rng.randrange(1, self.ends[0] // 12), self.rng.randrange(self.ends[1] // 4, self.ends[1] // 2)]

    def add_record(self, number):
        rng = self.rng
        key = rng.choice(KEYS[1:] if self.compacted else KEYS)
        partition = rng.randrange(PARTITIONS)
        row = {
            "kafka_partition": partition,
            "kafka_offset": self.ends[partition],
            "kafka_timestamp": EPOCH + datetime.timedelta(days=18_000 + number, milliseconds=rng.randrange(10**8)),
            "kafka_key": key,
            "kafka_headers": [{"key": f"h{n}", "value": rng.choice([None, b"", b"\x80"])} for n in range(rng.randrange(3))],
            "kafka_tombstone": False,
        }
        self.ends[partition] += 1

        chance = rng.random()
        if chance < 0.1:
            value = None
            row["kafka_tombstone"] = True
        elif chance < 0.13:
            value = f"text {number}".encode()
            row |= {"kafka_value": value, "kafka_error": "the value does not begin with the id of a schema"}
        else:
            # Some producers stay with an older version.
            newest = min(number, len(self.versions) - 1)
            version = newest if rng.random() < 0.7 else rng.randint(0, newest)
            schema_id = self.first_schema_id + version

            columns = draw(rng, self.versions[version], drift=(number - 4) * 30, has_nan=self.format != "JSON")
            value = encode(self.format, schema_id, self.versions[version], columns)
            row |= columns | {"kafka_schema_id": schema_id, "kafka_record_type": RECORD_NAME}

        self.records.append(Record(number, value, row))

    def rows(self):
        """Returns the rows that are left after the deletions and the erasure."""
        if not self.compacted:
            return [r.row for r in self.records if r.row["kafka_offset"] >= self.starts[r.row["kafka_partition"]]]

        # A tombstone takes its key's earlier rows along. It stays itself, since delete.retention.ms has not passed.
        by_key = {}
        for record in self.records:
            key = record.row["kafka_partition"], record.row["kafka_key"]
            earlier = [] if record.value is None else by_key.get(key, [])
            by_key[key] = [*earlier, record.row]
        return [row for rows in by_key.values() for row in rows]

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
            {"ID": self.first_schema_id + n, "Type": self.format, "Text": schema_text(self.format, version)}
            for n, version in enumerate(self.versions)
        ]
        return {
            "Name": self.name,
            "Compacted": self.compacted,
            "Schemas": schemas,
            "Rounds": rounds,
            "Starts": self.starts,
            "Rows": len(self.rows()),
        }


def generate(seed):
    topics = []
    for name, schema_format in [("avro", "AVRO"), ("protobuf", "PROTOBUF"), ("json", "JSON"), ("compacted", "AVRO")]:
        first_schema_id = 1 + sum(len(topic.versions) for topic in topics)
        topics.append(Topic(seed, name, schema_format, first_schema_id, compacted=name == "compacted"))
    return topics


if __name__ == "__main__":
    plans = [topic.plan() for topic in generate(int(sys.argv[1]))]
    json.dump(plans, sys.stdout, default=lambda data: base64.b64encode(data).decode())
