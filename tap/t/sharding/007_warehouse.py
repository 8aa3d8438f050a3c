#!/usr/bin/python3
"""Queries in the 22 shapes of TPC-H, on a smaller schema with generated rows. This is not that benchmark."""
from pgquorum_tap import main
from pgquorum_tap.sharding import Sharded
from pgquorum_tap.twins import Twins

SCHEMA = """
CREATE FUNCTION r(n int) RETURNS int LANGUAGE sql RETURN floor(random() * n); SELECT setseed(0.5);
CREATE TABLE region AS SELECT i rk, 'R' || i region FROM generate_series(0, 2) i;
CREATE TABLE nation AS SELECT i nk, i % 3 rk, ('N' || i)::char(8) nation FROM generate_series(0, 5) i;
CREATE TABLE supplier AS SELECT i sk, r(6) snk, 'S' || i supplier, r(9999) / 10.0 funds FROM generate_series(0, 39) i;
CREATE TABLE part AS SELECT i pk, md5(i::text) part, 'B' || r(4) brand, 'T' || r(20) kind, r(9) size
  FROM generate_series(0, 199) i;
CREATE TABLE stock AS SELECT pk, (pk + i * 10) % 40 sk, r(999) available, r(999) / 10.0 cost FROM part, generate_series(0, 3) i;
CREATE TABLE customer AS SELECT i ck, r(6) cnk, r(3) segment, r(9999) / 10.0 balance, 10 + r(9) || '-' || i phone
  FROM generate_series(0, 299) i;
CREATE TABLE orders AS SELECT i ok, r(250) ck, date '2020-01-01' + r(1000) ordered, r(5) priority, md5(i::text) remark
  FROM generate_series(0, 1499) i;
CREATE TABLE line AS SELECT ok, pk, (pk + r(4) * 10) % 40 sk, 1 + r(50) quantity, r(9999) / 10.0 price, r(10) / 100.0 discount,
  chr(65 + r(3)) flag, r(4) carrier, ordered + r(60) shipped, ordered + 30 + r(60) promised, ordered + 60 + r(30) received
  FROM (SELECT *, r(200) pk FROM orders, generate_series(0, ok % 6)) o;
ALTER TABLE customer ADD PRIMARY KEY (ck); ALTER TABLE orders ADD PRIMARY KEY (ok); ALTER TABLE part ADD PRIMARY KEY (pk);
ALTER TABLE stock ADD PRIMARY KEY (pk, sk); CREATE INDEX ON line (ok); CREATE INDEX ON line (pk)
"""
NET = "price * (1 - discount)"
YEAR = "BETWEEN date '2021-01-01' AND date '2021-01-01' + interval '1 year'"
SELLER = "JOIN supplier USING (sk) JOIN nation ON nk = snk"
BUYER = "line JOIN orders USING (ok) JOIN customer USING (ck)"
QUERIES = f"""
SELECT flag, carrier, sum(quantity), sum({NET}), avg(price), avg(quantity), count(*) FROM line
  WHERE shipped <= date '2022-12-01' - interval '90 days' GROUP BY 1, 2 ORDER BY 1, 2;
SELECT funds, supplier, pk FROM part p JOIN stock USING (pk) {SELLER} JOIN region USING (rk) WHERE size = 3 AND region = 'R1'
  AND cost = (SELECT min(cost) FROM stock {SELLER} JOIN region USING (rk) WHERE pk = p.pk AND region = 'R1')
  ORDER BY 1, 3 LIMIT 9;
SELECT ok, sum({NET}), ordered FROM {BUYER} WHERE segment = 1 AND ordered < '2021-03-15' AND shipped > '2021-03-15'
  GROUP BY 1, 3 ORDER BY 2 DESC, 1 LIMIT 10;
SELECT priority, count(*) FROM orders o WHERE ordered {YEAR} AND EXISTS (SELECT * FROM line
  WHERE ok = o.ok AND promised < received)
  GROUP BY 1 ORDER BY 1;
SELECT nation, sum({NET}) FROM {BUYER} {SELLER} JOIN region USING (rk) WHERE cnk = snk AND region = 'R0' AND ordered {YEAR}
  GROUP BY 1 ORDER BY 2 DESC;
SELECT sum(price * discount) FROM line WHERE shipped {YEAR} AND discount BETWEEN 0.05 AND 0.07 AND quantity < 24;
SELECT seller, buyer, y, sum(net) FROM (SELECT nation.nation seller, b.nation buyer, extract(year FROM shipped) y, {NET} net
  FROM {BUYER} {SELLER}, nation b WHERE b.nk = cnk AND (nation.nation, b.nation) IN (('N1', 'N2'), ('N2', 'N1'))) t
  GROUP BY 1, 2, 3;
SELECT y, sum(CASE nation WHEN 'N1' THEN net ELSE 0 END) / sum(net) FROM (SELECT extract(year FROM ordered) y, {NET} net,
  nation.nation FROM {BUYER} {SELLER} JOIN part USING (pk), nation b JOIN region USING (rk)
  WHERE b.nk = cnk AND region = 'R2' AND kind = 'T3') t GROUP BY 1 ORDER BY 1;
SELECT nation, y, sum(profit) FROM (SELECT nation, extract(year FROM ordered) y, {NET} - cost * quantity profit FROM line
  JOIN orders USING (ok) JOIN stock USING (pk, sk) JOIN part USING (pk) {SELLER} WHERE part LIKE '%ab%') t GROUP BY 1, 2;
SELECT customer.ck, sum({NET}), balance, nation FROM {BUYER} JOIN nation ON nk = cnk WHERE ordered {YEAR} AND flag = 'B'
  GROUP BY 1, 3, 4 ORDER BY 2 DESC, 1 LIMIT 20;
SELECT pk, sum(cost * available) FROM stock {SELLER} WHERE nation = 'N3' GROUP BY 1
  HAVING sum(cost * available) > (SELECT sum(cost * available) / 100 FROM stock {SELLER} WHERE nation = 'N3') ORDER BY 2, 1;
SELECT carrier, sum(CASE WHEN priority < 2 THEN 1 ELSE 0 END) FROM orders, line
  WHERE orders.ok = line.ok AND carrier IN (1, 2) AND shipped < promised AND received {YEAR} GROUP BY 1 ORDER BY 1;
SELECT n, count(*) FROM (SELECT c.ck, count(ok) FROM customer c LEFT JOIN orders o ON o.ck = c.ck AND remark NOT LIKE '%aa%b%'
  GROUP BY 1) t (ck, n) GROUP BY 1 ORDER BY 2 DESC, 1;
SELECT 100 * sum(CASE WHEN kind LIKE 'T1%' THEN {NET} ELSE 0 END) / sum({NET}) FROM line JOIN part USING (pk)
  WHERE shipped {YEAR};
WITH sold AS (SELECT sk, sum({NET}) total FROM line WHERE shipped {YEAR} GROUP BY 1)
  SELECT supplier, total FROM supplier JOIN sold USING (sk) WHERE total = (SELECT max(total) FROM sold);
SELECT brand, kind, size, count(DISTINCT sk) FROM stock JOIN part USING (pk) WHERE brand <> 'B1' AND size IN (1, 4, 7)
  AND sk NOT IN (SELECT sk FROM supplier WHERE supplier LIKE '%7') GROUP BY 1, 2, 3 ORDER BY 4 DESC, 1, 2, 3;
SELECT sum(price) / 7 FROM line JOIN part p USING (pk) WHERE brand = 'B2' AND size = 2
  AND quantity < (SELECT avg(quantity) / 5 FROM line WHERE pk = p.pk);
SELECT phone, ok, ordered, sum(quantity) FROM {BUYER} WHERE ok IN (SELECT ok FROM line GROUP BY 1 HAVING sum(quantity) > 200)
  GROUP BY 1, 2, 3 ORDER BY 4 DESC, 2 LIMIT 100;
SELECT sum({NET}) FROM line l, part p WHERE (p.pk = l.pk AND brand = 'B1' AND quantity < 11 AND carrier IN (0, 1))
  OR (p.pk = l.pk AND brand = 'B3' AND quantity BETWEEN 20 AND 30 AND size < 5);
SELECT supplier FROM supplier JOIN nation ON nk = snk WHERE nation = 'N2' AND sk IN (SELECT sk FROM stock s
  WHERE pk IN (SELECT pk FROM part WHERE part < '4') AND available > (SELECT sum(quantity) FROM line
  WHERE pk = s.pk AND sk = s.sk));
SELECT supplier, count(*) FROM line l JOIN orders USING (ok) {SELLER} WHERE received > promised AND nation = 'N4'
  AND EXISTS (SELECT * FROM line WHERE ok = l.ok AND sk <> l.sk)
  AND NOT EXISTS (SELECT * FROM line WHERE ok = l.ok AND sk <> l.sk AND received > promised) GROUP BY 1
  ORDER BY 2 DESC, 1 LIMIT 99;
SELECT code, count(*), sum(balance) FROM (SELECT substring(phone FROM 1 FOR 2) code, balance FROM customer c
  WHERE balance > (SELECT avg(balance) FROM customer WHERE left(phone, 2) IN ('11', '13'))
  AND NOT EXISTS (SELECT * FROM orders WHERE ck = c.ck)) t GROUP BY 1 ORDER BY 1""".split(";")


def all_shapes_give_the_plain_answers(test):
    cluster = test.cluster(Sharded)
    assert len(QUERIES) == 22
    facts = {"region": None, "nation": None, "orders": "ok", "line": "ok"}
    dimensions = {"supplier": "sk", "part": "pk", "stock": "pk", "customer": "ck"}
    for name, keys in (("spread", dimensions), ("copied", dict.fromkeys(dimensions))):
        twins = Twins(cluster, name, SCHEMA, facts | keys)
        for pushdown in ("on", "off"):
            twins.spread(f"SET distributed_query = {pushdown}")
            for query in QUERIES:
                rows = twins.same(query)
                assert isinstance(rows, list) and rows and rows[0][0] is not None, (query, rows, twins.plain.error)


main(all_shapes_give_the_plain_answers)
