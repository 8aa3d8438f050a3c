ALTER TABLE pgquorum_internal.ddl_table ADD sent_changes bytea NOT NULL DEFAULT '';
DROP FUNCTION pgquorum_internal.local_tables();
