SELECT pgquorum_internal.shard_record_identity() FROM pgquorum_internal.shard_binding;
