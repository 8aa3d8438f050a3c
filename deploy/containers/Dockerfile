# Build from the root of the source tree: docker build -f deploy/containers/Dockerfile -t pgquorum .
FROM debian:12-slim AS build
COPY . /src
WORKDIR /src
RUN make deb BUILD=/tmp/build && rm /tmp/build/deb/*-dbgsym_*.deb

FROM debian:12-slim
COPY --from=build /tmp/build/deb/*.deb /tmp/
RUN mkdir -p /etc/postgresql-common \
 && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.conf \
 && apt-get update \
 && apt-get install -y --no-install-recommends /tmp/*.deb pgbackrest curl ca-certificates \
 && rm -rf /var/lib/apt/lists/* /tmp/*.deb
COPY deploy/containers/entrypoint.sh /usr/local/bin/
# The state directory lies beside the data directory, so one volume holds both.
ENV PATH=/usr/lib/postgresql/15/bin:$PATH PGDATA=/var/lib/postgresql/data LANG=C.UTF-8
VOLUME /var/lib/postgresql
USER postgres
EXPOSE 5432 7432 8080
STOPSIGNAL SIGINT
ENTRYPOINT ["entrypoint.sh"]
