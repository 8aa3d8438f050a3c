-- Replicated data types: what single ones can do.

-- ---- counters --------------------------------------------------------------------------------------------
DO $$
DECLARE
  t text;
  op text;
  name text;
BEGIN
  FOREACH t IN ARRAY ARRAY['g_counter', 'pn_counter'] LOOP
    EXECUTE format($f$CREATE FUNCTION crdt.value(crdt.%1$I) RETURNS bigint
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_counter_value'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.value(crdt.%1$I) IS %2$L', t, 'the number that the counter shows');
    EXECUTE format('CREATE CAST (crdt.%1$I AS bigint) WITH FUNCTION crdt.value(crdt.%1$I) AS ASSIGNMENT', t);
    EXECUTE format($f$CREATE FUNCTION crdt.%1$s(bigint) RETURNS crdt.%1$I
      LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_%1$s_of'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.%1$s(bigint) IS %2$L', t, 'a new counter that shows the number');
    EXECUTE format('CREATE CAST (bigint AS crdt.%1$I) WITH FUNCTION crdt.%1$s(bigint) AS ASSIGNMENT', t);
    EXECUTE format('CREATE FUNCTION crdt.%1$s(integer) RETURNS crdt.%1$I LANGUAGE sql VOLATILE STRICT PARALLEL SAFE '
      'RETURN crdt.%1$s($1::bigint)', t);
    EXECUTE format('COMMENT ON FUNCTION crdt.%1$s(integer) IS %2$L', t, 'a new counter that shows the number');
    EXECUTE format('CREATE CAST (integer AS crdt.%1$I) WITH FUNCTION crdt.%1$s(integer) AS ASSIGNMENT', t);
    EXECUTE format($f$CREATE FUNCTION crdt.add(crdt.%1$I, bigint) RETURNS crdt.%1$I
      LANGUAGE c VOLATILE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_counter_add'$f$, t);
    EXECUTE format('CREATE OPERATOR pg_catalog.+ (FUNCTION = crdt.add, LEFTARG = crdt.%1$I, RIGHTARG = bigint)', t);
    EXECUTE format('COMMENT ON OPERATOR pg_catalog.+ (crdt.%1$I, bigint) IS %2$L', t, 'count up');
    EXECUTE format($f$CREATE FUNCTION crdt.sum_up(numeric, crdt.%1$I) RETURNS numeric
      LANGUAGE c IMMUTABLE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_counter_sum'$f$, t);
    EXECUTE format('CREATE AGGREGATE pg_catalog.sum(crdt.%1$I) (SFUNC = crdt.sum_up, STYPE = numeric, '
      'COMBINEFUNC = numeric_add, PARALLEL = SAFE)', t);
    EXECUTE format('COMMENT ON AGGREGATE pg_catalog.sum(crdt.%1$I) IS %2$L', t, 'sum of what the counters show');
    FOR op, name IN VALUES ('min', '<'), ('max', '>') LOOP
      EXECUTE format('CREATE FUNCTION crdt.%2$s_of(crdt.%1$I, crdt.%1$I) RETURNS crdt.%1$I LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE '
        'RETURN CASE WHEN $1 OPERATOR(pg_catalog.%3$s) $2 THEN $1 ELSE $2 END', t, op, name);
      EXECUTE format('CREATE AGGREGATE pg_catalog.%2$s(crdt.%1$I) (SFUNC = crdt.%2$s_of, STYPE = crdt.%1$I, SORTOP = OPERATOR(pg_catalog.%3$s), '
        'COMBINEFUNC = crdt.%2$s_of, PARALLEL = SAFE)', t, op, name);
      EXECUTE format('COMMENT ON AGGREGATE pg_catalog.%2$s(crdt.%1$I) IS %3$L', t, op, 'of what the counters show');
    END LOOP;
    FOR op, name IN VALUES ('=', 'eq'), ('<>', 'ne'), ('<', 'lt'), ('<=', 'le'), ('>', 'gt'), ('>=', 'ge') LOOP
      EXECUTE format($f$CREATE FUNCTION crdt.%2$s(crdt.%1$I, bigint) RETURNS boolean
        LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_counter_number_%2$s'$f$, t, name);
      EXECUTE format('CREATE OPERATOR pg_catalog.%2$s (FUNCTION = crdt.%3$s, LEFTARG = crdt.%1$I, RIGHTARG = bigint)',
        t, op, name);
    END LOOP;
    EXECUTE format($f$CREATE FUNCTION crdt.compare(crdt.%1$I, bigint) RETURNS integer
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_counter_number_cmp'$f$, t);
    EXECUTE format('ALTER OPERATOR FAMILY crdt.%1$s_ops USING btree ADD '
      'OPERATOR 1 pg_catalog.< (crdt.%1$I, bigint), OPERATOR 2 pg_catalog.<= (crdt.%1$I, bigint), '
      'OPERATOR 3 pg_catalog.= (crdt.%1$I, bigint), OPERATOR 4 pg_catalog.>= (crdt.%1$I, bigint), '
      'OPERATOR 5 pg_catalog.> (crdt.%1$I, bigint), FUNCTION 1 (crdt.%1$I, bigint) crdt.compare(crdt.%1$I, bigint)', t);
  END LOOP;
END
$$;

CREATE FUNCTION crdt.subtract(crdt.pn_counter, bigint) RETURNS crdt.pn_counter
LANGUAGE c VOLATILE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_counter_subtract';
CREATE OPERATOR pg_catalog.- (FUNCTION = crdt.subtract, LEFTARG = crdt.pn_counter, RIGHTARG = bigint);
COMMENT ON OPERATOR pg_catalog.- (crdt.pn_counter, bigint) IS 'count down';
CREATE FUNCTION crdt.reset(crdt.pn_counter) RETURNS crdt.pn_counter
LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_counter_reset';
COMMENT ON FUNCTION crdt.reset(crdt.pn_counter) IS 'back to zero; what other sites count meanwhile is kept';

-- ---- sets ------------------------------------------------------------------------------------------------
DO $$
DECLARE
  t text;
BEGIN
  FOREACH t IN ARRAY ARRAY['g_set', 'two_p_set', 'or_set'] LOOP
    EXECUTE format($f$CREATE FUNCTION crdt.elements(crdt.%1$I) RETURNS text[]
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_texts'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.elements(crdt.%1$I) IS %2$L', t, 'the elements, sorted by bytes');
    EXECUTE format('CREATE CAST (crdt.%1$I AS text[]) WITH FUNCTION crdt.elements(crdt.%1$I) AS ASSIGNMENT', t);
    EXECUTE format($f$CREATE FUNCTION crdt.%1$s(text[]) RETURNS crdt.%1$I
      LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_%1$s_of'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.%1$s(text[]) IS %2$L', t, 'a new set of these elements');
    EXECUTE format('CREATE CAST (text[] AS crdt.%1$I) WITH FUNCTION crdt.%1$s(text[]) AS ASSIGNMENT', t);
    EXECUTE format($f$CREATE FUNCTION crdt.count(crdt.%1$I) RETURNS bigint
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_count'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.count(crdt.%1$I) IS %2$L', t, 'how many elements the set has');
    EXECUTE format($f$CREATE FUNCTION crdt.add(crdt.%1$I, text) RETURNS crdt.%1$I
      LANGUAGE c VOLATILE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_add'$f$, t);
    EXECUTE format($f$CREATE FUNCTION crdt.add(crdt.%1$I, text[]) RETURNS crdt.%1$I
      LANGUAGE c VOLATILE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_add_all'$f$, t);
    EXECUTE format('CREATE OPERATOR pg_catalog.+ (FUNCTION = crdt.add, LEFTARG = crdt.%1$I, RIGHTARG = text)', t);
    EXECUTE format('CREATE OPERATOR pg_catalog.+ (FUNCTION = crdt.add, LEFTARG = crdt.%1$I, RIGHTARG = text[])', t);
    EXECUTE format('COMMENT ON OPERATOR pg_catalog.+ (crdt.%1$I, text) IS %2$L', t, 'add an element');
    EXECUTE format('COMMENT ON OPERATOR pg_catalog.+ (crdt.%1$I, text[]) IS %2$L', t, 'add elements');
    EXECUTE format($f$CREATE FUNCTION crdt.contains(crdt.%1$I, text) RETURNS boolean
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_contains'$f$, t);
    EXECUTE format($f$CREATE FUNCTION crdt.contains(crdt.%1$I, text[]) RETURNS boolean
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_contains_all'$f$, t);
    EXECUTE format($f$CREATE FUNCTION crdt.overlaps(crdt.%1$I, text[]) RETURNS boolean
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_overlaps'$f$, t);
    EXECUTE format('CREATE OPERATOR pg_catalog.@> (FUNCTION = crdt.contains, LEFTARG = crdt.%1$I, RIGHTARG = text, '
      'RESTRICT = contsel, JOIN = contjoinsel)', t);
    EXECUTE format('CREATE OPERATOR pg_catalog.@> (FUNCTION = crdt.contains, LEFTARG = crdt.%1$I, RIGHTARG = text[], '
      'RESTRICT = contsel, JOIN = contjoinsel)', t);
    EXECUTE format('CREATE OPERATOR pg_catalog.&& (FUNCTION = crdt.overlaps, LEFTARG = crdt.%1$I, RIGHTARG = text[], '
      'RESTRICT = contsel, JOIN = contjoinsel)', t);
    EXECUTE format('COMMENT ON OPERATOR pg_catalog.@> (crdt.%1$I, text) IS %2$L', t, 'contains the element');
    EXECUTE format('COMMENT ON OPERATOR pg_catalog.@> (crdt.%1$I, text[]) IS %2$L', t, 'contains all of the elements');
    EXECUTE format('COMMENT ON OPERATOR pg_catalog.&& (crdt.%1$I, text[]) IS %2$L', t, 'contains one of the elements');
    EXECUTE format($f$CREATE FUNCTION crdt.gin_keys(crdt.%1$I, internal, internal) RETURNS internal
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_gin_keys'$f$, t);
    EXECUTE format($f$CREATE FUNCTION crdt.gin_wanted(crdt.%1$I, internal, smallint, internal, internal, internal, internal) RETURNS internal
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_gin_wanted'$f$, t);
    EXECUTE format($f$CREATE FUNCTION crdt.gin_matches(internal, smallint, crdt.%1$I, integer, internal, internal, internal, internal) RETURNS boolean
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_gin_matches'$f$, t);
    EXECUTE format('CREATE OPERATOR CLASS crdt.%1$s_ops DEFAULT FOR TYPE crdt.%1$I USING gin AS '
      'OPERATOR 1 pg_catalog.@> (crdt.%1$I, text), OPERATOR 2 pg_catalog.@> (crdt.%1$I, text[]), '
      'OPERATOR 3 pg_catalog.&& (crdt.%1$I, text[]), FUNCTION 1 bttext_pattern_cmp(text, text), '
      'FUNCTION 2 crdt.gin_keys(crdt.%1$I, internal, internal), '
      'FUNCTION 3 crdt.gin_wanted(crdt.%1$I, internal, smallint, internal, internal, internal, internal), '
      'FUNCTION 4 crdt.gin_matches(internal, smallint, crdt.%1$I, integer, internal, internal, internal, internal), '
      'STORAGE text', t);
    IF t <> 'g_set' THEN
      EXECUTE format($f$CREATE FUNCTION crdt.remove(crdt.%1$I, text) RETURNS crdt.%1$I
        LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_remove'$f$, t);
      EXECUTE format($f$CREATE FUNCTION crdt.remove(crdt.%1$I, text[]) RETURNS crdt.%1$I
        LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_remove_all'$f$, t);
      EXECUTE format('CREATE OPERATOR pg_catalog.- (FUNCTION = crdt.remove, LEFTARG = crdt.%1$I, RIGHTARG = text)', t);
      EXECUTE format('CREATE OPERATOR pg_catalog.- (FUNCTION = crdt.remove, LEFTARG = crdt.%1$I, RIGHTARG = text[])', t);
      EXECUTE format('COMMENT ON OPERATOR pg_catalog.- (crdt.%1$I, text) IS %2$L', t, 'remove an element');
      EXECUTE format('COMMENT ON OPERATOR pg_catalog.- (crdt.%1$I, text[]) IS %2$L', t, 'remove elements');
    END IF;
  END LOOP;
END
$$;

-- ---- registers -------------------------------------------------------------------------------------------
DO $$
DECLARE
  t text;
BEGIN
  FOREACH t IN ARRAY ARRAY['lww_register', 'mv_register'] LOOP
    EXECUTE format($f$CREATE FUNCTION crdt.%1$s(text) RETURNS crdt.%1$I
      LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_%1$s_of'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.%1$s(text) IS %2$L', t, 'a new register with this value');
    EXECUTE format('CREATE CAST (text AS crdt.%1$I) WITH FUNCTION crdt.%1$s(text) AS ASSIGNMENT', t);
    EXECUTE format($f$CREATE FUNCTION crdt.set(crdt.%1$I, text) RETURNS crdt.%1$I
      LANGUAGE c VOLATILE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_register_set'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.set(crdt.%1$I, text) IS %2$L', t,
      'the register with a new value, which may be null');
  END LOOP;
END
$$;
CREATE FUNCTION crdt.value(crdt.lww_register) RETURNS text
LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_lww_register_text';
COMMENT ON FUNCTION crdt.value(crdt.lww_register) IS 'the value that was assigned last';
CREATE CAST (crdt.lww_register AS text) WITH FUNCTION crdt.value(crdt.lww_register) AS ASSIGNMENT;
CREATE FUNCTION crdt.values(crdt.mv_register) RETURNS text[]
LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_texts';
COMMENT ON FUNCTION crdt.values(crdt.mv_register) IS 'the values that were assigned without knowledge of each other';
CREATE CAST (crdt.mv_register AS text[]) WITH FUNCTION crdt.values(crdt.mv_register) AS ASSIGNMENT;
CREATE FUNCTION crdt.count(crdt.mv_register) RETURNS bigint
LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_count';
COMMENT ON FUNCTION crdt.count(crdt.mv_register) IS 'how many values the register has; more than one is a conflict';

-- ---- plain values, with the types that drivers give them -------------------------------------------------
DO $$
DECLARE
  t text;
  source text;
  plain text;
BEGIN
  FOR t, source, plain IN
    SELECT * FROM unnest('{g_counter, pn_counter}'::text[]), (VALUES ('smallint', 'bigint'), ('numeric', 'bigint')) v
    UNION ALL SELECT *, 'varchar[]', 'text[]' FROM unnest('{g_set, two_p_set, or_set}'::text[]) LOOP
    EXECUTE format('CREATE FUNCTION crdt.to_%1$s(%2$s) RETURNS crdt.%1$I LANGUAGE sql VOLATILE STRICT PARALLEL SAFE '
      'RETURN crdt.%1$s($1::%3$s)', t, source, plain);
    EXECUTE format('COMMENT ON FUNCTION crdt.to_%s(%s) IS %L', t, source, 'implements the cast from ' || source);
    EXECUTE format('CREATE CAST (%2$s AS crdt.%1$I) WITH FUNCTION crdt.to_%1$s(%2$s) AS ASSIGNMENT', t, source);
    -- A plain value is written as this site's.
    EXECUTE format('ALTER FUNCTION crdt.%s_in(cstring) STABLE', t);
  END LOOP;
END
$$;
-- Through the input function, because drivers also send a whole state as varchar.
CREATE CAST (varchar AS crdt.lww_register) WITH INOUT AS ASSIGNMENT;
CREATE CAST (varchar AS crdt.mv_register) WITH INOUT AS ASSIGNMENT;
ALTER FUNCTION crdt.lww_register_in(cstring) STABLE;
ALTER FUNCTION crdt.mv_register_in(cstring) STABLE;
CREATE FUNCTION crdt.eq(crdt.lww_register, text) RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE RETURN crdt.value($1) = $2;
CREATE OPERATOR pg_catalog.= (FUNCTION = crdt.eq, LEFTARG = crdt.lww_register, RIGHTARG = text);
COMMENT ON OPERATOR pg_catalog.= (crdt.lww_register, text) IS 'has the value';
CREATE FUNCTION crdt.ne(crdt.lww_register, text) RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE RETURN crdt.value($1) <> $2;
CREATE OPERATOR pg_catalog.<> (FUNCTION = crdt.ne, LEFTARG = crdt.lww_register, RIGHTARG = text);
COMMENT ON OPERATOR pg_catalog.<> (crdt.lww_register, text) IS 'has another value';

-- ---- ordinary columns that merge as counters -------------------------------------------------------------
DO $$
DECLARE
  t text;
BEGIN
  FOREACH t IN ARRAY ARRAY['smallint', 'integer', 'bigint', 'numeric'] LOOP
    EXECUTE format('CREATE FUNCTION crdt.is_counter(%s) RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE RETURN %s', t,
      CASE t WHEN 'numeric' THEN '$1 <> ALL (''{NaN, Infinity, -Infinity}''::numeric[])' ELSE 'true' END);
    EXECUTE format('COMMENT ON FUNCTION crdt.is_counter(%s) IS %L', t,
      'as CHECK (crdt.is_counter(column)): concurrent changes of the column at several sites add up');
  END LOOP;
END
$$;
