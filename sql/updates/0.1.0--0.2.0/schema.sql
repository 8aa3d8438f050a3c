-- Adding tables and joining a replication group.

ALTER TABLE pgquorum_internal.replicated_table ADD requires_key boolean NOT NULL DEFAULT true;
