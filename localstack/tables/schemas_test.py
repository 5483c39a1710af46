"""Generates schemas, their later versions, and values for them. Nothing here depends on the brokers' own code."""

import copy
import dataclasses
import datetime
import decimal
import math
import struct

EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
SYMBOLS = ["RED", "GREEN", "BLUE"]

# The scalar kinds that each format has.
COMMON = ["boolean", "long", "double", "string", "enum"]
KINDS = {
    "AVRO": [*COMMON, "int", "float", "bytes", "fixed", "decimal", "large_decimal", "date", "millis", "micros", "local_micros"],
    "PROTOBUF": [*COMMON, "int", "float", "bytes", "uint64", "micros", "wrapped_string"],
    "JSON": COMMON,
}
WIDER = {"int": "long", "float": "double", "decimal": "wider_decimal"}
DIGITS = {"decimal": 7, "wider_decimal": 17, "large_decimal": 30}
SCALE = 2

# Bounds are cut to 32 bytes. That falls at or within a character, or after one whose successor is longer or does not exist.
AROUND_THE_CUT = ["z" * 32, "z" * 33, "z" * 31 + "żz", "z" * 31 + "\x7fz", "z" * 29 + "\ud7ffz", "\U0010ffff" * 9]


@dataclasses.dataclass
class Field:
    """A field of a record. A struct has its own fields in children, and a list or a map has its element there."""

    name: str
    kind: str
    number: int
    # The column that the table must give it, whatever its name becomes.
    column: str
    optional: bool = False
    children: list = dataclasses.field(default_factory=list)
    aliases: list = dataclasses.field(default_factory=list)


class Schemas:
    """Makes the versions of one record."""

    def __init__(self, rng, schema_format):
        self.rng = rng
        self.format = schema_format
        self.kinds = KINDS[schema_format]
        self.numbers = 0

    def field(self, kind, children=()):
        self.numbers += 1
        name = f"{kind}_{self.numbers}"
        return Field(name, kind, self.numbers, name, self.rng.random() < 0.6, list(children))

    def scalar(self):
        return self.field(self.rng.choice(self.kinds))

    def struct(self, *nested):
        return self.field("struct", [self.scalar(), self.scalar(), *nested])

    def container(self, kind, element):
        field = self.field(kind, [element])
        if self.format == "PROTOBUF":
            field.optional = False
            element.optional = False
        return field

    def first(self):
        """Returns a record with every scalar kind and every kind of nesting."""
        fields = [self.field(kind) for kind in self.kinds]
        fields.append(self.struct(self.struct(self.field("string"))))
        fields.append(self.container("list", self.field("string")))
        fields.append(self.container("list", self.struct(self.container("list", self.field("long")))))
        fields.append(self.container("map", self.scalar()))

        self.rng.shuffle(fields)
        record = self.field("struct", fields)
        record.optional = False
        return record

    def evolved(self, record):
        """Returns the next version, which has changes of each sort that the format allows."""
        record = copy.deepcopy(record)
        structs = [field for field in walk(record) if field.kind == "struct"]
        self.rng.choice(structs).children.append(self.scalar())
        record.children.append(self.scalar())

        narrow = [field for field in walk(record) if field.kind in WIDER]
        for field in self.rng.sample(narrow, (len(narrow) + 2) // 3):
            field.kind = WIDER[field.kind]

        unchanged = [field for field in record.children[:-2] if not field.children and field.name == field.column]
        dropped, retyped, renamed = self.rng.sample(unchanged, 3)
        record.children.remove(dropped)

        retyped.kind = "string" if retyped.kind in ("boolean", "long", "double") else "boolean"
        retyped.column += "__2"

        if self.format != "JSON":
            renamed.aliases.append(renamed.name)
            renamed.name += "_renamed"

        self.rng.shuffle(record.children)
        return record


def walk(field):
    yield field
    for child in field.children:
        yield from walk(child)


class Values:
    """Draws the values of one commit as a table must show them. Its columns differ from other commits' in their bounds."""

    def __init__(self, rng, drift, has_nan):
        self.rng = rng
        self.drift = drift
        self.has_nan = has_nan
        self.habits = {}

    def habit(self, field):
        """Returns a column's share of nulls, its share of extreme values, and those."""
        key = field.number, field.kind
        if key not in self.habits:
            values = extremes(field.kind, self.has_nan)
            few = self.rng.sample(values, min(len(values), self.rng.randint(1, 2)))
            habits = [(0.2, 0.05, values), (0.2, 0, []), (0, 0, []), (0.2, 1, few), (0, 1, few), (1, 0, [])]
            self.habits[key] = self.rng.choices(habits, weights=[3, 2, 1, 2, 1, 1])[0]
        return self.habits[key]

    def draw(self, field):
        rng = self.rng
        nulls, extreme_share, extreme_values = self.habit(field)
        if field.optional and rng.random() < nulls:
            return None

        match field.kind:
            case "struct":
                return {child.column: self.draw(child) for child in field.children}
            case "list":
                return [self.draw(field.children[0]) for _ in range(rng.randrange(4))]
            case "map":
                keys = sorted(rng.sample(["", "a", "b", "é"], rng.randrange(4)))
                return [(key, self.draw(field.children[0])) for key in keys]

        if rng.random() < extreme_share:
            return rng.choice(extreme_values or [scalar(field.kind, 0)])
        return scalar(field.kind, self.drift + rng.randrange(-20, 20))


def scalar(kind, n):
    """Returns the nth value of a kind. n may be negative."""
    match kind:
        case "boolean":
            return n % 3 == 0
        case "int":
            return n
        case "long":
            return n * 1_000_000_007
        case "float":
            return struct.unpack("f", struct.pack("f", n / 10))[0]
        case "double":
            return n / 10
        case "string" | "wrapped_string":
            return f"s{n + 500}"
        case "enum":
            return SYMBOLS[n % 3]
        case "bytes" | "fixed":
            return n.to_bytes(2, "big", signed=True)
        case "uint64":
            return decimal.Decimal(2**63 + n)
        case "decimal" | "wider_decimal" | "large_decimal":
            return decimal.Decimal(f"{n * (10 ** (DIGITS[kind] - 3) + 1)}e-{SCALE}")
        case "date":
            return EPOCH.date() + datetime.timedelta(days=n * 100)
        case "millis":
            return EPOCH + datetime.timedelta(days=n * 100, milliseconds=n)
        case "micros":
            return EPOCH + datetime.timedelta(days=n * 100, microseconds=n)
        case "local_micros":
            return scalar("micros", n).replace(tzinfo=None)
    raise ValueError(f"no values of the kind {kind}")


def extremes(kind, has_nan):
    match kind:
        case "int":
            return [0, -(2**31), 2**31 - 1]
        case "long":
            return [0, -(2**63), 2**63 - 1]
        case "float" | "double":
            return [0.0, -0.0, math.nan, math.nan, math.inf, -math.inf] if has_nan else [0.0, -0.0, 1e300, -1e-300]
        case "string" | "wrapped_string":
            return ["", "it's", "żółć", "\U0001f600", "z" * 3000 + "a", "z" * 3000 + "b", *AROUND_THE_CUT]
        case "bytes":
            return [b"", b"\x00", b"\xff" * 300, b"\xff" * 300 + b"\x01"]
        case "uint64":
            return [decimal.Decimal(0), decimal.Decimal(2**64 - 1)]
        case "decimal" | "wider_decimal" | "large_decimal":
            nines = "9" * DIGITS[kind]
            return [decimal.Decimal(f"{digits}e-{SCALE}") for digits in ("0", "-1", nines, "-" + nines)]
    return []
