-- Adding tables and joining a replication group.

ALTER TABLE pgquorum_internal.replicated_table ADD requires_key boolean NOT NULL DEFAULT true;

-- These have new arguments.
DROP FUNCTION system.add_replicated_table(text, regclass, text, boolean, integer, regproc, boolean, text, text),
  system.join_replication_group(text, text, text), pgquorum_internal.register_joining(text, text, pgquorum_internal.table_rules, text, jsonb),
  pgquorum_internal.reference_condition(oid, smallint[], oid, smallint[], json);
