"""Generates filters for every column of some rows, and says which rows each must find."""

import dataclasses
import math
import operator

COMPARISONS = {"=": operator.eq, "!=": operator.ne, "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}


@dataclasses.dataclass(frozen=True)
class Filter:
    # path leads through structs to a column.
    path: tuple
    # test is a comparison, or one of "is null", "is not null", "is nan", "has element" and "has key".
    test: str
    value: object = None

    def __str__(self):
        return f"{'.'.join(self.path)} {self.test} {'' if self.value is None else repr(self.value):.60}"

    def matches(self, row, nan_is_greatest):
        found = lookup(row, self.path)
        if found is None:
            return self.test == "is null"

        match self.test:
            case "is null" | "is not null":
                return self.test == "is not null"
            case "is nan":
                return is_nan(found)
            case "has element":
                return self.value in found
            case "has key":
                return self.value in dict(found)

        if is_nan(found) and nan_is_greatest:
            return self.test in ("!=", ">", ">=")
        return COMPARISONS[self.test](found, self.value)


def is_nan(value):
    return isinstance(value, float) and math.isnan(value)


def lookup(row, path):
    for name in path:
        row = row.get(name) if row else None
    return row


def collect(columns, path, value):
    """Notes a value under its column's path, and those of a struct under theirs."""
    if isinstance(value, dict):
        for name, inner in value.items():
            collect(columns, (*path, name), inner)
    elif value is not None:
        columns.setdefault(path, []).append(value)


def generate(rng, rows):
    columns = {}
    for row in rows:
        collect(columns, (), row)

    filters = []
    for path, values in columns.items():
        if isinstance(values[0], list):
            filters += container_filters(rng, path, [item for value in values for item in value if item is not None])
        else:
            filters += scalar_filters(rng, path, values)
    return filters


def container_filters(rng, path, items):
    item = rng.choice(items)
    if isinstance(item, tuple):
        return [Filter(path, "has key", item[0])]
    if isinstance(item, dict):
        return []  # No engine skips data by a field within a list. The comparison of whole rows covers those.
    return [Filter(path, "has element", item)]


def scalar_filters(rng, path, values):
    ordered = sorted(value for value in values if not isinstance(value, float) or math.isfinite(value))
    filters = [Filter(path, "=", rng.choice(ordered)), Filter(path, rng.choice(["is null", "is not null"]))]
    if isinstance(values[0], bool):
        return filters

    # A wrong bound shows at the ends.
    filters.append(rng.choice([Filter(path, "<=", ordered[0]), Filter(path, ">=", ordered[-1])]))
    filters.append(Filter(path, rng.choice(["!=", "<", ">"]), rng.choice(ordered)))
    if any(is_nan(value) for value in values):
        filters.append(Filter(path, "is nan"))
    return filters
