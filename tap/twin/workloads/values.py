"""Types, and values of each as text. No two values of a type are equal and print differently, so no query has a choice."""
LONG = "long "  # in a statement it is repeated, for a value that is compressed or stored apart
VALUES: dict[str, tuple[str, ...]] = {
    "integer": (*map(str, range(1, 13)), "0", "-1"),
    "bigint": ("1", "2", "3", "5", "0", "-7", "4294967296"),
    "smallint": ("1", "2", "0", "32767"),
    "numeric": ("1", "2", "0", "0.5", "-12.25", "123456.75", "NaN"),
    "double precision": ("1", "0.30000000000000004", "-2.5", "1e300", "Infinity", "NaN"),
    "real": ("1", "0.1", "3.1415927", "-Infinity"),
    "money": ("1", "-0.99", "1234.50"),
    "boolean": ("t", "f"),
    "text": ("1", "2", "", "a", "B", "it's", "é表", "two\nlines", "back\\slash", "NULL", '"{a,b}"', "%s $1", LONG),
    "character varying": ("1", "2", "", "a", "Abc", "o'k"),
    "character": ("1", "a", "Bc"),
    "bytea": ("", "ab", "\\x00ff27", "\\x5c"),
    "date": ("2024-01-01", "2024-02-29", "01/02/2023", "0044-03-15 BC", "infinity"),
    "time without time zone": ("00:00", "12:34:56.789", "24:00"),
    "timestamp without time zone": ("2024-01-01", "2024-03-31 02:30", "1999-12-31 23:59:59.999999", "-infinity"),
    "timestamp with time zone": ("2024-01-01", "2023-12-31 20:00+00", "2024-10-27 02:30", "03/04/2024 05:06", "infinity"),
    "interval": ("1 day", "-1 2:03:04", "1 year 2 mons", "0.000001 s"),
    "uuid": ("00000000-0000-0000-0000-000000000000", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
    "json": ('{"a": 1,  "a": 2}', "null", "[]"),
    "jsonb": ('{"a": 1}', '{"a": {"b": [true, null]}}', "null", '"it\'s"', "[1, 2]"),
    "xml": ("<a/>", "text <b>bold</b>"),
    "inet": ("192.0.2.1", "192.0.2.0/24", "2001:db8::1"),
    "bit varying": ("", "1", "0101"),
    "point": ("(0,0)", "(0.1,-2)"),
    "tsvector": ("a fat cat", "cat:1A", ""),
    "int4range": ("empty", "[1,5)", "[4,9)", "[20,)"),
    "tstzrange": ("[2024-01-01,2024-02-01)", "(,2020-01-01]"),
    "int4multirange": ("{}", "{[1,3),[5,7)}"),
    "integer[]": ("{}", "{1,2}", "{{1,2},{3,NULL}}", "[0:1]={7,8}"),
    "text[]": ("{}", '{a,"b c",NULL,"NULL"}'),
    "composite": ("(1,a)", "(,)", '(2,"b c")'),
}
# As columns are declared. The usual ones come more often.
TYPES = (*(name for name in VALUES if name not in ("composite", "character")), "varchar(8)", "char(3)", "numeric(12, 2)",
         'text COLLATE "C"', "timestamp(0)", *("integer", "integer", "text", "bigint", "numeric", "timestamptz") * 4)
SETTINGS: dict[str, tuple[str, ...]] = {
    "TimeZone": ("'UTC'", "'Asia/Tokyo'", "'America/St_Johns'"),
    "DateStyle": ("'SQL, DMY'", "'German'", "'Postgres, MDY'"),
    "IntervalStyle": ("sql_standard", "iso_8601"),
    "extra_float_digits": ("0", "-3", "3"),
    "bytea_output": ("escape",),
    "array_nulls": ("off",),
    "xmloption": ("document",),
    "transform_null_equals": ("on",),
    "quote_all_identifiers": ("on",),
    "check_function_bodies": ("off",),
    "row_security": ("off",),
    "search_path": ("public, pg_catalog", "pg_temp, public"),
    "default_text_search_config": ("simple",),
    "default_transaction_isolation": ("'repeatable read'", "serializable"),
    "default_toast_compression": ("lz4",),
    "plan_cache_mode": ("force_generic_plan", "force_custom_plan"),
    "work_mem": ("'64kB'",),
    "min_parallel_table_scan_size": ("0",),
    "max_parallel_workers_per_gather": ("0", "2"),
    **{f"enable_{method}": ("off",) for method in ("seqscan", "indexscan", "hashjoin", "nestloop", "hashagg")},
}


def literal(text: str | None) -> str:
    if text == LONG:
        return f"repeat('{LONG}', 2000)"
    return "NULL" if text is None else "'" + text.replace("'", "''") + "'"


def copy_cell(text: str | None) -> str:
    return "\\N" if text is None else text.replace("\\", "\\\\").replace("\n", "\\n")
