#!/usr/bin/python3
"""Real drivers share two server connections, through a switchover."""
import shutil

import psycopg

from pgquorum_tap import main
from pgquorum_tap.cluster import run
from pgquorum_tap.routing import Routed

JAVA = """
import java.sql.*;

public class Client {
  static void expect(Object got, Object wanted) {
    if (!wanted.equals(got)) throw new AssertionError(got + " is not " + wanted);
  }

  static String first(ResultSet rows) throws SQLException {
    rows.next();
    return rows.getString(1);
  }

  public static void main(String[] words) throws SQLException {
    Connection[] connections = new Connection[5];
    PreparedStatement[] reads = new PreparedStatement[5];
    for (int i = 0; i < 5; i++) {
      connections[i] = DriverManager.getConnection(words[0]);
      connections[i].createStatement().execute("SET app.tenant = " + i);
      reads[i] = connections[i].prepareStatement("SELECT count(*), j.* FROM java j WHERE tenant = current_setting('app.tenant') "
                                                 + "AND n = ? GROUP BY id");
    }
    for (int round = 0; round < 20; round++) {
      if (round == 10) connections[0].createStatement().execute("ALTER SYSTEM FAILOVER");
      if (round == 15) connections[0].createStatement().execute("ALTER TABLE java ADD more int");
      for (int i = 0; i < 5; i++) {
        connections[i].setAutoCommit(false);
        try (PreparedStatement insert = connections[i].prepareStatement("INSERT INTO java (n) VALUES (?)")) {
          for (int n = 0; n < 300; n++) {
            insert.setInt(1, round * 1000 + n);
            insert.addBatch();
          }
          insert.executeBatch();
        }
        Statement cursor = connections[i].createStatement();
        cursor.setFetchSize(7);
        int count = 0;
        for (ResultSet rows = cursor.executeQuery("SELECT generate_series(1, 50)"); rows.next();) count++;
        expect(count, 50);
        connections[i].setAutoCommit(true);
        reads[i].setInt(1, round * 1000);
        expect(first(reads[i].executeQuery()), "1");
      }
    }
  }
}
"""

NODE = """
const assert = require('assert');
const {Client} = require('pg');

async function work(client, round) {
  await client.query('BEGIN');
  await client.query({name: 'add', text: 'INSERT INTO node (n) SELECT unnest($1::int[])', values: [[round, round]]});
  await client.query('COMMIT');
  await assert.rejects(client.query('SELECT 1 / $1::int', [0]), {code: '22012'});
  const own = await client.query({name: 'own', text: "SELECT n FROM node WHERE tenant = current_setting('app.tenant')"});
  assert.equal(own.rows.length, 2 * (round + 1));
}

(async () => {
  const clients = Array.from({length: 5}, () => new Client({connectionString: process.argv[1]}));
  for (const [number, client] of clients.entries()) {
    await client.connect();
    await client.query(`SET app.tenant = ${number}`);
  }
  for (let round = 0; round < 20; round++) {
    if (round == 10) await clients[0].query('ALTER SYSTEM FAILOVER');
    await Promise.all(clients.map(client => work(client, round)));
  }
  await Promise.all(clients.map(client => client.end()));
})();
"""


def pool_of_two(test):
    cluster = test.cluster(Routed)
    cluster.configure(router_pool_size=2, query_routing="read_write_split")
    for table in ("java", "python", "node"):
        cluster.sql(f"CREATE TABLE {table} (id serial PRIMARY KEY, n int, tenant text DEFAULT current_setting('app.tenant'))")
    return cluster


def jdbc(test, cluster):
    source = test.directory() / "Client.java"
    source.write_text(JAVA)
    node = cluster.nodes["node2"]
    run("java", "-cp", "/usr/share/java/postgresql.jar", source,
        f"jdbc:postgresql://{node.host}:{node.router_port}/postgres?user={cluster.account}&targetServerType=primary")
    assert cluster.sql("SELECT count(*) FROM java GROUP BY tenant") == [(6000,)] * 5


def psycopg3(_, cluster):
    cluster.await_routers()
    connections = [psycopg.connect(cluster.router_url("node3"), autocommit=True, prepare_threshold=0) for _ in range(5)]
    for number, connection in enumerate(connections):
        connection.prepared_max = 2  # it then frees statements by DEALLOCATE
        connection.execute("SELECT set_config('app.tenant', %s, false)", (str(number),))
    for turn in range(10):
        if turn == 5:
            connections[0].execute("ALTER SYSTEM FAILOVER")
        for connection in connections:
            with connection.pipeline():
                connection.cursor().executemany("INSERT INTO python (n) VALUES (%s)", [(n,) for n in range(50)])
            with connection.transaction(), connection.cursor().copy("COPY python (n) FROM STDIN") as copy:
                copy.write_row((1,))
            with connection.transaction(force_rollback=True):
                connection.execute("DELETE FROM python")
            own = connection.execute(f"SELECT count(*), {turn} FROM python WHERE tenant = current_setting('app.tenant')")
            assert own.fetchone()[0] == 51 * (turn + 1)
    assert cluster.value("SELECT count(pinned_by) FROM system.router_clients", node="node3") == 0


def node_postgres(test, cluster):
    if not shutil.which("node") or run("node", "-e", "require('pg')", check=False).returncode != 0:
        test.skip("Node.js does not find the package pg")
    cluster.await_routers()
    node = cluster.nodes["node1"]
    run("node", "-e", NODE, f"postgresql://{cluster.account}@{node.host}:{node.router_port}/postgres")
    assert cluster.sql("SELECT count(*) FROM node GROUP BY tenant") == [(40,)] * 5


main(jdbc, psycopg3, node_postgres, shared=pool_of_two)
