-- Multi-master: how changes come from this site to others. Their workers call these.

CREATE FUNCTION pgquorum_internal.peer_position(site_id integer, is_new boolean) RETURNS pg_lsn
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_peer_position';
COMMENT ON FUNCTION pgquorum_internal.peer_position(integer, boolean) IS
  'position from which on this site keeps its changes for another one; makes one for a new site; null: nothing is kept';

CREATE PROCEDURE pgquorum_internal.send_changes(record_version integer, own_site_id integer, site_id integer, from_lsn pg_lsn)
LANGUAGE c AS '$libdir/pgquorum_replication', 'pgquorum_send_changes';
COMMENT ON PROCEDURE pgquorum_internal.send_changes(integer, integer, integer, pg_lsn) IS
  'sends this site''s changes to another one, as long as it listens';

CREATE FUNCTION pgquorum_internal.senders(OUT pid integer, OUT relation oid, OUT sent bigint, OUT received bigint,
  OUT durable bigint, OUT sent_bytes bigint, OUT received_us bigint, OUT durable_us bigint, OUT applied_us bigint) RETURNS SETOF record
LANGUAGE c VOLATILE PARALLEL RESTRICTED AS '$libdir/pgquorum_replication', 'pgquorum_senders';
COMMENT ON FUNCTION pgquorum_internal.senders() IS 'status reported by the sender processes; a lag of -1 is unknown';
-- A standby has none: an unlogged table cannot even be named there, but where the statement is planned when it runs.
CREATE FUNCTION pgquorum_internal.reported_activity() RETURNS SETOF pgquorum_internal.replication_activity
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pg_is_in_recovery() THEN
    RETURN QUERY SELECT * FROM pgquorum_internal.replication_activity;
  END IF;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.reported_activity() IS 'last status reported by the apply workers';

CREATE FUNCTION pgquorum_internal.spool_state(OUT decoded_lsn pg_lsn, OUT spooled_bytes bigint, OUT write_delay_ms integer)
LANGUAGE c VOLATILE PARALLEL SAFE AS '$libdir/pgquorum_replication', 'pgquorum_spool_state';
COMMENT ON FUNCTION pgquorum_internal.spool_state() IS 'status reported by the decoder process';

CREATE VIEW system.replication_spool AS
SELECT * FROM pgquorum_internal.spool_state() WHERE decoded_lsn IS NOT NULL;
COMMENT ON VIEW system.replication_spool IS 'changes of this site that are kept for the others; no row: nothing is captured';
COMMENT ON COLUMN system.replication_spool.decoded_lsn IS 'position up to which changes can be sent';
COMMENT ON COLUMN system.replication_spool.spooled_bytes IS 'on disk, compressed; pgquorum.replication_spool_size is the most';
COMMENT ON COLUMN system.replication_spool.write_delay_ms IS
  'how long each commit of replicated rows waits, as connected sites take changes too slowly; 0: not at all';
GRANT SELECT ON system.replication_spool TO pgquorum_monitor;

REVOKE ALL ON FUNCTION pgquorum_internal.peer_position(integer, boolean), pgquorum_internal.senders(), pgquorum_internal.reported_activity(),
  pgquorum_internal.spool_state() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.senders(), pgquorum_internal.reported_activity(), pgquorum_internal.spool_state() TO pgquorum_monitor;
REVOKE ALL ON PROCEDURE pgquorum_internal.send_changes(integer, integer, integer, pg_lsn) FROM PUBLIC;
