"""Who runs a test's statement: what an application does, a plain owner; administration, the superuser."""
import re

from .sql_tokens import TOKEN

FLAGS = re.I | re.S | re.X
CONTROL = re.compile(r"""BEGIN|START|COMMIT|END|ROLLBACK|SAVEPOINT|RELEASE|PREPARE\s+TRANSACTION
    | SET\s+(TRANSACTION|CONSTRAINTS)""", FLAGS)
# The text picks its own role, or commits without the quorum, which only superusers may.
SUPERUSER_TEXT = re.compile(r"\bSET\s+(LOCAL\s+)?(ROLE|SESSION\s+AUTHORIZATION|synchronous_commit)\b", FLAGS)
DEFINITION = re.compile(r"""(CREATE|ALTER|DROP) (\s+(OR|REPLACE|UNIQUE|TEMP|TEMPORARY|UNLOGGED|MATERIALIZED|CONSTRAINT))* \s+
    (TABLE|INDEX|VIEW|SEQUENCE|SCHEMA|TYPE|DOMAIN|FUNCTION|PROCEDURE|AGGREGATE|TRIGGER|POLICY|RULE
     |STATISTICS|COLLATION)\b""", FLAGS)
PRIVILEGED_DEFINITION = re.compile(r"""\b( (system|pgquorum_internal|pg_catalog)\. | OWNER\s+TO | AUTHORIZATION | TABLESPACE
    | LANGUAGE\s+(c|internal)\b | TRIGGER\s+ALL )""", FLAGS)
USE = re.compile(r"""\( | (SELECT|WITH|VALUES|TABLE|INSERT|UPDATE|DELETE|MERGE|TRUNCATE|LOCK|EXPLAIN|CALL|DO|REFRESH
    |CLUSTER)\b""", FLAGS)
PRIVILEGED_USE = re.compile(r"""\b( system\.(?!distribute_table|create_reference_table|undistribute_table) | pgquorum
    | pg_(?!sleep|typeof|(try_)?advisory) | current_setting | set_config | information_schema | bt_index )""", FLAGS)


def split(text):
    """Its statements, each from its first word."""
    statements, start, depth = [], None, 0
    for token in TOKEN.finditer(text):
        word = token.group().upper()
        if word == ";" and depth == 0:
            statements += [] if start is None else [text[start:token.start()]]
            start = None
        elif word != "\n" and not token.group("comment"):
            start = token.start() if start is None else start
            depth = max(0, depth + {"(": 1, ")": -1, "ATOMIC": 1, "CASE": 1, "END": -1}.get(word, 0))
    return statements if start is None else statements + [text[start:]]


def is_applications(statement):
    if DEFINITION.match(statement):
        return not PRIVILEGED_DEFINITION.search(statement)
    return bool(USE.match(statement)) and not PRIVILEGED_USE.search(statement)


def assign(text, owner, superuser):
    """(the role that logs in, what it sends). A text of both kinds stays one transaction, and changes its role inside."""
    statements = split(text)
    kinds = [None if CONTROL.match(statement) else is_applications(statement) for statement in statements]
    if True not in kinds or SUPERUSER_TEXT.search(text):
        return superuser, text
    if False not in kinds:
        return owner, text
    roles = {True: f"SET ROLE {owner}; ", False: "RESET ROLE; ", None: ""}
    return superuser, "\n;".join(roles[kind] + statement for kind, statement in zip(kinds, statements))
