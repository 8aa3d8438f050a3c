-- Actions on the cluster. Each works on every member, standbys included.

CREATE FUNCTION system.failover(target text DEFAULT NULL, timeout interval DEFAULT '60 seconds',
                                dry_run boolean DEFAULT false)
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT dry_run THEN
    RETURN pgquorum_internal.failover(target, timeout);
  END IF;
  RETURN pgquorum_internal.failover(target, timeout, dry_run);
END
$$;
COMMENT ON FUNCTION system.failover(text, interval, boolean) IS
  'planned switchover to the target, or to the best node: refused with a reason when it is not safe; returns when the new primary serves or, called on the primary, when the switchover is committed';

CREATE FUNCTION system.force_failover(target text DEFAULT NULL, accept_loss boolean DEFAULT false, timeout interval DEFAULT '60 seconds',
                                      dry_run boolean DEFAULT false)
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT dry_run THEN
    RETURN pgquorum_internal.force_failover(target, accept_loss, timeout);
  END IF;
  RETURN pgquorum_internal.force_failover(target, accept_loss, timeout, dry_run);
END
$$;
COMMENT ON FUNCTION system.force_failover(text, boolean, interval, boolean) IS
  'failover without the checks of health and lag; with accept_loss also without a full quorum, which may lose acknowledged commits';

CREATE FUNCTION system.create_join_token(ttl interval DEFAULT '1 hour')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_create_join_token';
COMMENT ON FUNCTION system.create_join_token(interval) IS 'a token with which one node may join the cluster once';

CREATE FUNCTION system.create_join_token(ttl interval, uses integer)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_create_join_token';
COMMENT ON FUNCTION system.create_join_token(interval, integer) IS 'a token with which up to 16 nodes may join the cluster';
REVOKE ALL ON FUNCTION system.create_join_token(interval, integer) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.create_join_token(interval, integer) TO pgquorum_admin;

CREATE FUNCTION system.remove_member(node text, timeout interval DEFAULT '60 seconds',
                                     dry_run boolean DEFAULT false)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT dry_run THEN
    PERFORM pgquorum_internal.remove_member(node, timeout);
  ELSE
    RAISE NOTICE '%', pgquorum_internal.remove_member(node, timeout, dry_run);
  END IF;
END
$$;
COMMENT ON FUNCTION system.remove_member(text, interval, boolean) IS
  'takes a node out of the cluster for good; refused for the primary';

CREATE FUNCTION system.restart_node(node text, timeout interval DEFAULT '60 seconds',
                                    dry_run boolean DEFAULT false)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT dry_run THEN
    PERFORM pgquorum_internal.restart_node(node, timeout);
  ELSE
    RAISE NOTICE '%', pgquorum_internal.restart_node(node, timeout, dry_run);
  END IF;
END
$$;
COMMENT ON FUNCTION system.restart_node(text, interval, boolean) IS
  'restarts the server of a standby, a witness or an observer, and returns when it is up again; refused where writes would stop';

CREATE FUNCTION system.set_priority(node text, priority integer)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_set_priority';
COMMENT ON FUNCTION system.set_priority(text, integer) IS
  'priority of a node as primary, 0 to 100: higher is preferred, 0 only if no other can lead';

CREATE FUNCTION system.pause_failover()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_pause_failover';
COMMENT ON FUNCTION system.pause_failover() IS 'no automatic failover until system.resume_failover(); planned ones still work';

CREATE FUNCTION system.resume_failover()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_resume_failover';
COMMENT ON FUNCTION system.resume_failover() IS 'ends system.pause_failover()';

REVOKE ALL ON FUNCTION system.failover(text, interval, boolean), system.force_failover(text, boolean, interval, boolean),
  system.create_join_token(interval), system.remove_member(text, interval, boolean), system.set_priority(text, integer),
  system.restart_node(text, interval, boolean), system.pause_failover(), system.resume_failover() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.failover(text, interval, boolean), system.restart_node(text, interval, boolean),
  system.pause_failover(), system.resume_failover() TO pgquorum_operator;
GRANT EXECUTE ON FUNCTION system.force_failover(text, boolean, interval, boolean), system.create_join_token(interval),
  system.remove_member(text, interval, boolean), system.set_priority(text, integer) TO pgquorum_admin;

-- The commands of release 0.1.0 that have since got the argument dry_run. A standby may run these definitions on
-- the library of that release, whose functions would ignore the argument and act. So the function in schema system
-- chooses between the released C function and one for the dry run, which that library does not have.

CREATE FUNCTION pgquorum_internal.failover(target text DEFAULT NULL, timeout interval DEFAULT '60 seconds')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_failover';
COMMENT ON FUNCTION pgquorum_internal.failover(text, interval) IS 'carries out system.failover()';
CREATE FUNCTION pgquorum_internal.failover(target text, timeout interval, dry_run boolean)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.failover(text, interval, boolean) IS 'the dry run of system.failover()';
REVOKE ALL ON FUNCTION pgquorum_internal.failover(text, interval),
  pgquorum_internal.failover(text, interval, boolean) FROM PUBLIC;

CREATE FUNCTION pgquorum_internal.force_failover(target text DEFAULT NULL, accept_loss boolean DEFAULT false,
    timeout interval DEFAULT '60 seconds')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_force_failover';
COMMENT ON FUNCTION pgquorum_internal.force_failover(text, boolean, interval) IS 'carries out system.force_failover()';
CREATE FUNCTION pgquorum_internal.force_failover(target text, accept_loss boolean, timeout interval, dry_run boolean)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.force_failover(text, boolean, interval, boolean) IS 'the dry run of system.force_failover()';
REVOKE ALL ON FUNCTION pgquorum_internal.force_failover(text, boolean, interval),
  pgquorum_internal.force_failover(text, boolean, interval, boolean) FROM PUBLIC;

CREATE FUNCTION pgquorum_internal.remove_member(node text, timeout interval DEFAULT '60 seconds')
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_remove_member';
COMMENT ON FUNCTION pgquorum_internal.remove_member(text, interval) IS 'carries out system.remove_member()';
CREATE FUNCTION pgquorum_internal.remove_member(node text, timeout interval, dry_run boolean)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.remove_member(text, interval, boolean) IS 'the dry run of system.remove_member()';
REVOKE ALL ON FUNCTION pgquorum_internal.remove_member(text, interval),
  pgquorum_internal.remove_member(text, interval, boolean) FROM PUBLIC;

CREATE FUNCTION pgquorum_internal.restart_node(node text, timeout interval DEFAULT '60 seconds')
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_restart_node';
COMMENT ON FUNCTION pgquorum_internal.restart_node(text, interval) IS 'carries out system.restart_node()';
CREATE FUNCTION pgquorum_internal.restart_node(node text, timeout interval, dry_run boolean)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.restart_node(text, interval, boolean) IS 'the dry run of system.restart_node()';
REVOKE ALL ON FUNCTION pgquorum_internal.restart_node(text, interval),
  pgquorum_internal.restart_node(text, interval, boolean) FROM PUBLIC;
