# Two independent clusters side by side, an application's and one for metrics, behind one HAProxy. See deploy/README.md.
version: "3.9"

x-node: &node
  image: ${PGQUORUM_IMAGE:-pgquorum}
  init: true
  restart: unless-stopped
  stop_grace_period: 2m
  shm_size: 256m

x-db: &db
  <<: *node
  secrets: [db_password]
x-db-environment: &db-environment
  CLUSTER: db
  PEERS: db1 db2 db3
  BOOTSTRAP: ${DB_BOOTSTRAP:-}
  POSTGRES_USER: ${POSTGRES_USER:-}
  POSTGRES_DB: ${POSTGRES_DB:-}
  POSTGRES_PASSWORD_FILE: /run/secrets/db_password

x-metrics: &metrics
  <<: *node
  secrets: [metrics_password]
x-metrics-environment: &metrics-environment
  CLUSTER: metrics
  PEERS: metrics1 metrics2 metrics3
  BOOTSTRAP: ${METRICS_BOOTSTRAP:-}
  POSTGRES_USER: ${METRICS_DB_USER:-}
  POSTGRES_PASSWORD_FILE: /run/secrets/metrics_password

services:
  db1:
    <<: *db
    hostname: db1
    environment: {<<: *db-environment, NODE: db1}
    volumes: ["db1:/var/lib/postgresql"]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.postgres.replica == 1]}}
  db2:
    <<: *db
    hostname: db2
    environment: {<<: *db-environment, NODE: db2}
    volumes: ["db2:/var/lib/postgresql"]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.postgres.replica == 2]}}
  db3:
    <<: *db
    hostname: db3
    environment: {<<: *db-environment, NODE: db3}
    volumes: ["db3:/var/lib/postgresql"]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.postgres.replica == 3]}}
  metrics1:
    <<: *metrics
    hostname: metrics1
    environment: {<<: *metrics-environment, NODE: metrics1}
    volumes: ["metrics1:/var/lib/postgresql"]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.metrics.replica == 1]}}
  metrics2:
    <<: *metrics
    hostname: metrics2
    environment: {<<: *metrics-environment, NODE: metrics2}
    volumes: ["metrics2:/var/lib/postgresql"]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.metrics.replica == 2]}}
  metrics3:
    <<: *metrics
    hostname: metrics3
    environment: {<<: *metrics-environment, NODE: metrics3}
    volumes: ["metrics3:/var/lib/postgresql"]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.metrics.replica == 3]}}
  haproxy:
    image: haproxy:2.6
    restart: unless-stopped
    configs: [{source: haproxy, target: /usr/local/etc/haproxy/haproxy.cfg}]
    ports: ["5432:5432", "5442:5442"]

configs:
  haproxy: {file: ./haproxy.cfg}

secrets:
  db_password: {file: ./db_password}
  metrics_password: {file: ./metrics_password}

volumes: {db1: {}, db2: {}, db3: {}, metrics1: {}, metrics2: {}, metrics3: {}}
