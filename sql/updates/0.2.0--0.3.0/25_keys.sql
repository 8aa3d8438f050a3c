-- verify_keyless() takes its place.
DROP FUNCTION pgquorum_internal.verify_insert_only(regclass, interval);
-- Its last argument has another name and meaning.
DROP FUNCTION pgquorum_internal.add_tables(pgquorum_internal.replication_group, regclass[], pgquorum_internal.table_rules, boolean);
-- They have another argument.
DROP FUNCTION pgquorum_internal.default_rules(regclass), pgquorum_internal.enroll_table(regclass);
