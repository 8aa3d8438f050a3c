#!/bin/sh
# Runs one node. At its first start it joins the cluster of PEERS, or creates it if BOOTSTRAP names this node.
# deploy/README.md describes the variables.
set -eu
: "${PGDATA:?}" "${CLUSTER:?}" "${NODE:?}" "${PEERS:?}" "${POSTGRES_PASSWORD_FILE:?}"
: "${HOST:=$NODE}" "${PORT:=5432}" "${RAFT_PORT:=7432}" "${HTTP_PORT:=8080}" "${BIND:=0.0.0.0}"

set_up() {
  pgquorum "$@" --data "$PGDATA" --node-id "$NODE" --listen "$HOST:$PORT" --raft "$HOST:$RAFT_PORT" \
    --socket-directory "$(dirname "$PGDATA")" --set "listen_addresses=$BIND" \
    --set "pgquorum.http_port=$HTTP_PORT" --set "pgquorum.http_listen_address=$BIND"
}

join() {
  for peer in $PEERS; do
    [ "$peer" != "$HOST" ] || continue
    if token=$(PGPASSWORD=$(cat "$POSTGRES_PASSWORD_FILE") pgquorum cluster token --timeout 5 --lifetime 300 \
      --url "host=$peer port=$PORT user=postgres dbname=postgres connect_timeout=3"); then
      # Nothing else can be tried with a cluster that exists: the container starts again.
      printf '%s\n' "$token" | set_up cluster join --token - --cluster-address "$peer:$RAFT_PORT" || exit 1
      return 0
    fi
  done
  return 1
}

create() {
  [ -s "$PGDATA/PG_VERSION" ] ||
    initdb --data-checksums --auth-local=peer --auth-host=scram-sha-256 --pwfile="$POSTGRES_PASSWORD_FILE"
  set_up node init --cluster "$CLUSTER" --hba "host all all all scram-sha-256"
}

until [ -e "$PGDATA/pgquorum.member" ] || join; do
  if [ "${BOOTSTRAP:-}" = "$NODE" ]; then create; else sleep 1; fi
done
exec postgres
