"""The query engines behind one interface. Each has its keys from the catalog or the job, and loads nothing from the network.

An engine's table(name) and file(path) return a source, and select(source, columns, where) returns an Arrow table.
"""

import datetime
import decimal
import importlib.resources
import pathlib
import tempfile

import pyarrow


def connect(job):
    engines = {"duckdb": DuckDB, "pyiceberg": PyIceberg, "clickhouse": ClickHouse, "datafusion": DataFusion, "spark": Spark}
    if job["Engine"] not in engines:
        raise SystemExit(f"expected ENGINES out of {', '.join(engines)}, found {job['Engine']!r}")
    return engines[job["Engine"]](job)


def login(job):
    return {"credential": f"{job['User']}:{job['Password']}"} if job.get("User") else {}


class SQLEngine:
    """What the dialects of SQL have in common."""

    # SQL mostly sorts NaN behind all numbers. By IEEE 754 it is neither less nor greater than any.
    nan_is_greatest = True
    # Some engines show a null list, map or struct as an empty one.
    has_null_containers = True
    # A part of the message with which an engine refuses some right queries. The manual names each.
    known_error = None

    quote = '"'
    is_nan = "isnan"
    contains = "array_contains"
    map_keys = "map_keys"

    def select(self, source, columns=None, where=None):
        names = ", ".join(self.column((name,)) for name in columns) if columns else "*"
        condition = f" WHERE {self.condition(where)}" if where else ""
        return self.sql(f"SELECT {names} FROM {source}{condition}")

    def column(self, path):
        return ".".join(self.quote + name + self.quote for name in path)

    def condition(self, where):
        value = "" if where.value is None else self.literal(where.value)
        column = self.column(where.path)
        match where.test:
            case "is nan":
                return f"{self.is_nan}({column})"
            case "has element":
                return f"{self.contains}({column}, {value})"
            case "has key":
                return f"{self.contains}({self.map_keys}({column}), {value})"
        return f"{column} {where.test} {value}"

    def literal(self, value):
        match value:
            case str():
                return "'" + value.replace("'", "''") + "'"
            case bytes():
                return self.bytes_literal(value)
            case float():
                return f"CAST('{value!r}' AS DOUBLE)"
            case decimal.Decimal():
                return f"CAST('{value:f}' AS DECIMAL(32, 2))"
            case datetime.datetime():
                return self.time_literal(value)
            case datetime.date():
                return self.date_literal(value)
        return str(value)

    def bytes_literal(self, value):
        return f"X'{value.hex()}'"

    def date_literal(self, value):
        return f"DATE '{value}'"

    def time_literal(self, value):
        return f"{'TIMESTAMPTZ' if value.tzinfo else 'TIMESTAMP'} '{value}'"


class DuckDB(SQLEngine):
    """Reads tables through the catalog. A job without one names them by their paths."""

    def __init__(self, job):
        import duckdb

        self.job = job
        self.db = duckdb.connect(config={"autoinstall_known_extensions": False})
        for name in ("httpfs", "avro", "iceberg"):
            package = importlib.resources.files(f"duckdb_extension_{name}")
            self.db.execute(f"LOAD '{package}/extensions/v{duckdb.__version__}/{name}.duckdb_extension'")

        if job.get("Store"):
            self.db.execute(
                f"CREATE SECRET (TYPE s3, KEY_ID '{job['User']}', SECRET '{job['Password']}', "
                f"ENDPOINT '{job['Store']}', URL_STYLE 'path', USE_SSL false, REGION 'us-east-1')"
            )
        if job.get("Catalog"):
            who = f"CLIENT_ID '{job['User']}', CLIENT_SECRET '{job['Password']}'" if job.get("User") else "AUTHORIZATION_TYPE 'none'"
            self.db.execute(f"ATTACH 'kafka' (TYPE iceberg, ENDPOINT '{job['Catalog']}', {who})")

    def table(self, name):
        if self.job.get("Exports"):
            return f"iceberg_scan('{self.job['Exports']}/{name}', allow_moved_paths = true)"
        if self.job.get("Store"):
            return f"iceberg_scan('{name}')"
        return f'kafka.topics."{name}"'

    def file(self, path):
        return f"read_parquet('{path}')"

    def sql(self, text):
        return self.db.execute(text).to_arrow_table()

    def bytes_literal(self, value):
        return f"from_hex('{value.hex()}')"


class ClickHouse(SQLEngine):
    nan_is_greatest = False
    has_null_containers = False
    is_nan = "isNaN"
    contains = "has"
    map_keys = "mapKeys"

    def __init__(self, job):
        from chdb import session

        self.session = session.Session()
        self.session.query("SET allow_experimental_database_iceberg = 1")
        # This only concerns the form of results: ClickHouse has one type for strings and bytes.
        self.session.query("SET output_format_arrow_string_as_string = 0")

        settings = "catalog_type = 'rest', warehouse = 'kafka'"
        if job.get("User"):
            settings += f", catalog_credential = '{job['User']}:{job['Password']}'"
        self.session.query(f"CREATE DATABASE kafka ENGINE = DataLakeCatalog('{job['Catalog']}') SETTINGS {settings}")

    def table(self, name):
        return f'kafka."topics.{name}"'

    def file(self, path):
        return f"file('{path}', Parquet)"

    def sql(self, text):
        return pyarrow.ipc.open_file(self.session.query(text, "Arrow").bytes()).read_all()

    def bytes_literal(self, value):
        return f"unhex('{value.hex()}')"

    def date_literal(self, value):
        return f"toDate32('{value}')"

    def time_literal(self, value):
        return f"toDateTime64('{value.replace(tzinfo=None)}', 6, 'UTC')"


def with_small_lists(field):
    """Replaces pyiceberg's large lists. DataFusion adds a field to the structs in a list only if its type stays the same."""
    if pyarrow.types.is_large_list(field.type):
        return field.with_type(pyarrow.list_(with_small_lists(field.type.value_field)))
    if pyarrow.types.is_struct(field.type):
        return field.with_type(pyarrow.struct([with_small_lists(inner) for inner in field.type]))
    return field


class DataFusion(SQLEngine):
    """Knows nothing of Iceberg. It reads copies of a table's Parquet files, which pyiceberg finds."""

    def __init__(self, job):
        import datafusion

        self.context = datafusion.SessionContext()
        self.iceberg = PyIceberg(job)
        self.copies = tempfile.TemporaryDirectory()

    def table(self, name):
        table = self.iceberg.table(name)
        folder = pathlib.Path(self.copies.name, name)
        folder.mkdir()
        for number, task in enumerate(table.scan().plan_files()):
            with table.io.new_input(task.file.file_path).open() as file:
                (folder / f"{number}.parquet").write_bytes(file.read())

        schema = pyarrow.schema([with_small_lists(field) for field in table.schema().as_arrow()])
        self.context.register_parquet(f'"{name}"', f"{folder}/", schema=schema)
        return f'"{name}"'

    def file(self, path):
        self.context.register_parquet("replayed", path)
        return "replayed"

    def sql(self, text):
        return self.context.sql(text).to_arrow_table()

    def column(self, path):
        return f'"{path[0]}"' + "".join(f"['{name}']" for name in path[1:])

    def time_literal(self, value):
        zone = 'Some("UTC")' if value.tzinfo else "None"
        return f"arrow_cast('{value}', 'Timestamp(Microsecond, {zone})')"


class Spark(SQLEngine):
    quote = "`"

    def __init__(self, job):
        from pyspark.sql import SparkSession

        settings = {
            "spark.sql.catalog.kafka": "org.apache.iceberg.spark.SparkCatalog",
            "spark.driver.extraClassPath": job["Jars"] + "/*",
            "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1",
            "spark.driver.host": "127.0.0.1",
            "spark.driver.bindAddress": "127.0.0.1",
            "spark.ui.enabled": "false",
            "spark.sql.session.timeZone": "UTC",
            "spark.sql.shuffle.partitions": "1",
        }
        for key, value in {"type": "rest", "uri": job["Catalog"], **login(job)}.items():
            settings[f"spark.sql.catalog.kafka.{key}"] = value
        self.session = SparkSession.builder.master("local[1]").config(map=settings).getOrCreate()

    def table(self, name):
        return f"kafka.topics.`{name}`"

    def file(self, path):
        return f"parquet.`{path}`"

    def sql(self, text):
        return self.session.sql(text).toArrow()

    def literal(self, value):
        if isinstance(value, str):
            return "'" + value.replace("'", "\\'") + "'"
        return super().literal(value)

    def time_literal(self, value):
        return f"{'TIMESTAMP' if value.tzinfo else 'TIMESTAMP_NTZ'} '{value}'"


class PyIceberg:
    """Has no SQL, no filters on lists and maps, and no way to read a file that belongs to no table."""

    nan_is_greatest = False
    has_null_containers = False
    # It cannot compare the files from before a decimal was widened with a value that needs the new digits.
    known_error = "does not fit into precision inferred"

    def __init__(self, job):
        from pyiceberg.catalog.rest import RestCatalog

        self.catalog = RestCatalog("kafka", uri=job["Catalog"], **login(job))

    def table(self, name):
        return self.catalog.load_table(("topics", name))

    def select(self, table, columns=None, where=None):
        if where:
            return table.scan(self.expression(where), tuple(columns)).to_arrow()

        rows = table.scan().to_arrow()
        entries = table.inspect.entries().to_pylist()
        deleted = 2
        listed = sum(entry["data_file"]["record_count"] for entry in entries if entry["status"] != deleted)
        assert listed == rows.num_rows, f"{table.name()}: the manifests list {listed} rows, and the files have {rows.num_rows}"
        return rows

    def expression(self, where):
        from pyiceberg import expressions

        make = {
            "is null": expressions.IsNull,
            "is not null": expressions.NotNull,
            "is nan": expressions.IsNaN,
            "=": expressions.EqualTo,
            "!=": expressions.NotEqualTo,
            "<": expressions.LessThan,
            "<=": expressions.LessThanOrEqual,
            ">": expressions.GreaterThan,
            ">=": expressions.GreaterThanOrEqual,
        }[where.test]
        column = ".".join(where.path)
        if where.value is None:
            return make(column)

        # As the manual says, pyiceberg takes the nulls of older files too: for != if a file lacks the column,
        # and for a number that is beyond the int which a file has.
        is_beyond_int = isinstance(where.value, int) and not -(2**31) <= where.value < 2**31
        if where.test == "!=" or is_beyond_int:
            return expressions.And(expressions.NotNull(column), make(column, where.value))
        return make(column, where.value)
