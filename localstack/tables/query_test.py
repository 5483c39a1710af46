"""Reads tables with one engine, and prints their rows as JSON in a form that is the same for all engines."""

import datetime
import decimal
import json
import sys

import engines_test

job = json.loads(sys.argv[1])


def plain(v):
    if isinstance(v, dict):
        return {k: plain(x) for k, x in v.items() if x is not None}
    if isinstance(v, (list, tuple)):
        return [plain(x) for x in v]
    if isinstance(v, datetime.datetime) and v.tzinfo:
        return v.astimezone(datetime.UTC).isoformat()
    if isinstance(v, (datetime.date, decimal.Decimal)):
        return str(v)
    return v.hex() if isinstance(v, bytes) else v


engine = engines_test.connect(job)
json.dump([plain(engine.select(engine.table(name)).to_pylist()) for name in job["Tables"]], sys.stdout)
