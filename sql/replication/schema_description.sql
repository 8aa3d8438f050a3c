-- Multi-master: the objects that all sites share, described in a way that does not depend on the site. It leaves out what
-- extension/replication/ddl_classes.cpp classes as local.

CREATE TYPE pgquorum_internal.described_object AS (
  catalog regclass, object oid, part integer,
  relation oid,     -- the table that it is or belongs to
  definition text,  -- what every major version of PostgreSQL prints alike
  source text,      -- what only one version does
  owner oid, privileges aclitem[]
);

-- `whole`: it is in a replicated schema. Otherwise only its columns, constraints and unique indexes are shared.
CREATE FUNCTION pgquorum_internal.shared_relations(OUT relation oid, OUT whole boolean) RETURNS SETOF record
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  WITH schemas AS (SELECT n.oid FROM pgquorum_internal.replicated_schema JOIN pg_namespace n ON nspname = schema_name),
  tables AS (
    SELECT c.oid, root.relnamespace IN (TABLE schemas) AS whole, c.relispartition
    FROM pg_class c JOIN pg_class root ON root.oid = CASE WHEN c.relispartition THEN pg_partition_root(c.oid) ELSE c.oid END
    WHERE c.relkind IN ('r', 'p') AND (root.oid IN (SELECT relation FROM pgquorum_internal.replicated_table)
                                       OR root.oid IN (SELECT relation FROM pgquorum_internal.unlogged_table)))
  SELECT oid, whole FROM (SELECT oid, whole FROM tables WHERE whole OR NOT relispartition
                          UNION ALL
                          SELECT oid, true FROM pg_class WHERE relkind IN ('v', 'm', 'f', 'c', 'S') AND relnamespace IN (TABLE schemas)) r
  WHERE NOT EXISTS (SELECT FROM pg_depend d  -- an extension's, or the sequence of a local table
                    WHERE d.classid = 'pg_class'::regclass AND d.objid = r.oid
                      AND (d.deptype = 'e' OR d.deptype IN ('a', 'i') AND d.refobjsubid > 0 AND d.refobjid NOT IN (SELECT oid FROM tables)))
$$;

-- Not the order of columns, the values of sequences or replica identities, which sites may have of their own.
CREATE FUNCTION pgquorum_internal.describe_relations() RETURNS SETOF pgquorum_internal.described_object
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  WITH shared AS MATERIALIZED (SELECT c.*, whole FROM pgquorum_internal.shared_relations() JOIN pg_class c ON c.oid = relation)
  SELECT 'pg_class'::regclass, c.oid, 0, c.oid,
         concat_ws(' ', ARRAY(SELECT inhparent::regclass FROM pg_inherits WHERE inhrelid = c.oid ORDER BY inhseqno), c.reloftype::regtype,
                   CASE WHEN whole THEN concat_ws(' ', relkind, relpersistence, relrowsecurity, relforcerowsecurity,
                     ARRAY(SELECT unnest(reloptions) COLLATE "C" ORDER BY 1), (SELECT seqtypid::regtype FROM pg_sequence WHERE seqrelid = c.oid),
                     (SELECT true FROM pg_trigger WHERE tgrelid = c.oid AND tgisinternal AND tgenabled = 'D' LIMIT 1)) END),
         CASE WHEN whole THEN concat_ws(' ', pg_get_expr(relpartbound, c.oid), CASE WHEN relkind = 'p' THEN pg_get_partkeydef(c.oid) END,
                                        CASE WHEN relkind IN ('v', 'm') THEN pg_get_viewdef(c.oid) END) END,
         CASE WHEN whole THEN relowner END, CASE WHEN whole THEN relacl END
  FROM shared c
  UNION ALL
  SELECT 'pg_class'::regclass, c.oid, a.attnum, c.oid,
         concat_ws(' ', format_type(atttypid, atttypmod), attcollation::regcollation, attnotnull, attidentity, attgenerated, atthasdef),
         pg_get_expr(adbin, adrelid), CASE WHEN whole THEN relowner END, CASE WHEN whole THEN attacl END
  FROM shared c JOIN pg_attribute a ON attrelid = c.oid LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
  WHERE attnum > 0 AND NOT attisdropped AND relkind IN ('r', 'p', 'f', 'c')
  UNION ALL
  SELECT 'pg_constraint'::regclass, k.oid, 0, c.oid, concat_ws(' ', contype, condeferrable, condeferred, convalidated),
         pg_get_constraintdef(k.oid), NULL, NULL
  FROM shared c JOIN pg_constraint k ON conrelid = c.oid WHERE contype NOT IN ('n', 't') AND conparentid = 0
  UNION ALL
  SELECT 'pg_class'::regclass, indexrelid, 0, c.oid, concat_ws(' ', c.oid::regclass, indisunique, indnkeyatts),
         regexp_replace(pg_get_indexdef(indexrelid), CASE WHEN whole THEN '^.*? USING ' ELSE '^.*? USING | WITH \([^)]*\)' END, '', 'g'), NULL, NULL
  FROM shared c JOIN pg_index ON indrelid = c.oid WHERE indisvalid AND (whole OR indisunique)
  UNION ALL
  SELECT 'pg_trigger'::regclass, t.oid, 0, c.oid, concat_ws(' ', tgenabled, tgtype, tgfoid::regproc), pg_get_triggerdef(t.oid), NULL, NULL
  FROM shared c JOIN pg_trigger t ON tgrelid = c.oid WHERE whole AND NOT tgisinternal AND tgname !~ '^zz_pgquorum_'
  UNION ALL
  SELECT 'pg_rewrite'::regclass, r.oid, 0, c.oid, concat_ws(' ', ev_enabled, ev_type, is_instead), pg_get_ruledef(r.oid), NULL, NULL
  FROM shared c JOIN pg_rewrite r ON ev_class = c.oid WHERE whole AND rulename <> '_RETURN'
  UNION ALL
  SELECT 'pg_policy'::regclass, p.oid, 0, c.oid, concat_ws(' ', polcmd, polpermissive, ARRAY(SELECT unnest(polroles)::regrole::text COLLATE "C" ORDER BY 1)),
         concat(pg_get_expr(polqual, c.oid), ' CHECK ', pg_get_expr(polwithcheck, c.oid)), NULL, NULL
  FROM shared c JOIN pg_policy p ON polrelid = c.oid WHERE whole
$$;

-- Temporary objects, and those that the end of their session drops with them, such as a function of a temporary table's rows.
CREATE FUNCTION pgquorum_internal.temporary_objects(OUT catalog oid, OUT object oid) RETURNS SETOF record
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  WITH RECURSIVE dependent(catalog, object) AS (
    SELECT tableoid, oid FROM pg_namespace WHERE nspname ~ '^pg_temp_'
    UNION SELECT d.* FROM dependent,
      LATERAL (SELECT classid, objid FROM pg_depend WHERE refclassid = catalog AND refobjid = object AND objsubid = 0 OFFSET 0) d)
  TABLE dependent
$$;

-- Of kinds that are not named here, only whether they exist.
CREATE FUNCTION pgquorum_internal.describe_other_objects() RETURNS SETOF pgquorum_internal.described_object
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  WITH schemas AS (SELECT n.* FROM pgquorum_internal.replicated_schema JOIN pg_namespace n ON nspname = schema_name),
  members AS MATERIALIZED (
    SELECT classid::regclass AS catalog, objid AS object
    FROM pg_depend d WHERE refclassid = 'pg_namespace'::regclass AND refobjid IN (SELECT oid FROM schemas)
      AND classid <> ALL ('{pg_class, pg_default_acl, pg_publication_namespace}'::regclass[])
      AND NOT EXISTS (SELECT FROM pg_depend e WHERE (e.classid, e.objid) = (d.classid, d.objid) AND e.deptype IN ('e', 'i'))
      AND (classid, objid) NOT IN (SELECT tableoid, oid FROM pg_extension WHERE extname = 'pgquorum'
                                   UNION ALL SELECT * FROM pgquorum_internal.temporary_objects()
                                   UNION ALL SELECT tableoid, oid FROM pg_statistic_ext
                                   WHERE stxrelid NOT IN (SELECT relation FROM pgquorum_internal.shared_relations() WHERE whole)))
  SELECT 'pg_namespace'::regclass, oid, 0, NULL::oid, '', NULL::text, nspowner, nspacl FROM schemas
  UNION ALL
  SELECT catalog, object, 0, NULL, '', (SELECT extversion FROM pg_extension WHERE (tableoid, oid) = (catalog, object)), NULL, NULL
  FROM members WHERE catalog <> ALL ('{pg_proc, pg_type}'::regclass[])
  UNION ALL
  SELECT catalog, object, 0, NULL,
         concat_ws(' ', prokind, prorettype::regtype, proretset, provolatile, proisstrict, prosecdef, proparallel, proconfig, proargnames, prosrc),
         concat(pg_get_function_arguments(object), pg_get_function_sqlbody(object)), proowner, coalesce(proacl, acldefault('f', proowner))
  FROM members JOIN pg_proc p ON (p.tableoid, p.oid) = (catalog, object)
  UNION ALL
  SELECT 'pg_type'::regclass, t.oid, 0, NULL,
         concat_ws(' ', typtype, format_type(typbasetype, typtypmod), typnotnull,
                   ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder)),
         concat(pg_get_expr(typdefaultbin, 0), ARRAY(SELECT conname || pg_get_constraintdef(k.oid) FROM pg_constraint k
                                                     WHERE contypid = t.oid AND contype = 'c' ORDER BY conname)),
         CASE WHEN object IS NOT NULL THEN typowner END, CASE WHEN object IS NOT NULL THEN coalesce(typacl, acldefault('T', typowner)) END
  FROM pg_type t LEFT JOIN members ON (t.tableoid, t.oid) = (catalog, object)
  WHERE object IS NOT NULL OR typtype IN ('d', 'e')  -- a replicated table shares these, in whichever schema they are
    AND t.oid IN (SELECT atttypid FROM pgquorum_internal.replicated_table JOIN pg_attribute ON attrelid = relation)
  UNION ALL
  SELECT 'pg_default_acl'::regclass, oid, 0, NULL, '', NULL, defaclrole, defaclacl
  FROM pg_default_acl WHERE defaclnamespace IN (SELECT oid FROM schemas) OR defaclnamespace = 0 AND EXISTS (TABLE schemas)
$$;

-- A dump that is restored has other parentheses, casts and column aliases than its original. Literals stay as they are, except those of
-- CRDT types: each site has stamped its own.
CREATE FUNCTION pgquorum_internal.comparable_source(source text) RETURNS text
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT regexp_replace(regexp_replace(source, '''\{"([^'']|'''')*''::crdt\.', 'crdt.', 'g'),
    '(''[^'']*'')|::("[^"]*"|[\w.]+)+( varying| precision)?(\([\d,]+\))?( with(out)? time zone)?(\[\])*| AS ("[^"]*"|\w+)|[()\s]', '\1', 'g')
$$;

-- `superusers`: the first superusers of the sites' servers, which may have different names and count as one role.
CREATE FUNCTION pgquorum_internal.schema_objects(superusers text[], with_source boolean, OUT name text, OUT table_name text, OUT hash text)
RETURNS SETOF record LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off SET timezone = 'UTC'
SET datestyle = 'ISO' SET intervalstyle = 'postgres' SET extra_float_digits = 3 SET bytea_output = 'hex' SET lc_monetary = 'C'
SET standard_conforming_strings = on SET jit = off AS $$
  WITH roles AS MATERIALIZED (SELECT oid, CASE WHEN rolname <> ALL (superusers) THEN rolname::text ELSE '' END AS name FROM pg_roles)
  -- Which names need quotes depends on the major version.
  SELECT replace(CASE WHEN i.type ~ 'table$' THEN 'table' ELSE replace(i.type, 'partitioned ', '') END || ' ' || i.identity, '"', ''),
         o.relation::regclass::text,
         encode(sha256(textsend(concat_ws(' ', replace(o.definition, '"', ''),
           CASE WHEN with_source THEN pgquorum_internal.comparable_source(o.source) END, owner.name,
           ARRAY(SELECT DISTINCT concat_ws(' ', coalesce(r.name, 'PUBLIC'), privilege_type, is_grantable) COLLATE "C"
                 FROM aclexplode(nullif(o.privileges, '{}')) a LEFT JOIN roles r ON r.oid = a.grantee
                 WHERE a.grantee <> o.owner AND (with_source OR privilege_type <> 'MAINTAIN') ORDER BY 1)))), 'base64')
  FROM (SELECT * FROM pgquorum_internal.describe_relations() UNION ALL SELECT * FROM pgquorum_internal.describe_other_objects()) o
       LEFT JOIN roles owner ON owner.oid = o.owner, pg_identify_object(o.catalog, o.object, o.part) i
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.shared_relations(), pgquorum_internal.describe_relations(), pgquorum_internal.describe_other_objects(),
  pgquorum_internal.comparable_source(text), pgquorum_internal.schema_objects(text[], boolean), pgquorum_internal.temporary_objects() FROM PUBLIC;
