-- Multi-master: how changes come from this site to others. Their workers call these.

CREATE FUNCTION pgquorum_internal.peer_position(site_id integer, is_new boolean) RETURNS pg_lsn
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgquorum_peer_position';
COMMENT ON FUNCTION pgquorum_internal.peer_position(integer, boolean) IS
  'position from which on this site keeps its changes for another one; makes one for a new site; null: nothing is kept';

CREATE PROCEDURE pgquorum_internal.send_changes(record_version integer, own_site_id integer, site_id integer, from_lsn pg_lsn)
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_send_changes';
COMMENT ON PROCEDURE pgquorum_internal.send_changes(integer, integer, integer, pg_lsn) IS
  'sends this site''s changes to another one, as long as it listens';

CREATE FUNCTION pgquorum_internal.senders(OUT pid integer, OUT relation oid, OUT sent bigint, OUT received bigint,
  OUT durable bigint, OUT sent_bytes bigint, OUT received_us bigint, OUT durable_us bigint, OUT applied_us bigint) RETURNS SETOF record
LANGUAGE c VOLATILE PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_senders';
COMMENT ON FUNCTION pgquorum_internal.senders() IS 'status reported by the sender processes; a lag of -1 is unknown';

CREATE FUNCTION pgquorum_internal.stream_stall(stage text, site_id integer) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_stream_stall';
COMMENT ON FUNCTION pgquorum_internal.stream_stall(text, integer) IS 'why stage decode (site 0), send or apply stands still; NULL: it does not';

CREATE FUNCTION pgquorum_internal.outbound_stall(site_id integer) RETURNS text
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT coalesce(pgquorum_internal.stream_stall('decode', 0), pgquorum_internal.stream_stall('send', site_id)) $$;

-- Who holds the locks that an apply worker or its parallel workers wait for, as the end of a sentence.
CREATE FUNCTION pgquorum_internal.blockers_of(worker integer) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT ': it waits for a lock of ' || string_agg(DISTINCT CASE b WHEN 0 THEN 'a prepared transaction' ELSE 'process ' || b::text END, ', ')
  FROM pg_stat_activity a, unnest(pg_blocking_pids(a.pid)) b
  WHERE a.pid = worker OR a.backend_type = 'pgquorum replication applier' AND a.datname = current_database()
$$;

-- A standby has none: an unlogged table cannot even be named there, but where the statement is planned when it runs.
CREATE FUNCTION pgquorum_internal.reported_activity() RETURNS SETOF pgquorum_internal.replication_activity
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  a pgquorum_internal.replication_activity;
  stall text;
BEGIN
  IF pg_is_in_recovery() THEN
    RETURN;
  END IF;
  FOR a IN SELECT * FROM pgquorum_internal.replication_activity LOOP
    stall := pgquorum_internal.stream_stall('apply', a.site_id);
    IF stall IS NOT NULL AND (a.state = 'streaming' OR a.state = 'connecting' AND a.last_error IS NULL) THEN
      a.state := replace(a.state, 'streaming', 'stalled');
      a.last_error := concat(stall, pgquorum_internal.blockers_of(a.pid));
    END IF;
    RETURN NEXT a;
  END LOOP;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.reported_activity() IS 'last status reported by the apply workers, unless they have stalled since';

CREATE FUNCTION pgquorum_internal.spool_state(OUT decoded_lsn pg_lsn, OUT spooled_bytes bigint, OUT write_delay_ms integer)
LANGUAGE c VOLATILE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_spool_state';
COMMENT ON FUNCTION pgquorum_internal.spool_state() IS 'status reported by the decoder process';

CREATE VIEW system.replication_spool AS
SELECT * FROM pgquorum_internal.spool_state() WHERE decoded_lsn IS NOT NULL;
COMMENT ON VIEW system.replication_spool IS 'changes of this site that are kept for the others; no row: nothing is captured';
COMMENT ON COLUMN system.replication_spool.decoded_lsn IS 'position up to which changes can be sent';
COMMENT ON COLUMN system.replication_spool.spooled_bytes IS 'on disk, compressed; pgquorum.replication_spool_size is the most';
COMMENT ON COLUMN system.replication_spool.write_delay_ms IS
  'how long each commit of replicated rows waits, as connected sites take changes too slowly; 0: not at all';
GRANT SELECT ON system.replication_spool TO pgquorum_monitor;

-- Written by the worker that opens a spool (bgworkers/replication/send/spool_repairs.h).
CREATE TABLE pgquorum_internal.spool_repair (
  detected_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  site_id integer,
  file text NOT NULL,
  problem text NOT NULL,
  lost_lsn pg_lsn
);
ALTER TABLE pgquorum_internal.spool_repair REPLICA IDENTITY FULL;

CREATE VIEW system.replication_spool_repairs AS
SELECT detected_at, site_id, file, problem, lost_lsn FROM pgquorum_internal.spool_repair;
COMMENT ON VIEW system.replication_spool_repairs IS 'one row for each damaged, short or missing file that this site has found in its spools';
COMMENT ON COLUMN system.replication_spool_repairs.site_id IS 'the site whose changes the file held; NULL: this one';
COMMENT ON COLUMN system.replication_spool_repairs.file IS 'path in the data directory';
COMMENT ON COLUMN system.replication_spool_repairs.lost_lsn IS
  'a site that had not applied this site''s changes up to here must call system.resume_replication_site(); NULL: nothing was lost';
GRANT SELECT ON system.replication_spool_repairs TO pgquorum_monitor;

REVOKE ALL ON FUNCTION pgquorum_internal.peer_position(integer, boolean), pgquorum_internal.senders(), pgquorum_internal.reported_activity(),
  pgquorum_internal.spool_state() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.senders(), pgquorum_internal.reported_activity(), pgquorum_internal.spool_state() TO pgquorum_monitor;
REVOKE ALL ON FUNCTION pgquorum_internal.stream_stall(text, integer), pgquorum_internal.outbound_stall(integer),
  pgquorum_internal.blockers_of(integer) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.outbound_stall(integer) TO pgquorum_monitor;
REVOKE ALL ON PROCEDURE pgquorum_internal.send_changes(integer, integer, integer, pg_lsn) FROM PUBLIC;

-- The server shows origins to superusers only, also through a view.
CREATE FUNCTION pgquorum_internal.applied_of(site integer) RETURNS pg_lsn
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT remote_lsn FROM pg_replication_origin_status WHERE external_id = pgquorum_internal.slot_name(site));
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.applied_of(integer) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.applied_of(integer) TO pgquorum_monitor;

CREATE VIEW system.replication_peers AS
SELECT s.site_id, CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN coalesce(a.state, 'starting') END AS state, a.last_error, a.transactions, a.row_changes, a.conflicts, a.repeats,
       (SELECT count(*) FROM pgquorum_internal.dead_letter d WHERE d.remote_site_id = s.site_id) AS dead_letters,
       pgquorum_internal.applied_of(s.site_id) AS applied_lsn, a.reported_at,
       coalesce(sl.active, false) AS sending, coalesce(sl.wal_status = 'lost', false) AS parked,
       '0/0'::pg_lsn + w.sent AS sent_lsn, '0/0'::pg_lsn + w.received AS received_lsn,
       '0/0'::pg_lsn + w.durable AS durable_lsn, acknowledged_lsn,
       CASE WHEN NOT pg_catalog.pg_is_in_recovery()
            THEN pg_catalog.pg_wal_lsn_diff(pg_catalog.pg_current_wal_lsn(), acknowledged_lsn)::bigint END AS unacknowledged_bytes,
       w.sent_bytes, round(nullif(w.applied_us, -1) / 1000.0, 3) AS send_lag_ms, a.clock_ahead_ms,
       round(nullif(w.received_us, -1) / 1000.0, 3) AS received_lag_ms, round(nullif(w.durable_us, -1) / 1000.0, 3) AS durable_lag_ms
FROM pgquorum_internal.replication_site s
     CROSS JOIN LATERAL (SELECT oid FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database()) db
     LEFT JOIN pgquorum_internal.reported_activity() a USING (site_id)
     LEFT JOIN pg_catalog.pg_replication_slots sl ON sl.slot_name = pg_catalog.format('pgquorum_%s_%s', db.oid, s.site_id)
     CROSS JOIN LATERAL (SELECT nullif(sl.confirmed_flush_lsn, '0/1')) k(acknowledged_lsn)  -- kNothingApplied
     LEFT JOIN pgquorum_internal.senders() w ON w.pid = sl.active_pid;
COMMENT ON VIEW system.replication_peers IS 'one row for each other site: replication status in both directions';
COMMENT ON COLUMN system.replication_peers.state IS
  'starting, connecting, streaming, stalled (no progress for 5 s, or a process has exited), copying (this site joins, or that one has failed over, and its rows are taken), parked (its clock is ahead of ours), clock ahead (by more than pgquorum.replication_clock_limit: its changes are not taken), retrying (a transaction failed), slot lost (it no longer keeps what this site lacks) or diverged (its new primary lacks what this site has); NULL on a standby';
COMMENT ON COLUMN system.replication_peers.last_error IS 'why it is not streaming';
COMMENT ON COLUMN system.replication_peers.transactions IS 'applied here since the worker started';
COMMENT ON COLUMN system.replication_peers.row_changes IS 'in these transactions';
COMMENT ON COLUMN system.replication_peers.conflicts IS 'since the worker started; system.replication_totals counts all';
COMMENT ON COLUMN system.replication_peers.repeats IS
  'transactions rolled back and retried since the worker started, because of lock conflicts or errors';
COMMENT ON COLUMN system.replication_peers.dead_letters IS 'dead letters from that site that have not been discarded';
COMMENT ON COLUMN system.replication_peers.applied_lsn IS 'position of that site up to which its changes are applied here';
COMMENT ON COLUMN system.replication_peers.reported_at IS 'time of the worker''s last report; it reports on every change';
COMMENT ON COLUMN system.replication_peers.sending IS 'that site is connected and receives';
COMMENT ON COLUMN system.replication_peers.parked IS
  'unapplied changes for that site exceeded pgquorum.replication_spool_size, or were damaged: none are retained for it until it calls '
  'system.resume_replication_site()';
COMMENT ON COLUMN system.replication_peers.sent_lsn IS 'position here up to which changes were sent to that site';
COMMENT ON COLUMN system.replication_peers.received_lsn IS 'local position up to which that site last reported receiving changes';
COMMENT ON COLUMN system.replication_peers.durable_lsn IS
  'local position up to which that site has flushed changes to disk, applied or not';
COMMENT ON COLUMN system.replication_peers.acknowledged_lsn IS 'position here up to which that site has applied durably; NULL until it has said so, as while it copies this site''s rows';
COMMENT ON COLUMN system.replication_peers.unacknowledged_bytes IS 'WAL written here since';
COMMENT ON COLUMN system.replication_peers.sent_bytes IS 'on the wire, since that site connected';
COMMENT ON COLUMN system.replication_peers.send_lag_ms IS
  'time from sending a change until it is acknowledged as durably applied: the latest measurement, or the current wait if longer';
COMMENT ON COLUMN system.replication_peers.received_lag_ms IS 'time from sending a change until that site reported receiving it';
COMMENT ON COLUMN system.replication_peers.durable_lag_ms IS 'time from sending a change until that site reported it flushed';
COMMENT ON COLUMN system.replication_peers.clock_ahead_ms IS
  'that site''s clock minus this one''s, minus the message delay; updated when it changes by 100 ms';
REVOKE ALL ON system.replication_peers FROM PUBLIC;
GRANT SELECT ON system.replication_peers TO pgquorum_monitor;
