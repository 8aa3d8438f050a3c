-- The hand-written start of pgquorum--0.3.0--0.4.0.sql; the build appends what it can derive (../README.md).

-- The extension's own tables are ordinary ones, whatever the user's default is.
SET LOCAL default_table_access_method = heap;
