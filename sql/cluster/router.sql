-- The router: weights, workload policies, and what this node's router is doing.

CREATE FUNCTION system.set_node_weight(node text, weight integer)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.set_node_weight(text, integer) IS 'sets a node''s share of routed reads, 0 to 1000; with 0 it gets none';

CREATE FUNCTION system.create_workload_policy(name text, workload_type text, nodes text[])
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.create_workload_policy(text, text, text[]) IS 'routes the reads of a workload, OLTP or OLAP, to these nodes';

CREATE FUNCTION system.drop_workload_policy(name text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.drop_workload_policy(text) IS 'removes a workload policy';

REVOKE ALL ON FUNCTION system.set_node_weight(text, integer), system.create_workload_policy(text, text, text[]),
  system.drop_workload_policy(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.set_node_weight(text, integer), system.create_workload_policy(text, text, text[]),
  system.drop_workload_policy(text) TO pgquorum_admin;

CREATE FUNCTION pgquorum_internal.workload_policies(OUT name text, OUT workload_type text, OUT nodes text[])
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.workload_policies() IS 'rows of system.workload_policies';

CREATE VIEW system.workload_policies AS SELECT * FROM pgquorum_internal.workload_policies();
COMMENT ON VIEW system.workload_policies IS 'the nodes that serve the routed reads of each workload';

CREATE FUNCTION pgquorum_internal.router_clients(
  OUT client_id integer, OUT user_name text, OUT database text, OUT application_name text, OUT client_addr text,
  OUT client_port integer, OUT tls boolean, OUT read_port boolean, OUT state text, OUT node_id text, OUT backend_pid integer,
  OUT pinned_by text, OUT affinity text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_router_clients';
COMMENT ON FUNCTION pgquorum_internal.router_clients() IS 'rows of system.router_clients';

CREATE VIEW system.router_clients AS
SELECT client_id, user_name, database, application_name, client_addr, client_port, tls, read_port, state, node_id, backend_pid,
       pinned_by, affinity
FROM pgquorum_internal.router_clients();
COMMENT ON VIEW system.router_clients IS 'the clients of the router on the node that runs the query';
COMMENT ON COLUMN system.router_clients.client_id IS 'the process id that the client was given; no process has it';
COMMENT ON COLUMN system.router_clients.state IS 'idle, waiting (for a server connection), active or idle in transaction';
COMMENT ON COLUMN system.router_clients.node_id IS 'where its server connection is; NULL while it has none';
COMMENT ON COLUMN system.router_clients.pinned_by IS 'why it keeps its server connection between transactions';
COMMENT ON COLUMN system.router_clients.affinity IS 'why all_instances keeps it on one instance: hot pages or schema change';

CREATE FUNCTION pgquorum_internal.router_pools(
  OUT node_id text, OUT database text, OUT user_name text, OUT purpose text, OUT connections integer, OUT idle integer,
  OUT pinned integer, OUT waiting integer, OUT last_error text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_router_pools';
COMMENT ON FUNCTION pgquorum_internal.router_pools() IS 'rows of system.router_pools';

CREATE VIEW system.router_pools AS SELECT * FROM pgquorum_internal.router_pools();
COMMENT ON VIEW system.router_pools IS 'the pools of the router on the node that runs the query';
COMMENT ON COLUMN system.router_pools.purpose IS 'write (the primary), instance (writes on a standby), split (reads of router_port) or read (router_read_port)';
COMMENT ON COLUMN system.router_pools.waiting IS 'clients that wait for one of the connections';
COMMENT ON COLUMN system.router_pools.last_error IS 'why the last login to the server failed';

CREATE FUNCTION pgquorum_internal.router_stats(
  OUT node_id text, OUT role text, OUT weight integer, OUT connections integer, OUT write_transactions bigint,
  OUT read_transactions bigint, OUT last_error text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_router_stats';
COMMENT ON FUNCTION pgquorum_internal.router_stats() IS 'rows of system.router_stats';

CREATE VIEW system.router_stats AS SELECT * FROM pgquorum_internal.router_stats();
COMMENT ON VIEW system.router_stats IS 'each data node, as the router on the node that runs the query sees and uses it';
COMMENT ON COLUMN system.router_stats.role IS 'primary, standby or unreachable';
COMMENT ON COLUMN system.router_stats.write_transactions IS 'times that a writable connection was lent, since the router started';
COMMENT ON COLUMN system.router_stats.read_transactions IS 'times that a read-only connection was lent';
COMMENT ON COLUMN system.router_stats.last_error IS 'why the node is unreachable';

REVOKE ALL ON FUNCTION pgquorum_internal.workload_policies(), pgquorum_internal.router_clients(), pgquorum_internal.router_pools(),
  pgquorum_internal.router_stats() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.workload_policies(), pgquorum_internal.router_clients(),
  pgquorum_internal.router_pools(), pgquorum_internal.router_stats() TO pgquorum_monitor;
REVOKE ALL ON system.workload_policies, system.router_clients, system.router_pools, system.router_stats FROM PUBLIC;
GRANT SELECT ON system.workload_policies, system.router_clients, system.router_pools, system.router_stats TO pgquorum_monitor;
