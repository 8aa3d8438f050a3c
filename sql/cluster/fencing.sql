-- Fences, the agents that switch a node's power, and watchdogs.

CREATE FUNCTION system.fence_node(node text, reason text DEFAULT NULL, method text DEFAULT NULL,
  timeout interval DEFAULT '20 minutes', dry_run boolean DEFAULT false, force boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.fence_node(text, text, text, interval, boolean, boolean) IS
  'cuts a node off from clients and WAL, or powers it off; a primary fails over first';

CREATE FUNCTION system.unfence_node(node text, timeout interval DEFAULT '7 minutes', dry_run boolean DEFAULT false,
  power_on boolean DEFAULT true)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.unfence_node(text, interval, boolean, boolean) IS
  'lifts a fence, and powers the node on if the fence powered it off';

CREATE FUNCTION system.confirm_fence(node text, dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.confirm_fence(text, boolean) IS
  'declares that a fenced node''s machine is off, so that a failover that waits for it goes on';

CREATE FUNCTION system.check_fence_agent(node text, timeout interval DEFAULT '7 minutes')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.check_fence_agent(text, interval) IS
  'asks a node''s fence agent, from this machine, whether the power is on or off';

REVOKE ALL ON FUNCTION system.fence_node(text, text, text, interval, boolean, boolean),
  system.unfence_node(text, interval, boolean, boolean), system.confirm_fence(text, boolean),
  system.check_fence_agent(text, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.fence_node(text, text, text, interval, boolean, boolean),
  system.unfence_node(text, interval, boolean, boolean), system.confirm_fence(text, boolean),
  system.check_fence_agent(text, interval) TO pgquorum_admin;

-- Granted to no role: the servers run the command.

CREATE FUNCTION system.set_fence_agent(node text, command text, options text[] DEFAULT '{}', secret text[] DEFAULT '{}')
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_secret_command';
COMMENT ON FUNCTION system.set_fence_agent(text, text, text[], text[]) IS
  'sets the shell command that switches a node''s power, and the name=value options that it reads; for superusers';

CREATE FUNCTION system.drop_fence_agent(node text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.drop_fence_agent(text) IS 'removes a node''s fence agent; for superusers';

REVOKE ALL ON FUNCTION system.set_fence_agent(text, text, text[], text[]), system.drop_fence_agent(text) FROM PUBLIC;

CREATE FUNCTION pgquorum_internal.fences(
  OUT node_id text, OUT method text, OUT state text, OUT verified boolean, OUT fenced_at timestamptz, OUT fenced_by text,
  OUT reason text, OUT verified_at timestamptz, OUT verified_by text, OUT attempts integer, OUT error text,
  OUT confirmed_by_hand boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.fences() IS 'fences as this node has applied them';

CREATE VIEW system.fences AS
SELECT node_id, method, state, verified, fenced_at, fenced_by, reason, verified_at, verified_by, attempts, error, confirmed_by_hand
FROM pgquorum_internal.fences();
COMMENT ON VIEW system.fences IS 'the nodes that are fenced';
COMMENT ON COLUMN system.fences.method IS 'network_isolation or power_management';
COMMENT ON COLUMN system.fences.state IS 'pending, fenced or failed';
COMMENT ON COLUMN system.fences.verified IS 'the node has confirmed its isolation, or it was seen to be off';
COMMENT ON COLUMN system.fences.fenced_by IS 'the role that asked; NULL for a failover';
COMMENT ON COLUMN system.fences.verified_by IS 'a node, or the role that called system.confirm_fence()';
COMMENT ON COLUMN system.fences.attempts IS 'attempts to power the node off';
COMMENT ON COLUMN system.fences.error IS 'why the last attempt failed';

CREATE FUNCTION pgquorum_internal.watchdogs(
  OUT node_id text, OUT mode text, OUT timeout_ms integer, OUT usable boolean, OUT armed boolean, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.watchdogs() IS 'watchdogs of the data nodes as this node knows them';

CREATE VIEW system.watchdogs AS SELECT node_id, mode, timeout_ms, usable, armed, problem FROM pgquorum_internal.watchdogs();
COMMENT ON VIEW system.watchdogs IS 'the watchdog device of each data node';
COMMENT ON COLUMN system.watchdogs.usable IS 'NULL while the mode is off, and until the node has looked';
COMMENT ON COLUMN system.watchdogs.armed IS 'NULL if the node does not answer';

REVOKE ALL ON FUNCTION pgquorum_internal.fences(), pgquorum_internal.watchdogs() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fences(), pgquorum_internal.watchdogs() TO pgquorum_monitor;
REVOKE ALL ON system.fences, system.watchdogs FROM PUBLIC;
GRANT SELECT ON system.fences, system.watchdogs TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.fence_agents(OUT node_id text, OUT command text, OUT options text[], OUT secret_options text[])
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.fence_agents() IS 'fence agents as this node has applied them';

CREATE VIEW system.fence_agents AS SELECT node_id, command, options, secret_options FROM pgquorum_internal.fence_agents();
COMMENT ON VIEW system.fence_agents IS 'the fence agent of each member';
COMMENT ON COLUMN system.fence_agents.command IS 'NULL if the node has none';
COMMENT ON COLUMN system.fence_agents.secret_options IS 'names of the options whose values are hidden';

REVOKE ALL ON FUNCTION pgquorum_internal.fence_agents() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fence_agents() TO pgquorum_admin;
REVOKE ALL ON system.fence_agents FROM PUBLIC;
GRANT SELECT ON system.fence_agents TO pgquorum_admin;
