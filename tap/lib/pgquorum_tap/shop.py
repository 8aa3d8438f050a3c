"""A small application with what real schemas have: update triggers, an audit function and its table without a key, tables
that refer to each other, partitions with foreign keys of their own, enums, domains, and keys of citext and numeric."""
from .cluster import major_version

SCHEMA = """
CREATE TYPE order_state AS ENUM ('open', 'paid');
CREATE DOMAIN price AS numeric(8, 2) CHECK (VALUE >= 0);
CREATE FUNCTION squeeze(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT btrim($1)';
CREATE FUNCTION tidy(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT lower(squeeze($1))';
CREATE DOMAIN mail AS citext CHECK (VALUE LIKE '%@%');

CREATE TABLE store (id serial PRIMARY KEY, name text UNIQUE, manager int, updated_at timestamptz NOT NULL DEFAULT now());
CREATE TABLE staff (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, store int NOT NULL REFERENCES store,
                    boss int REFERENCES staff, updated_at timestamptz NOT NULL DEFAULT now());
ALTER TABLE store ADD FOREIGN KEY (manager) REFERENCES staff DEFERRABLE INITIALLY DEFERRED;
CREATE TABLE orders (id bigserial PRIMARY KEY, customer mail NOT NULL, state order_state NOT NULL DEFAULT 'open', net price,
                     rate numeric, gross numeric GENERATED ALWAYS AS (net * (1 + rate)) STORED,
                     updated_at timestamptz NOT NULL DEFAULT now());
CREATE TABLE customer (mail mail PRIMARY KEY, name text CHECK (tidy(name) <> ''), tags text[],
                       updated_at timestamptz NOT NULL DEFAULT now());
CREATE TABLE tax (rate numeric PRIMARY KEY);
ALTER TABLE orders ADD FOREIGN KEY (customer) REFERENCES customer ON DELETE CASCADE, ADD FOREIGN KEY (rate) REFERENCES tax;
CREATE INDEX ON customer (tidy(name));
CREATE TABLE payment (id serial, day date, "order" bigint, amount price, PRIMARY KEY (day, id)) PARTITION BY RANGE (day);
CREATE TABLE payment_2030 PARTITION OF payment (FOREIGN KEY ("order") REFERENCES orders ON DELETE CASCADE)
  FOR VALUES FROM ('2030-01-01') TO ('2031-01-01');
CREATE TABLE payment_other PARTITION OF payment DEFAULT;
CREATE VIEW turnover AS SELECT customer, sum(gross) FROM orders GROUP BY 1;

CREATE TABLE audit (at timestamptz DEFAULT now(), table_name name, operation text, new_row jsonb);
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO audit (table_name, operation, new_row) VALUES (TG_TABLE_NAME, TG_OP, to_jsonb(NEW));
  RETURN NULL;
END $$;
CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.updated_at := clock_timestamp(); RETURN NEW; END';
""" + "".join(f"""
CREATE TRIGGER touch BEFORE UPDATE ON {table} FOR EACH ROW EXECUTE FUNCTION touch();
CREATE TRIGGER audit AFTER INSERT OR UPDATE OR DELETE ON {table} FOR EACH ROW EXECUTE FUNCTION audit();"""
              for table in ("store", "staff", "orders", "customer"))
if major_version() >= 17:  # it builds indexes with a fixed search_path
    SCHEMA = SCHEMA.replace("ON customer (tidy(name))", "ON customer (squeeze(name))")

ROWS = """
INSERT INTO store (name) VALUES ('first'); INSERT INTO staff (store) VALUES (1); INSERT INTO staff (store, boss) VALUES (1, 1);
UPDATE store SET manager = 1;
INSERT INTO tax VALUES (0.10), (0.2);
INSERT INTO customer SELECT format('User%s@example.org', i), 'name ' || i, '{a,"b c"}' FROM generate_series(1, 30) i;
INSERT INTO orders (customer, net, rate) SELECT format('USER%s@example.org', 1 + mod(i, 30)), i, 0.1
  FROM generate_series(1, 300) i;
INSERT INTO payment (day, "order", amount) SELECT '2029-12-01'::date + id::int, id, net FROM orders WHERE id <= 100"""

# As a framework sends them, a transaction each.
MIGRATION = [
    "ALTER TYPE order_state ADD VALUE 'returned'",
    """ALTER TABLE customer ADD slug text; UPDATE customer SET slug = md5(mail);
       ALTER TABLE customer ALTER slug SET DEFAULT '', ALTER slug SET NOT NULL""",
    """CREATE TABLE review (id serial, "order" bigint REFERENCES orders ON DELETE CASCADE, stars int);
       ALTER TABLE review ADD PRIMARY KEY (id); INSERT INTO review ("order", stars) VALUES (1, 5)""",
    "ALTER TABLE orders ADD token uuid DEFAULT gen_random_uuid(), ADD seen timestamptz DEFAULT now()",
    "ALTER TABLE store ALTER manager TYPE bigint",
    "CREATE INDEX CONCURRENTLY orders_state ON orders (state)"]

TABLES = ("store", "staff", "orders", "customer", "tax", "payment", "audit")


def business(site):
    """What a site does in a day; `site` tells its rows from the others'. Some statements meet theirs."""
    return [
        f"""WITH opened AS (INSERT INTO store (name) VALUES ('store of {site}') RETURNING id)
            INSERT INTO staff (store, boss) SELECT id, 1 FROM opened;
            UPDATE store s SET manager = t.id FROM staff t WHERE t.store = s.id AND s.name = 'store of {site}'""",
        f"INSERT INTO customer VALUES ('{site}@example.org', '{site}')",
        f"""WITH placed AS (INSERT INTO orders (customer, net, rate)
                            VALUES (upper('{site}@example.org'), 9.99, 0.20) RETURNING id)
            INSERT INTO payment (day, "order", amount) SELECT '2030-05-05', id, 9.99 FROM placed""",
        f"UPDATE customer SET name = '{site}' WHERE mail = 'user1@EXAMPLE.org'",
        "UPDATE orders SET state = 'paid', net = net + 1 WHERE id <= 20",
        """INSERT INTO review ("order", stars) VALUES (2, 4); UPDATE orders SET state = 'returned' WHERE id = 2"""]
