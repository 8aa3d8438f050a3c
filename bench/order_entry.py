"""A load like TPC-C for pgbench: its five transactions in its mix, with foreign keys, on many small warehouses.

In `:remote` percent of the new orders and payments, an item or the customer is of another warehouse.
"""
from effort import effort

WAREHOUSES, DISTRICTS, CUSTOMERS, ITEMS, LINES = effort(256, 16), 2, 10, 100, 10
TABLES = ("warehouse", "district", "customer", "stock", "orders", "new_order", "order_line", "history")  # by their column w
SCHEMA = f"""
CREATE TABLE item (i int PRIMARY KEY, price numeric NOT NULL DEFAULT 5);
CREATE TABLE warehouse (w int PRIMARY KEY, tax numeric DEFAULT 0.1, ytd numeric DEFAULT 0);
CREATE TABLE district (w int REFERENCES warehouse, d int, ytd numeric DEFAULT 0, next_o int DEFAULT 1, PRIMARY KEY (w, d));
CREATE TABLE customer (w int, d int, c int, balance numeric DEFAULT 0, PRIMARY KEY (w, d, c),
                       FOREIGN KEY (w, d) REFERENCES district);
CREATE TABLE stock (w int REFERENCES warehouse, i int REFERENCES item, quantity int DEFAULT 50, PRIMARY KEY (w, i));
CREATE TABLE orders (w int, d int, o int, c int, carrier int, PRIMARY KEY (w, d, o), FOREIGN KEY (w, d, c) REFERENCES customer);
CREATE TABLE new_order (w int, d int, o int, PRIMARY KEY (w, d, o), FOREIGN KEY (w, d, o) REFERENCES orders);
CREATE TABLE order_line (w int, d int, o int, n int, supply_w int, i int, amount numeric, delivered timestamptz,
                         PRIMARY KEY (w, d, o, n), FOREIGN KEY (w, d, o) REFERENCES orders,
                         FOREIGN KEY (supply_w, i) REFERENCES stock);
CREATE TABLE history (w int, d int, c_w int, c int, amount numeric, FOREIGN KEY (w, d) REFERENCES district,
                      FOREIGN KEY (c_w, d, c) REFERENCES customer);
INSERT INTO item SELECT generate_series(1, {ITEMS});
INSERT INTO warehouse SELECT generate_series(1, {WAREHOUSES});
INSERT INTO district SELECT w, generate_series(1, {DISTRICTS}) FROM warehouse;
INSERT INTO customer SELECT w, d, generate_series(1, {CUSTOMERS}) FROM district;
INSERT INTO stock SELECT w, i FROM warehouse, item"""

_BEGIN = rf"""\set w random(1, {WAREHOUSES})
\set d random(1, {DISTRICTS})
\set c random(1, {CUSTOMERS})
\set other CASE WHEN random(1, 100) <= :remote THEN 1 + (:w + random(0, {WAREHOUSES - 2})) % {WAREHOUSES} ELSE :w END
BEGIN;"""
_LINE = r"""
\set i random({first}, {last})
SELECT price FROM item WHERE i = :i \gset
SELECT quantity FROM stock WHERE w = {supply} AND i = :i FOR UPDATE \gset
UPDATE stock SET quantity = 10 + (:quantity + 76) % 91 WHERE w = {supply} AND i = :i;
INSERT INTO order_line VALUES (:w, :d, :o, {n}, {supply}, :i, :price);"""
_NEW_ORDER = r"""
SELECT tax, balance FROM warehouse JOIN customer USING (w) WHERE w = :w AND d = :d AND c = :c;
UPDATE district SET next_o = next_o + 1 WHERE w = :w AND d = :d RETURNING next_o AS o \gset
INSERT INTO orders VALUES (:w, :d, :o, :c);
INSERT INTO new_order VALUES (:w, :d, :o);""" + "".join(
    _LINE.format(n=n, first=n * ITEMS // LINES + 1, last=(n + 1) * ITEMS // LINES, supply=":other" if n == LINES // 2 else ":w")
    for n in range(LINES))
_PAYMENT = """
UPDATE warehouse SET ytd = ytd + 10 WHERE w = :w RETURNING tax;
UPDATE district SET ytd = ytd + 10 WHERE w = :w AND d = :d RETURNING next_o;
SELECT balance FROM customer WHERE w = :other AND d = :d AND c = :c FOR UPDATE;
UPDATE customer SET balance = balance - 10 WHERE w = :other AND d = :d AND c = :c;
INSERT INTO history VALUES (:w, :d, :other, :c, 10);"""
_STATUS = r"""
SELECT balance FROM customer WHERE w = :w AND d = :d AND c = :c;
SELECT coalesce(max(o), 0) AS o FROM orders WHERE w = :w AND d = :d AND c = :c \gset
SELECT * FROM order_line WHERE w = :w AND d = :d AND o = :o;"""
_DELIVERY = r"""
SELECT coalesce(min(o), 0) AS o FROM new_order WHERE w = :w AND d = :d \gset
DELETE FROM new_order WHERE w = :w AND d = :d AND o = :o;
UPDATE orders SET carrier = 1 WHERE w = :w AND d = :d AND o = :o;
UPDATE order_line SET delivered = now() WHERE w = :w AND d = :d AND o = :o;
UPDATE customer SET balance = balance + 50 WHERE w = :w AND d = :d AND c = :c;"""
_STOCK_LEVEL = r"""
SELECT next_o AS o FROM district WHERE w = :w AND d = :d \gset
SELECT count(DISTINCT i) FROM order_line JOIN stock USING (w, i) WHERE w = :w AND d = :d AND o > :o - 20 AND quantity < 15;"""

# Each script, and its weight.
MIX = {f"{_BEGIN}{body}\nCOMMIT;": weight
       for body, weight in ((_NEW_ORDER, 45), (_PAYMENT, 43), (_STATUS, 4), (_DELIVERY, 4), (_STOCK_LEVEL, 4))}
