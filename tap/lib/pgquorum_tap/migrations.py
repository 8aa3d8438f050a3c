"""A group whose schema public is replicated and belongs to an ordinary role. The sites connect without superuser rights."""
import psycopg2

from .passwords import PASSWORD, ask_for_password
from .sites import GROUP, Sites

SITE_ROLE = f"CREATE ROLE site LOGIN PASSWORD '{PASSWORD}' IN ROLE pgquorum_site, app"

# Everything that a migration can change, as text that does not depend on the site.
CATALOG = r"""
SELECT pg_describe_object(classid, objid, 0) FROM pg_depend WHERE refobjid = 'public'::regnamespace
UNION ALL SELECT concat_ws(' ', oid::regclass, relkind, relowner::regrole, relacl, reloptions, relrowsecurity, relispopulated,
                           obj_description(oid), pg_get_viewdef(oid), pg_get_indexdef(oid), pg_get_expr(relpartbound, oid))
          FROM pg_class WHERE relnamespace = 'public'::regnamespace
UNION ALL SELECT concat_ws(' ', table_name, column_name, udt_name, is_nullable, column_default, character_maximum_length)
          FROM information_schema.columns WHERE table_schema = 'public'
UNION ALL SELECT conname || pg_get_constraintdef(oid) FROM pg_constraint WHERE connamespace = 'public'::regnamespace
UNION ALL SELECT pg_get_triggerdef(oid) || tgenabled::text FROM pg_trigger WHERE NOT tgisinternal AND tgname !~ '^zz_'
UNION ALL SELECT concat(proname, prosrc, proacl) FROM pg_proc WHERE pronamespace = 'public'::regnamespace
UNION ALL SELECT concat_ws(' ', enumtypid::regtype, enumsortorder, enumlabel) FROM pg_enum
UNION ALL SELECT p::text FROM pg_policies p
UNION ALL SELECT defaclacl::text FROM pg_default_acl
UNION ALL SELECT 'replicated ' || table_name FROM system.replicated_tables WHERE captured"""


class OwnedSchema(Sites):
    def __init__(self, nodes=2, settings=None, **arguments):
        super().__init__(nodes=nodes, settings={"max_prepared_transactions": 10, "fsync": "off", **(settings or {})}, **arguments)

    def up(self):
        ask_for_password(super().up(), "site")
        return self

    def address(self, node):
        return f"{super().address(node)} user=site password={PASSWORD}"

    def create_roles(self):
        for node in self.names():
            self.at(node, f"CREATE ROLE app LOGIN; CREATE ROLE reader; {SITE_ROLE};"
                          " ALTER SCHEMA public OWNER TO app; GRANT CREATE ON DATABASE postgres TO app")
        self.owner_role = "app"

    def ready(self):
        self.create_roles()
        self.group()
        self.at("node1", f"SELECT system.add_replicated_schema('{GROUP}', 'public')")
        return self

    def create_local_schema(self, name, *nodes):
        """At these sites or at all, but not replicated."""
        for node in nodes or self.names():
            self.at(node, f"SET pgquorum.replicate_ddl = off; CREATE SCHEMA {name} AUTHORIZATION app")

    def owner(self, node):
        """A session of the owner, in autocommit mode."""
        connection = psycopg2.connect(host="127.0.0.1", port=self.nodes[node].port, user="app", dbname="postgres")
        connection.autocommit = True
        return connection

    def migrate(self, node, *statements):
        """The owner sends each statement by itself. Returns the notices."""
        connection = self.owner(node)
        try:
            for statement in statements:
                connection.cursor().execute(statement)
            return "".join(connection.notices)
        finally:
            connection.close()

    def migration_fails(self, node, statement, state, text=""):
        """And changes nothing anywhere."""
        before = self.same_catalog()
        try:
            self.at(node, f"SET ROLE app; {statement}")
            raise AssertionError(f"not refused: {statement}")
        except psycopg2.Error as error:
            assert error.pgcode == state and text in str(error) and not error.diag.context, (statement, error.pgcode, str(error))
        assert self.same_catalog() == before, statement

    def same_catalog(self):
        first, *others = [{row for (row,) in self.at(node, CATALOG)} for node in self.names()]
        for other in others:
            assert first == other, first ^ other
        return first

    def assert_equal(self):
        """Schema and rows; and nothing was put aside or left prepared."""
        self.same_catalog()
        self.settle(*[name for (name,) in self.at("node1", "SELECT table_name FROM system.replicated_tables")])
        for node in self.names():
            assert self.at(node, "SELECT table_name, message FROM system.replication_dead_letters") == [], node
            assert self.at(node, "SELECT gid FROM pg_prepared_xacts") == [], node

    def everywhere(self, query):
        """The rows of a query, which all sites have at once."""
        first, *others = [self.at(node, query) for node in self.names()]
        assert all(other == first for other in others), (query, first, others)
        return first
