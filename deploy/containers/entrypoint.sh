#!/bin/sh
# Runs one node. At its first start it joins the cluster of PEERS, or creates it if BOOTSTRAP names this node.
# deploy/README.md describes the variables.
set -eu
: "${PGDATA:?}" "${CLUSTER:?}" "${NODE:?}" "${PEERS:?}"
: "${HOST:=$NODE}" "${PORT:=5432}" "${RAFT_PORT:=7432}" "${HTTP_PORT:=8080}" "${BIND:=0.0.0.0}"
home=$(dirname "$PGDATA")
unfinished=$home/$(basename "$PGDATA").unfinished

fail() {
  printf 'entrypoint.sh: %s\n' "$1" >&2
  exit 2
}

# value NAME: the one line of $NAME or of the file $NAME_FILE, without the line ends and the byte order mark of an editor.
value() {
  text=$(printenv "$1") || true
  origin=$1
  if file=$(printenv "$1_FILE") && [ -n "$file" ]; then
    [ -z "$text" ] || fail "both $1 and $1_FILE are set; unset one"
    origin="$1_FILE ($file)"
    if [ ! -f "$file" ] || [ ! -r "$file" ]; then fail "$origin is not a file that $(id -un) can read"; fi
    [ "$(tr -dc '\000' <"$file" | wc -c)" -eq 0 ] || fail "$origin is not plain text; save it as UTF-8"
    text=$(cat "$file")
  fi
  text=$(printf '%s' "${text#"$(printf '\357\273\277')"}" | tr '\r' '\n' | sed '/^[[:space:]]*$/d')
  [ "$(printf '%s' "$text" | wc -l)" -eq 0 ] || fail "$origin has more than one line"
  printf '%s' "$text"
}

read_variables() {
  user=$(value POSTGRES_USER)
  password=$(value POSTGRES_PASSWORD)
  database=$(value POSTGRES_DB)
  initdb_arguments=$(value POSTGRES_INITDB_ARGS)
  user=${user:-postgres}
  database=${database:-$user}
  method=${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}
  waldir=${POSTGRES_INITDB_WALDIR:-}
  case $user in
    *[\"\'\$\\]* | /* | pg_* | pgquorum_*)
      fail "POSTGRES_USER must have no quote, dollar sign or backslash, and not begin with /, pg_ or pgquorum_"
      ;;
  esac
  for name in "$user" "$database"; do
    case $name in
      [[:space:]]* | *[[:space:]]) fail "the name \"$name\" begins or ends with a space" ;;
    esac
  done
  case $method in
    trust) ;;
    scram-sha-256 | md5 | password) [ -n "$password" ] || fail "set POSTGRES_PASSWORD or POSTGRES_PASSWORD_FILE" ;;
    *) fail "POSTGRES_HOST_AUTH_METHOD must be scram-sha-256, md5, password or trust: new nodes log in with it" ;;
  esac
}

set_up() {
  pgquorum "$@" --data "$PGDATA" --node-id "$NODE" --listen "$HOST:$PORT" --raft "$HOST:$RAFT_PORT" \
    --socket-directory "$home" --set "listen_addresses=$BIND" \
    --set "pgquorum.http_port=$HTTP_PORT" --set "pgquorum.http_listen_address=$BIND"
}

join() {
  for peer in $PEERS; do
    [ "$peer" != "$HOST" ] || continue
    if token=$(PGUSER=$user PGPASSWORD=$password pgquorum cluster token --timeout 5 --lifetime 300 \
      --url "host=$peer port=$PORT dbname=postgres connect_timeout=3"); then
      # Nothing else can be tried with a cluster that exists: the container starts again.
      printf '%s\n' "$token" |
        set_up cluster join --token - --cluster-address "$peer:$RAFT_PORT" ${waldir:+--waldir "$waldir"} || exit 1
      return 0
    fi
  done
  return 1
}

# A peer that refuses the login, or has no quorum, still proves that the cluster exists. So does an earlier answer.
answered=
a_peer_has_answered() {
  [ -z "$answered" ] || return 0
  for peer in $PEERS; do
    [ "$peer" != "$HOST" ] || continue
    if pg_isready --quiet --timeout 30 --host "$peer" --port "$PORT" --username "$user" --dbname postgres || [ $? -eq 1 ]; then
      answered=yes
      return 0
    fi
  done
  return 1
}

run_initdb() {
  eval "set -- $initdb_arguments"
  [ -z "$password" ] || set -- --pwfile=/dev/stdin "$@"
  printf '%s\n' "$password" |
    initdb --data-checksums --auth-local=peer --auth-host="$method" --username="$user" ${waldir:+--waldir="$waldir"} "$@"
}

# Creates the database, and a role for this account, with which commands in the container log in. It may run twice.
finish_initdb() {
  account=$(id -un)
  if [ "$user" != "$account" ] && ! grep -q '^container ' "$PGDATA/pg_ident.conf"; then
    { printf 'local all "%s" peer map=container\n' "$user" && cat "$PGDATA/pg_hba.conf"; } >"$unfinished"
    cat "$unfinished" >"$PGDATA/pg_hba.conf"
    printf 'container "%s" "%s"\n' "$account" "$user" >>"$PGDATA/pg_ident.conf"
  fi
  pg_ctl start --wait --timeout 600 --options "-c listen_addresses= -p $PORT -k '$home'"
  psql --no-psqlrc --quiet --host "$home" --port "$PORT" --username "$user" --dbname postgres \
    --set ON_ERROR_STOP=1 --set database="$database" --set account="$account" <<'SQL'
SELECT format('CREATE DATABASE %I', :'database') WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = :'database') \gexec
SELECT format('CREATE ROLE %I SUPERUSER LOGIN', :'account') WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = :'account') \gexec
SQL
  pg_ctl stop --wait --timeout 600
}

create() {
  if [ ! -s "$PGDATA/PG_VERSION" ]; then
    : >"$unfinished"
    run_initdb || { rm "$unfinished" && exit 1; }
  fi
  if [ -e "$unfinished" ]; then
    finish_initdb
    rm "$unfinished"
  fi
  set_up node init --cluster "$CLUSTER" --hba "host all all all $method"
}

[ -e "$PGDATA/pgquorum.member" ] || read_variables
unset POSTGRES_PASSWORD
until [ -e "$PGDATA/pgquorum.member" ] || join; do
  if [ "${BOOTSTRAP:-}" = "$NODE" ] && ! a_peer_has_answered; then create; else sleep 1; fi
done
exec postgres
