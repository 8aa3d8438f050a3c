ALTER TABLE pgquorum_internal.replicated_sequence ADD block bigint NOT NULL DEFAULT 1, ADD phase bigint NOT NULL DEFAULT 0;
DROP FUNCTION pgquorum_internal.own_value(bigint);
