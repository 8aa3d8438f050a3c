-- The library does their work itself.
DROP FUNCTION pgquorum_internal.note_truncate(), pgquorum_internal.without_concurrently(text);
