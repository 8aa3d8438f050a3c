"""Values that PostgreSQL's own output functions change, and a query that shows any change."""
TYPES = "CREATE DOMAIN page AS xml; CREATE TYPE letter AS (sent date, gone int, body page); ALTER TYPE letter DROP ATTRIBUTE gone"
COLUMNS = "(id int PRIMARY KEY, n int, x xml, xs xml[], l letter, ls letter[], q tsquery, qs tsquery[])"
ROWS = r"""
SELECT i, 0, x, ('[0:1]=' || ARRAY[x::text, NULL]::text)::xml[], l, ARRAY[l, NULL], q, ARRAY[q]
FROM (VALUES (1, E'<?xml version="1.0" encoding="UTF-8"?>\n<a/>'::xml, 'a & (b & c)'::tsquery),
             (2, E'\n\n\n<a/>', $$!'it''s':*AC | ('x\\y':D | !(b <2> (c <-> d)))$$),
             (3, '<?xml version="1.0" encoding="ISO-8859-1"?><a>ü</a>', 'a & b & c'),
             (4, 'NULL', NULL), (5, '', 'a'), (6, NULL, 'a | b'),
             (7, $$<?xml version='1.0' encoding = 'utf-16'?><a>ü</a>$$, 'ü'), (8, '<?xml version="1.0"?><a>ü</a>', NULL),
             (9, '<?xml-stylesheet encoding="LATIN1"?><a>ü</a>', NULL)) v (i, x, q),
     LATERAL (SELECT ROW('2030-01-02', x)::letter AS l) made"""
CONTENT = """SELECT id, x::text, xs[0]::text, xs[1] IS NULL, (l).sent, (l).body::text, (ls[1]).body::text,
                    tsquerysend(q)::text, tsquerysend(qs[1])::text FROM {} ORDER BY id"""
