"""Reads the history of the table that spark_test.go writes: by metadata tables, increments, a changelog and a stream."""

import json
import sys
import tempfile
import time

import engines_test

TABLE = "kafka.topics.numbers"
BATCH_RECORDS = 100
DELETED_RECORDS = 150
LOGIN_SECONDS = 20

spark = engines_test.connect(json.loads(sys.argv[1])).session


def offsets(frame):
    rows = frame.select("kafka_offset", "value").collect()
    assert all(row.value == str(row.kafka_offset) for row in rows), "a value is not its row's offset"
    return sorted(row.kafka_offset for row in rows)


def expect(what, found, want):
    assert found == list(want), f"{what}: expected {want}, found {len(found)} rows: {found[:3]} to {found[-3:]}"


def snapshots():
    return spark.table(f"{TABLE}.snapshots").orderBy("committed_at").collect()


def check_metadata_tables(deletion):
    for name in ("history", "files", "manifests", "partitions", "entries", "refs", "all_data_files", "all_entries", "all_manifests", "metadata_log_entries"):
        assert spark.table(f"{TABLE}.{name}").collect(), f"{name} is empty"

    listed = spark.sql(f"SELECT sum(record_count) FROM {TABLE}.files VERSION AS OF {deletion.snapshot_id}").first()[0]
    assert listed == 3 * BATCH_RECORDS - DELETED_RECORDS, f"the files have {listed} rows after the deletion"


def check_increment(first, deletion):
    expect("an old snapshot", offsets(spark.sql(f"FROM {TABLE} VERSION AS OF {first.snapshot_id}")), range(BATCH_RECORDS))

    increment = spark.read.option("start-snapshot-id", first.snapshot_id).option("end-snapshot-id", deletion.snapshot_id)
    expect("an increment", offsets(increment.table(TABLE)), range(BATCH_RECORDS, 3 * BATCH_RECORDS))


def check_changelog(first, deletion):
    between = f"map('start-snapshot-id', '{first.snapshot_id}', 'end-snapshot-id', '{deletion.snapshot_id}')"
    spark.sql(f"CALL kafka.system.create_changelog_view(table => 'topics.numbers', changelog_view => 'changes', options => {between})")

    changes = spark.table("changes")
    expect("inserts", offsets(changes.where("_change_type = 'INSERT'")), range(BATCH_RECORDS, 3 * BATCH_RECORDS))
    expect("deletes", offsets(changes.where("_change_type = 'DELETE'")), range(DELETED_RECORDS))


def check_stream():
    source = spark.readStream.option("streaming-skip-overwrite-snapshots", "true").table(TABLE)
    with tempfile.TemporaryDirectory() as checkpoints:
        sink = source.writeStream.format("memory").queryName("streamed").option("checkpointLocation", checkpoints)
        stream = sink.trigger(processingTime="2 seconds").start()
        ended = stream.awaitTermination(3 * LOGIN_SECONDS)
        assert not ended, "the stream has ended"

        # It must also get records that are written after three logins' time.
        end = spark.sql(f"SELECT max(kafka_offset) FROM {TABLE}").first()[0]
        deadline = time.monotonic() + 120
        while spark.table("streamed").count() <= end + 1:
            assert time.monotonic() < deadline and not stream.awaitTermination(1), "the stream gets no more rows"
        stream.stop()

    found = offsets(spark.table("streamed"))
    expect("the stream", found, range(len(found)))
    assert any(s.operation == "replace" for s in snapshots()), "the stream has met no merge"
    print(f"the stream has got {len(found)} rows, each once")


history = snapshots()
first = next(s for s in history if s.summary["total-records"] == str(BATCH_RECORDS))
deletion = next(s for s in history if s.operation == "overwrite")

check_metadata_tables(deletion)
check_increment(first, deletion)
check_changelog(first, deletion)
check_stream()
