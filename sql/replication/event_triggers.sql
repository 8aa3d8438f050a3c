-- Multi-master: its event triggers are disabled until the database first enters a group. While any is enabled, PostgreSQL collects
-- the commands and dropped objects of every schema change.
--
-- A schema change that began without them must not meet a replicated table. So it holds a lock on replication_group, for which
-- creating or joining a group waits (extension/replication/ddl_targets.cpp).

CREATE FUNCTION pgquorum_internal.enable_event_triggers() RETURNS trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.check_trigger_names(0);
  ALTER EVENT TRIGGER pgquorum_drops ENABLE ALWAYS;
  ALTER EVENT TRIGGER pgquorum_rewrites ENABLE ALWAYS;
  ALTER EVENT TRIGGER pgquorum_partitions ENABLE ALWAYS;
  ALTER EVENT TRIGGER pgquorum_sequences ENABLE ALWAYS;
  ALTER EVENT TRIGGER pgquorum_guards ENABLE;
  RETURN NULL;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.enable_event_triggers() FROM PUBLIC;

-- The update script runs this too. A site keeps its event triggers, and takes no lock here: it could deadlock with the workers.
-- Sizes are asked for because no snapshot hides them.
DO $$
BEGIN
  IF pg_catalog.pg_relation_size('pgquorum_internal.replication_group') > 0 THEN
    RETURN;
  END IF;
  CREATE TRIGGER enable_event_triggers BEFORE INSERT ON pgquorum_internal.replication_group
  EXECUTE FUNCTION pgquorum_internal.enable_event_triggers();
  ALTER TABLE pgquorum_internal.replication_group ENABLE ALWAYS TRIGGER enable_event_triggers;
  -- Again, under the lock of those statements.
  IF 0 = ALL (SELECT pg_catalog.pg_relation_size(('pgquorum_internal.' || name)::pg_catalog.regclass)
              FROM pg_catalog.unnest('{replication_group, replicated_table, replicated_sequence}'::text[]) name) THEN
    ALTER EVENT TRIGGER pgquorum_drops DISABLE;
    ALTER EVENT TRIGGER pgquorum_rewrites DISABLE;
    ALTER EVENT TRIGGER pgquorum_partitions DISABLE;
    ALTER EVENT TRIGGER pgquorum_sequences DISABLE;
    ALTER EVENT TRIGGER pgquorum_guards DISABLE;
  END IF;
END
$$;
