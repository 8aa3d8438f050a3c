CREATE FUNCTION system.version() RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE
AS 'MODULE_PATHNAME', 'pgquorum_version';
COMMENT ON FUNCTION system.version() IS 'version of the loaded pgquorum library';

CREATE FUNCTION system.configuration_files(OUT setting text, OUT path text, OUT content bytea) RETURNS SETOF record
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET standard_conforming_strings = on
AS $$
DECLARE
  paths text[];
  done int;
  pattern text;
  reference text[];
  target text;
BEGIN
  FOREACH setting IN ARRAY ARRAY['config_file', 'hba_file', 'ident_file'] LOOP
    -- Both give the directive and the name of another file, on lines that are no comment.
    pattern := CASE setting
      WHEN 'config_file' THEN '^[ \t]*(include_dir|include_if_exists|include)[ \t=]*(''(?:[^'']|'''')*''|[^\s#]+)'
      ELSE '(?<!#.*)(?<![^\s,])(@)([^\s,#]+)|'
           '^[ \t]*(include_dir|include_if_exists|include)[ \t]+(?:"([^"]*)"|([^\s#"]+))[ \t\r]*(?:#.*)?$' END;
    paths := ARRAY[current_setting(setting)];
    done := 0;
    WHILE done < cardinality(paths) LOOP
      done := done + 1;
      path := paths[done];
      IF done > 1000 THEN
        RAISE 'too many configuration files' USING ERRCODE = 'program_limit_exceeded', HINT = 'Check whether a file includes itself.';
      END IF;
      CONTINUE WHEN (pg_stat_file(path, true)).isdir IS DISTINCT FROM false;
      content := pg_read_binary_file(path);
      RETURN NEXT;
      -- Escaped, as comments may be in any encoding.
      FOR reference IN SELECT array_remove(regexp_matches(encode(content, 'escape'), pattern, 'gin'), NULL) LOOP
        target := replace(regexp_replace(reference[2], '^''|''$', '', 'g'), '''''', '''');
        target := convert_from(decode(target, 'escape'), getdatabaseencoding());
        IF NOT starts_with(target, '/') THEN
          target := regexp_replace(path, '[^/]*$', '') || target;
        END IF;
        IF lower(reference[1]) = 'include_dir' THEN
          paths := paths || ARRAY(SELECT target || '/' || f FROM pg_ls_dir(target, true, false) f WHERE f ~ '^[^.].*\.conf$');
        ELSIF target <> ALL (paths) THEN
          paths := paths || target;
        END IF;
      END LOOP;
    END LOOP;
  END LOOP;
END
$$;
COMMENT ON FUNCTION system.configuration_files() IS
  'this node''s postgresql.conf, pg_hba.conf and pg_ident.conf, each followed by the files it includes; a joining node copies them';
REVOKE ALL ON FUNCTION system.configuration_files() FROM PUBLIC;

-- The command line grants both when it sets a cluster up. This is for one that 0.1.0 set up.
DO $$
BEGIN
  IF pg_catalog.current_database() = 'postgres' AND pg_catalog.to_regrole('pgquorum_replicator') IS NOT NULL THEN
    GRANT EXECUTE ON FUNCTION system.configuration_files() TO pgquorum_replicator;
    GRANT CONNECT ON DATABASE postgres TO pgquorum_replicator;
  END IF;
END
$$;
