"""Holds one engine's answers against the generated topics. It prints each that is wrong, and then exits with 1."""

import collections
import datetime
import json
import random
import sys

import engines_test
import filters_test
import topics_test


def comparable(value, has_null_containers):
    """Returns a value in a form that is the same for all engines, in which NaN equals NaN."""
    match value:
        case dict():
            fields = {name: comparable(inner, has_null_containers) for name, inner in value.items()}
            fields = {name: inner for name, inner in fields.items() if inner is not None}
            return fields if fields or has_null_containers else None
        case list() | tuple():
            items = [comparable(item, has_null_containers) for item in value]
            return items if items or has_null_containers else None
        case str():
            return value.encode()
        case float():
            return repr(value)
        case datetime.datetime():
            return value if value.tzinfo else value.replace(tzinfo=datetime.UTC)
    return value


class Check:
    """Compares one table or file with its rows."""

    def __init__(self, engine, source, rows, place_columns):
        self.engine = engine
        self.source = source
        self.place_columns = place_columns
        self.rows = {self.place(row): row for row in rows}

    def place(self, row):
        return tuple(row[name] for name in self.place_columns)

    def wrong_places(self, want, found):
        places = sorted(self.place(row) for row in found)
        if places == sorted(want):
            return None

        missing = sorted(set(want) - set(places))
        surplus = sorted(set(places) - set(want))
        return f"expected {len(want)} rows, found {len(places)}; missing {missing[:3]}, surplus {surplus[:3]}"

    def wrong_rows(self):
        found = self.engine.select(self.source).to_pylist()
        wrong = self.wrong_places(self.rows, found)
        if wrong:
            return wrong

        for row in found:
            want = comparable(self.rows[self.place(row)], self.engine.has_null_containers)
            have = comparable(row, self.engine.has_null_containers)
            for name in sorted(want | have):
                if want.get(name) != have.get(name):
                    return f"{name} of row {self.place(row)}: expected {want.get(name)!r:.300}, found {have.get(name)!r:.300}"
        return None

    def wrong_filter(self, where):
        want = [place for place, row in self.rows.items() if where.matches(row, self.engine.nan_is_greatest)]
        found = self.engine.select(self.source, self.place_columns, where).to_pylist()
        return self.wrong_places(want, found)


def ask(check, where):
    """Judges the answer to a filter, or to a query without one, and says why. An error does not end the run."""
    try:
        why = check.wrong_filter(where) if where else check.wrong_rows()
    except Exception as error:  # noqa: BLE001 - each engine has its own
        known = check.engine.known_error
        is_known = where and known and known in str(error)
        return "refused" if is_known else "wrong", f"{type(error).__name__}: {error!s:.400}"
    return "wrong" if why else "right", why


def main(job):
    engine = engines_test.connect(job)
    topics = topics_test.generate(job["Seed"])
    has_sql = isinstance(engine, engines_test.SQLEngine)

    checks = {}
    for topic in topics:
        if topic.name in job["Tables"]:
            checks[topic.name] = Check(engine, engine.table(topic.name), topic.rows(), ["kafka_partition", "kafka_offset"])
    if job.get("Replayed") and has_sql:
        checks["replayed"] = Check(engine, engine.file(job["Replayed"]), topics[0].replayed_rows(), ["partition", "offset"])

    counts = collections.Counter(right=0, wrong=0)
    for name, check in checks.items():
        filters = filters_test.generate(random.Random(f"{job['Seed']} {name}"), check.rows.values())
        if not has_sql:
            filters = [where for where in filters if not where.test.startswith("has")]
        if job.get("Exports"):
            filters = filters[:10]  # These are the files that the catalog serves.

        for where in [None, *filters]:
            verdict, why = ask(check, where)
            counts[verdict] += 1
            if verdict == "wrong":
                print(f"{name}, {where or 'all rows'}: {why}", file=sys.stderr)

    summary = ", ".join(f"{count} {verdict}" for verdict, count in counts.items())
    print(f"answers: {summary}", file=sys.stderr if counts["wrong"] else sys.stdout)
    return 1 if counts["wrong"] else 0


if __name__ == "__main__":
    sys.exit(main(json.loads(sys.argv[1])))
