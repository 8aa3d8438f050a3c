"""The objects that a session of the plain server sees. The generator keeps no model of its own."""
import collections
import dataclasses

from ..session import Session
from .values import VALUES

# In the order of creation, which names do not change.
OBJECTS = """
WITH schemas AS (SELECT oid, nspname FROM pg_namespace WHERE nspowner = current_user::regrole OR oid = pg_my_temp_schema()),
relations AS (SELECT c.* FROM pg_class c JOIN schemas s ON s.oid = relnamespace)
SELECT kind, name, nullif(parent, 0)::regclass FROM (
  SELECT oid, unnest(CASE relkind WHEN 'r' THEN '{table,relation}' WHEN 'p' THEN '{table,relation,partitioned}'
                     WHEN 'v' THEN '{view,relation}' WHEN 'm' THEN '{matview,relation}' END::text[]), oid::regclass::text, 0::oid
  FROM relations
  UNION ALL SELECT oid, 'sequence', oid::regclass::text, 0 FROM relations r
            WHERE relkind = 'S' AND NOT EXISTS (SELECT FROM pg_depend WHERE objid = r.oid AND deptype IN ('a', 'i'))
  UNION ALL SELECT oid, 'child', oid::regclass::text, inhparent FROM relations JOIN pg_inherits ON inhrelid = oid
            WHERE relkind IN ('r', 'p')
  UNION ALL SELECT oid, 'index', quote_ident(relname), indrelid FROM relations JOIN pg_index ON indexrelid = oid
  UNION ALL SELECT oid, unnest(ARRAY['constraint', CASE contype WHEN 'f' THEN 'foreign_key' END]), quote_ident(conname), conrelid
            FROM pg_constraint WHERE conrelid IN (SELECT oid FROM relations)
  UNION ALL SELECT oid, 'trigger', quote_ident(tgname), tgrelid FROM pg_trigger WHERE NOT tgisinternal
  UNION ALL SELECT oid, 'policy', quote_ident(polname), polrelid FROM pg_policy
  UNION ALL SELECT oid, 'rule', quote_ident(rulename), ev_class FROM pg_rewrite
            WHERE ev_type <> '1' AND ev_class IN (SELECT oid FROM relations)
  UNION ALL SELECT oid, 'statistics', quote_ident(stxname), 0 FROM pg_statistic_ext
  UNION ALL SELECT t.oid, unnest(ARRAY['own_type',
                                       CASE typtype WHEN 'e' THEN 'enum' WHEN 'd' THEN 'domain' ELSE 'composite' END]),
                   t.oid::regtype::text, 0
            FROM pg_type t JOIN schemas s ON s.oid = typnamespace
            WHERE typtype IN ('e', 'd') OR typrelid IN (SELECT oid FROM relations WHERE relkind = 'c')
  UNION ALL SELECT p.oid, CASE WHEN prokind = 'p' THEN 'procedure' WHEN prokind = 'a' THEN 'aggregate'
                               WHEN prorettype = 'trigger'::regtype THEN 'trigger_function' ELSE 'function' END,
                   regexp_replace(p.oid::regproc::text, '^pg_temp_[0-9]+', 'pg_temp'), 0  -- the number is the backend's
            FROM pg_proc p JOIN schemas s ON s.oid = pronamespace WHERE probin IS NULL AND prosrc !~ 'range_constructor'
  UNION ALL SELECT oid, 'schema', quote_ident(nspname), 0 FROM schemas WHERE nspname !~ '^(public$|pg_)'
) o (oid, kind, name, parent) WHERE kind IS NOT NULL ORDER BY o.oid, kind"""
# Without those that sequences fill: their values are not promised. pg_get_expr() would wait for other sessions' locks.
COLUMNS = """
SELECT attrelid::regclass, quote_ident(attname), format_type(atttypid, NULL),
       CASE typtype WHEN 'c' THEN 'composite' ELSE format_type(coalesce(nullif(typbasetype, 0), atttypid), NULL) END,
       (SELECT string_agg(enumlabel, E'\\n' ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = atttypid),
       attnotnull, attgenerated <> ''
FROM pg_class c JOIN pg_attribute ON attrelid = c.oid JOIN pg_type t ON t.oid = atttypid
LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
WHERE relowner = current_user::regrole AND relkind IN ('r', 'p', 'v', 'm') AND attnum > 0 AND attidentity = ''
  AND coalesce(adbin::text, '') !~ format(':funcid %s ', 'nextval'::regproc::oid) ORDER BY attrelid, attnum"""


@dataclasses.dataclass(frozen=True)
class Column:
    name: str
    type: str
    values: tuple[str, ...]
    required: bool
    generated: bool


class Catalog:
    """Names are written as the session has to write them."""

    def __init__(self, session: Session) -> None:
        self.objects: dict[tuple[str, str], list[str]] = collections.defaultdict(list)  # by kind, and table if they have one
        self.columns: dict[str, list[Column]] = collections.defaultdict(list)
        for kind, name, table in session.texts(OBJECTS):
            self.objects[kind, table].append(name)
        for table, name, declared, base, labels, required, generated in session.texts(COLUMNS):
            values = tuple(labels.split("\n")) if labels else VALUES.get(base, ("1",))
            self.columns[table].append(Column(name, declared, values, required == "t", generated == "t"))
