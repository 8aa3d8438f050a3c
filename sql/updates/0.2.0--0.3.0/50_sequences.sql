ALTER TABLE pgquorum_internal.replicated_sequence
  ADD COLUMN reserved_for integer, ADD COLUMN reserved_below bigint, ADD COLUMN is_open boolean NOT NULL DEFAULT false;
