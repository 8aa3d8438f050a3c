-- The shape of the cluster: new nodes, roles, tags, and who streams from whom.

CREATE FUNCTION pgquorum_internal.add_node(node text, address text, role text, dry_run boolean, ttl interval)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
REVOKE ALL ON FUNCTION pgquorum_internal.add_node(text, text, text, boolean, interval) FROM PUBLIC;

CREATE FUNCTION system.add_node(node text, address text, role text DEFAULT 'follower',
                                dry_run boolean DEFAULT false, ttl interval DEFAULT '1 hour')
RETURNS text LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN CASE role WHEN 'shard' THEN pgquorum_internal.add_shard_node(node, address, dry_run)
                   ELSE pgquorum_internal.add_node(node, address, role, dry_run, ttl) END;
END
$$;
COMMENT ON FUNCTION system.add_node(text, text, text, boolean, interval) IS
  'reserves a name, an address and a role (follower, observer or witness) for a new node, and returns the command to run on its machine; the command holds a secret token. With the role shard, adds the cluster whose primary is there as a shard group';

CREATE FUNCTION system.cancel_add_node(node text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.cancel_add_node(text) IS 'ends a reservation of system.add_node() and invalidates its token';

CREATE FUNCTION system.set_node_role(node text, role text, timeout interval DEFAULT '60 seconds',
                                     dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.set_node_role(text, text, interval, boolean) IS
  'makes a follower an observer, or an observer a follower, without a restart; refused if it would cost the quorum';

CREATE FUNCTION system.set_node_tag(node text, tag text, value text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.set_node_tag(text, text, text) IS
  'sets a tag of a node, or removes it with NULL: nofailover, noloadbalance, nosync, clonefrom, replicatefrom, apply_delay, or one of your own';

REVOKE ALL ON FUNCTION system.add_node(text, text, text, boolean, interval), system.cancel_add_node(text),
  system.set_node_role(text, text, interval, boolean), system.set_node_tag(text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.add_node(text, text, text, boolean, interval), system.cancel_add_node(text),
  system.set_node_role(text, text, interval, boolean), system.set_node_tag(text, text, text) TO pgquorum_admin;

CREATE FUNCTION pgquorum_internal.expected_nodes(
  OUT node_id text, OUT address text, OUT role text, OUT expires_at timestamptz, OUT expired boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.expected_nodes() IS 'rows of system.expected_nodes';

CREATE VIEW system.expected_nodes AS SELECT * FROM pgquorum_internal.expected_nodes();
COMMENT ON VIEW system.expected_nodes IS 'nodes of system.add_node() that have not joined yet';
COMMENT ON COLUMN system.expected_nodes.expired IS 'the token is no longer valid, and the name and address are free again';

CREATE FUNCTION pgquorum_internal.node_tags(OUT node_id text, OUT tag text, OUT value text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.node_tags() IS 'rows of system.node_tags';

CREATE VIEW system.node_tags AS SELECT * FROM pgquorum_internal.node_tags();
COMMENT ON VIEW system.node_tags IS 'tags of the members, as set by system.set_node_tag()';

CREATE FUNCTION pgquorum_internal.topology(
  OUT node_id text, OUT role text, OUT upstream text, OUT replicate_from text, OUT apply_delay interval,
  OUT commit_quorum text, OUT preferred boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.topology() IS 'rows of system.topology';

CREATE VIEW system.topology AS SELECT * FROM pgquorum_internal.topology();
COMMENT ON VIEW system.topology IS 'for each member: its role, the node it streams from, and whether commits wait for it';
COMMENT ON COLUMN system.topology.role IS 'follower (the primary too), observer or witness';
COMMENT ON COLUMN system.topology.upstream IS 'the node that it receives WAL from now; NULL if it receives none';
COMMENT ON COLUMN system.topology.replicate_from IS 'the node that its tag replicatefrom names';
COMMENT ON COLUMN system.topology.commit_quorum IS
  'primary; synchronous: it acknowledges commits; potential: a data voter that commits do not wait for now; reserve: used only if too few others work; none';
COMMENT ON COLUMN system.topology.preferred IS 'pgquorum.preferred_standbys names it';

REVOKE ALL ON FUNCTION pgquorum_internal.expected_nodes(), pgquorum_internal.node_tags(),
  pgquorum_internal.topology() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.expected_nodes(), pgquorum_internal.node_tags(),
  pgquorum_internal.topology() TO pgquorum_monitor;
REVOKE ALL ON system.expected_nodes, system.node_tags, system.topology FROM PUBLIC;
GRANT SELECT ON system.expected_nodes, system.node_tags, system.topology TO pgquorum_monitor;
