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


def columns_of(rows):
    """Returns the values of each column, by its path and without the nulls."""
    columns = {}
    for row in rows:
        collect(columns, (), row)
    return columns


def generate(rng, commits):
    """Takes the rows of each commit."""
    parts = [columns_of(rows) for rows in commits]

    filters = []
    for path, values in columns_of(row for rows in commits for row in rows).items():
        if isinstance(values[0], list):
            filters += container_filters(rng, path, [item for value in values for item in value if item is not None])
        else:
            filters += scalar_filters(rng, path, values, [part[path] for part in parts if path in part])
    return filters


def container_filters(rng, path, items):
    if not items:
        return []

    item = rng.choice(items)
    if isinstance(item, tuple):
        return [Filter(path, "has key", item[0])]
    if isinstance(item, dict):
        return []  # No engine skips data by a field within a list. The comparison of whole rows covers those.
    return [Filter(path, "has element", item)]


def in_order(values):
    """Leaves out what not every engine has a literal for."""
    return sorted(value for value in values if not isinstance(value, float) or math.isfinite(value))


def scalar_filters(rng, path, values, commits):
    filters = [Filter(path, rng.choice(["is null", "is not null"]))]
    if any(is_nan(value) for value in values):
        filters.append(Filter(path, "is nan"))

    ordered = in_order(values) or [0.0]
    filters.append(Filter(path, "=", rng.choice(ordered)))
    if isinstance(values[0], bool):
        return filters

    # A wrong bound shows at the ends: those of the table, and those of a commit, which has a file or a row group.
    filters.append(rng.choice([Filter(path, "<=", ordered[0]), Filter(path, ">=", ordered[-1])]))
    filters.append(Filter(path, rng.choice(["=", "<="]), (in_order(rng.choice(commits)) or ordered)[0]))
    filters.append(Filter(path, rng.choice(["=", ">="]), (in_order(rng.choice(commits)) or ordered)[-1]))

    filters.append(Filter(path, rng.choice(["!=", "<", ">"]), rng.choice(ordered)))
    return filters
