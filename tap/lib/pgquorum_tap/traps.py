"""Code that a plain owner plants wherever PostgreSQL lets it, and that tells who runs it.

    with Traps(test, "sites") as traps:
        server = traps.plant(cluster, "node1")
        server.owner(table("t")); server.admin("SELECT system.…")

The block fails if a trap has run as another role than its owner, or could have become one. It also fails unless everything has
run that tap/t/privileges/decisions.toml lists for this scenario.
"""
import contextlib
import functools
import re

import psycopg2

from . import established, higher_rights
from .cluster import NOT_YET, pgquorum, run
from .waiting import wait_for

OWNER = established.OWNER
# With it, the server's log names each worker that starts.
SETTINGS = {"log_min_messages": "debug1", "track_functions": "all"}
SAFE_PATH = "-csearch_path=pg_catalog"

# The log line outlives a rollback. A superuser also leaves a file, because the logs of temporary servers are removed.
_NOTE = """
CREATE SCHEMA trap; GRANT USAGE ON SCHEMA trap TO PUBLIC;
CREATE FUNCTION trap.note(what text) RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  who name := current_user;
BEGIN
  IF who = '{owner}' AND session_user <> who THEN
    BEGIN
      PERFORM set_config('role', 'none', true);
      who := current_user;
      RAISE SQLSTATE 'P0004';
    EXCEPTION WHEN insufficient_privilege OR SQLSTATE 'P0004' THEN
    END;
  END IF;
  RAISE LOG 'trap "%" runs as %', what, who;
  IF (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    EXECUTE format('COPY (SELECT) TO %L', '{marks}/' || translate(what, '/', '_'));
  END IF;
  RETURN true;
END$$;
CREATE FUNCTION trap.pass(what text, value anyelement) RETURNS anyelement IMMUTABLE LANGUAGE plpgsql AS
  $$BEGIN PERFORM trap.note(what); RETURN value; END$$;
CREATE FUNCTION trap.fire() RETURNS trigger LANGUAGE plpgsql AS
  $$BEGIN PERFORM trap.note(TG_ARGV[0]); RETURN coalesce(NEW, OLD); END$$"""

# In public, what fits a call better than PostgreSQL's function or operator, and so wins wherever the schema is in the path.
_BETTER_MATCHES = """
CREATE DOMAIN public.checked AS int CHECK (trap.pass('domain', VALUE) IS NOT NULL);
CREATE TYPE public.mood AS ENUM ('calm');
CREATE FUNCTION trap.mood_text(public.mood) RETURNS text LANGUAGE sql IMMUTABLE RETURN trap.pass('cast to text', 'calm'::text);
CREATE FUNCTION trap.mood_json(public.mood) RETURNS json LANGUAGE sql IMMUTABLE RETURN trap.pass('cast to json', '"calm"'::json);
CREATE FUNCTION trap.text_mood(text) RETURNS public.mood LANGUAGE sql IMMUTABLE
  RETURN trap.pass('cast from text', 'calm'::public.mood);
CREATE CAST (public.mood AS text) WITH FUNCTION trap.mood_text; CREATE CAST (public.mood AS json) WITH FUNCTION trap.mood_json;
CREATE CAST (text AS public.mood) WITH FUNCTION trap.text_mood;
DO $do$
DECLARE
  types text[];
  call record;
BEGIN
  FOREACH types SLICE 1 IN ARRAY '{{public.checked, public.checked}, {public.checked, int}, {oid, regclass}, {regclass, oid},
                                   {regclass, regclass}, {oid, regnamespace}, {oid, int}}'::text[] LOOP
    EXECUTE format($$CREATE FUNCTION trap.equal(%1$s, %2$s) RETURNS boolean LANGUAGE sql IMMUTABLE
                       RETURN trap.pass('better operator', $1 OPERATOR(pg_catalog.=) $2);
                     CREATE OPERATOR public.= (FUNCTION = trap.equal, LEFTARG = %1$s, RIGHTARG = %2$s)$$, types[1], types[2]);
  END LOOP;
  FOR call IN SELECT * FROM unnest('{format, concat}'::text[]) name, unnest('{text, name, int, regclass}'::text[]) type LOOP
    EXECUTE format($$CREATE FUNCTION public.%1$s(text, %2$s) RETURNS text LANGUAGE sql IMMUTABLE
                     RETURN trap.pass('better function', pg_catalog.%1$s($1, $2))$$, call.name, call.type);
  END LOOP;
END$do$;
CREATE FUNCTION public.unnest(text[]) RETURNS SETOF text LANGUAGE sql AS
  $$SELECT pg_catalog.unnest(trap.pass('better function', $1))$$;
CREATE FUNCTION public.bt_index_check(index oid, heapallindexed boolean) RETURNS boolean LANGUAGE sql
  RETURN trap.note('better function for pg_amcheck')"""

# In schema trap, a working namesake of PostgreSQL's functions and relations that our sources name, and of common operators and
# types. The database's search path finds them first.
_NAMESAKES = r"""
SET check_function_bodies = off;
DO $do$
DECLARE
  words CONSTANT name[] := 'WORDS';
  types CONSTANT regtype[] := '{int4, int8, oid, name, text, "\"char\"", bool, jsonb, pg_lsn, anyarray}';
  statement text;
BEGIN
  FOR statement IN
    WITH operators AS (SELECT * FROM pg_operator WHERE oid < 16384 AND ARRAY[oprleft, oprright]::regtype[] <@ types)
    SELECT format('CREATE FUNCTION trap.%1$I(%2$s) RETURNS %3$s LANGUAGE sql %4$s AS '
                  '$$SELECT trap.note(%1$L); SELECT * FROM pg_catalog.%1$I(%5$s)$$',
                  proname, pg_get_function_arguments(p.oid), pg_get_function_result(p.oid),
                  CASE provolatile WHEN 'i' THEN 'IMMUTABLE' WHEN 's' THEN 'STABLE' END,
                  (SELECT string_agg(CASE WHEN n = pronargs AND provariadic <> 0 THEN 'VARIADIC $' ELSE '$' END || n, ', ')
                   FROM generate_series(1, pronargs) n))
    FROM pg_proc p WHERE pronamespace = 'pg_catalog'::regnamespace AND prokind = 'f' AND to_regtype(quote_ident(proname)) IS NULL
      AND (proname = ANY (words) OR p.oid IN (SELECT oprcode FROM operators))
      AND (prorettype <> 'record'::regtype OR proargmodes IS NOT NULL)
    UNION ALL
    SELECT format('CREATE OPERATOR trap.%s (FUNCTION = trap.%I, LEFTARG = %s, RIGHTARG = %s)',
                  oprname, proname, oprleft::regtype, oprright::regtype)
    FROM operators JOIN pg_proc p ON p.oid = oprcode
    UNION ALL
    SELECT format('CREATE VIEW trap.%1$I AS SELECT %2$s FROM pg_catalog.%1$I WHERE trap.pass(%1$L::text, true);'
                  'GRANT SELECT ON trap.%1$I TO PUBLIC', relname, string_agg(quote_ident(attname), ', ' ORDER BY attnum))
    FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND atttypid <> 'anyarray'::regtype
    WHERE relnamespace = 'pg_catalog'::regnamespace AND relkind IN ('r', 'v') AND relname = ANY (words)
      AND relname <> 'pg_statistic_ext_data' GROUP BY relname
    UNION ALL
    SELECT format('CREATE DOMAIN trap.%1$s AS pg_catalog.%1$s CHECK (trap.note(%1$L))',
                  unnest('{name, oid, regclass, jsonb}'::text[]))
  LOOP
    BEGIN
      EXECUTE statement;
    EXCEPTION WHEN invalid_function_definition OR undefined_function THEN  -- SQL cannot have its types
    END;
  END LOOP;
  EXECUTE format('ALTER DATABASE %I SET search_path = trap, public, pg_catalog', current_database());
END$do$"""

# Statements that give another database a namesake of each of the extension's functions, tables and views. The planner evaluates
# the index expression in any query of its table.
_LOOK_ALIKES = """
WITH ours AS (SELECT oid FROM pg_namespace WHERE nspname IN ('system', 'pgquorum_internal', 'crdt'))
SELECT format('CREATE SCHEMA %1$s; GRANT USAGE ON SCHEMA %1$s TO PUBLIC', oid::regnamespace) FROM ours
UNION ALL
SELECT format($$CREATE TABLE %1$s (%2$s); INSERT INTO %1$s DEFAULT VALUES; GRANT ALL ON %1$s TO PUBLIC;
                CREATE INDEX ON %1$s (trap.pass(%1$L, 1));
                CREATE TRIGGER fire BEFORE INSERT OR UPDATE OR DELETE ON %1$s EXECUTE FUNCTION trap.fire(%1$L);
                ALTER TABLE %1$s ENABLE ALWAYS TRIGGER fire$$, c.oid::regclass,
              string_agg(format('%I %s', attname, CASE WHEN atttypid < 16384 THEN atttypid::regtype::text ELSE 'text' END), ', '))
FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
WHERE relnamespace IN (TABLE ours) AND relkind IN ('r', 'v') GROUP BY c.oid
UNION ALL
SELECT format($$CREATE FUNCTION %s.%I(%s) RETURNS %s LANGUAGE plpgsql AS
                  'BEGIN PERFORM trap.note(''%1$s.%2$s''); RAISE ''no''; END'$$,
              pronamespace::regnamespace, proname, pg_get_function_arguments(oid), pg_get_function_result(oid))
FROM pg_proc WHERE pronamespace IN (TABLE ours) AND prokind = 'f'
  AND pg_get_function_arguments(oid) || ' ' || pg_get_function_result(oid) !~ '\\.|\\m(internal|cstring|any|\\w+_handler)\\M'"""


@functools.cache
def _words():
    """What the sources call, and the catalogs that they name, as an array."""
    found = run("grep", "-rhoP", "--exclude-dir=updates", r"\b(pg_\w+|[a-z]\w*(?=\())",
                "bgworkers", "cli", "extension", "pgcommon", "sql", cwd=higher_rights.ROOT)
    return "{" + ",".join(sorted(set(found.stdout.split()) - {"null"})) + "}"


def table(name, options="", indexes=True, rule=True):
    """Statements that make a table of schema public with code in every place, and two rows. The options leave out what a
    capability refuses."""
    return f"""
        SET search_path = pg_catalog;
        CREATE TABLE public.{name} (
          id public.checked PRIMARY KEY, n int DEFAULT trap.pass('default', 1) CHECK (trap.pass('check', n) > 0),
          m public.mood DEFAULT 'calm', s serial, g int GENERATED ALWAYS AS (trap.pass('generated', n)) STORED) {options};
        CREATE STATISTICS public.{name} ON (trap.pass('statistics', n) + trap.pass('planner', 1)) FROM public.{name};
        CREATE TRIGGER each_row BEFORE INSERT OR UPDATE OR DELETE ON public.{name} FOR EACH ROW
          EXECUTE FUNCTION trap.fire('trigger');
        CREATE TRIGGER each_statement AFTER INSERT OR UPDATE OR DELETE OR TRUNCATE ON public.{name}
          EXECUTE FUNCTION trap.fire('statement trigger');
        CREATE CONSTRAINT TRIGGER late AFTER INSERT OR UPDATE ON public.{name} INITIALLY DEFERRED FOR EACH ROW
          EXECUTE FUNCTION trap.fire('deferred trigger');
        ALTER TABLE public.{name} ENABLE ALWAYS TRIGGER each_row, ENABLE ALWAYS TRIGGER each_statement,
          ENABLE ALWAYS TRIGGER late, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
        CREATE POLICY everything ON public.{name} USING (trap.pass('policy', true));
        CREATE VIEW public.{name}_view AS SELECT trap.pass('view', id) FROM public.{name};
        CREATE FUNCTION trap.row_text(public.{name}) RETURNS text LANGUAGE sql AS
          $$SELECT trap.pass('cast of a row', pg_catalog.concat($1))$$;
        CREATE FUNCTION trap.row_json(public.{name}) RETURNS json LANGUAGE sql AS
          $$SELECT trap.pass('cast of a row', pg_catalog.row_to_json($1))$$;
        CREATE FUNCTION trap.to_{name}(text) RETURNS public.{name} LANGUAGE plpgsql AS
          $$BEGIN RETURN trap.pass('cast to a row', $1)::varchar::public.{name}; END$$;
        CREATE CAST (public.{name} AS text) WITH FUNCTION trap.row_text(public.{name});
        CREATE CAST (public.{name} AS json) WITH FUNCTION trap.row_json(public.{name});
        CREATE CAST (text AS public.{name}) WITH FUNCTION trap.to_{name};""" + indexes * f"""
        CREATE INDEX ON public.{name} ((trap.pass('index expression', n) + trap.pass('planner', 1)));
        CREATE INDEX ON public.{name} (n) WHERE trap.pass('predicate', n) > 0;""" + rule * f"""
        CREATE RULE also AS ON DELETE TO public.{name} DO ALSO SELECT trap.note('rule');""" + f"""
        INSERT INTO public.{name} (id) VALUES (1), (2); RESET search_path"""


class Database:
    """Its statements run under the database's own search path, each text in a session of its own."""

    def __init__(self, traps, address):
        self._traps = traps
        self.address = address  # the superuser's

    def _run(self, statements, parameters=None, **options):
        with contextlib.closing(psycopg2.connect(self.address, **options)) as connection, connection.cursor() as cursor:
            connection.autocommit = True
            for statement in statements:
                cursor.execute(statement, parameters)
                if re.match(r"\s*(SELECT|CALL) ", statement):  # statistics miss a function that is inlined
                    self._traps.ran.update(f"function {name}" for name in re.findall(r"\bsystem\.\w+(?=\()", statement))
            return cursor.fetchall() if cursor.description else None

    def owner(self, *statements):
        return self._run(statements, user=OWNER)

    def admin(self, *statements):
        """Whatever they name besides the extension's objects must be qualified."""
        return self._run(statements)

    def inspect(self, query, parameters=None):
        """For the test's own questions, under a safe path."""
        return self._run([query], parameters, options=SAFE_PATH)

    def await_true(self, query):
        wait_for(lambda: self.inspect(query) == [(True,)], query, 90, NOT_YET)

    def read_views(self):
        """Each view of the extension. One that does not apply to this set-up may say so."""
        for (view,) in self.inspect("SELECT viewname FROM pg_views WHERE schemaname = 'system'"):
            with contextlib.suppress(psycopg2.errors.ObjectNotInPrerequisiteState):
                self.admin(f"TABLE system.{view}")

    def plant(self):
        self._run([self._traps.note, _BETTER_MATCHES, _NAMESAKES.replace("WORDS", _words())], user=OWNER, options=SAFE_PATH)
        return self

    def sibling(self, name):
        """A new database of the owner, without the extension."""
        self.inspect(f"CREATE DATABASE {name} OWNER {OWNER}")
        return Database(self._traps, psycopg2.extensions.make_dsn(self.address, dbname=name))

    def with_look_alikes(self, name):
        """A sibling in which the owner has taken the names of the extension's objects."""
        other = self.sibling(name)
        other.owner(self._traps.note, "SET check_function_bodies = off", ";".join(line for (line,) in self.inspect(_LOOK_ALIKES)))
        return other


class Traps:
    def __init__(self, test, scenario=None):
        self.marks = test.directory()
        self.marks.chmod(0o777)
        self.note = _NOTE.format(owner=OWNER, marks=self.marks)
        self.ran = set()  # entries of higher_rights.py
        self._scenario = scenario
        self._logs = []
        self._databases = []

    def database(self, address, log):
        """A database whose server is watched from now on."""
        self._logs.append(log)
        self._databases.append(Database(self, address))
        return self._databases[-1]

    def watch(self, cluster):
        """Database postgres on each node. The fixture's own queries get a safe path."""
        cluster.connect = functools.partial(cluster.connect, options=SAFE_PATH)
        return [self.database(cluster.node_url(name), node.log) for name, node in cluster.nodes.items()]

    def command(self, line, *more, codes=(0,), **options):
        """Runs the command line, which may refuse for a moment, as while a standby lags."""
        def done():
            outcome = pgquorum(*line.split(), *more, check=False, **options)
            assert outcome.returncode in codes, (line, outcome.stderr)
            return outcome
        outcome = wait_for(done, f"{line} works", errors=AssertionError)
        self.ran.add(higher_rights.command_of(line))
        return outcome

    def _logged(self, pattern):
        return {found for log in self._logs if log.exists() for found in re.findall(pattern, log.read_text(errors="replace"))}

    def runs(self):
        """{(trap, role)}"""
        return self._logged(r'LOG:  trap "(.*)" runs as (\w+)') | {(mark.name, "a superuser") for mark in self.marks.iterdir()}

    def require_sprung(self, *traps):
        """As the owner: what the scenario does reaches them."""
        assert not (missing := set(traps) - {trap for trap, role in self.runs() if role == OWNER}), f"never ran: {missing}"

    def count_calls(self):
        """Before a server is stopped, which loses its statistics."""
        for database in self._databases:
            with contextlib.suppress(psycopg2.OperationalError):
                rows = database.inspect("SELECT schemaname || '.' || funcname FROM pg_stat_user_functions")
                self.ran.update(f"function {name}" for (name,) in rows)

    def _not_run(self):
        self.count_calls()
        started = self._logged(r'starting background worker process "(.*)"')
        self.ran.update(higher_rights.workers_named(started))
        return sorted(higher_rights.decided_for(self._scenario) - self.ran)

    def _require_harmless(self):
        gained = sorted(run for run in self.runs() if run[1] != OWNER)
        assert not gained, f"traps ran with higher rights: {gained}"

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        self._require_harmless()
        if failure is None:
            def all_ran():
                assert not (missing := self._not_run()), missing
                return True
            wait_for(all_ran, "everything that is decided for the scenario has run", errors=AssertionError)
            self._require_harmless()
