-- Fusion indexes depend on their access method, so that DROP EXTENSION drops them first.
INSERT INTO pg_catalog.pg_depend (classid, objid, objsubid, refclassid, refobjid, refobjsubid, deptype)
SELECT c.tableoid, c.oid, 0, a.tableoid, a.oid, 0, 'n'
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_am a ON a.oid = c.relam
WHERE a.amname = 'fusion_btree'
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend d WHERE d.classid = c.tableoid AND d.objid = c.oid AND d.refclassid = a.tableoid);
