-- Tables that were added with insert_only => true stay so. Those of replicated schemas had no choice.
INSERT INTO pgquorum_internal.changeable_table
SELECT r.relation, false FROM pgquorum_internal.replicated_table r JOIN pg_catalog.pg_class c ON c.oid = r.relation
WHERE NOT r.requires_key AND NOT pgquorum_internal.in_replicated_schema(c.relnamespace) AND NOT pgquorum_internal.has_primary_key(c.oid);
