-- The only way to take a table off the list of those that pg_dump dumps.
ALTER EXTENSION pgquorum DROP TABLE pgquorum_internal.folded_site;
ALTER EXTENSION pgquorum ADD TABLE pgquorum_internal.folded_site;
