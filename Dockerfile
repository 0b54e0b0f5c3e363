# docker build --tag andiron .
# docker build --tag andiron:python --target python .
# With --build-arg FEATURES= the image has no Spark engine and builds in minutes. See docs/operations/deployment.md.
FROM rust:1.100.1-bookworm AS build
ARG FEATURES=spark
ARG PROFILE=release
ARG ANDIRON_COMMIT=""
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/source/target \
    cargo build --locked --package andiron --profile "$PROFILE" --no-default-features --features "$FEATURES" \
    && cp "target/$PROFILE/andiron" LICENSE* /

FROM debian:bookworm-slim AS server

# Health checks of existing compose files call nc and netstat, and expect sh to be bash.
# Debian removes a package's version once it is superseded, so none is pinned.
# hadolint ignore=DL3008,DL4005
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates net-tools netcat-openbsd tini \
    && rm -rf /var/lib/apt/lists/* \
    && ln -sf bash /bin/sh \
    && useradd --uid 1000 --create-home appuser

# --build-context build=FOLDER takes these from the unpacked archive of a release, and compiles nothing.
COPY --from=build /andiron /usr/bin/andiron
COPY --from=build /LICENSE* /usr/share/doc/andiron/
COPY deploy/image/bin/ /usr/bin/
COPY deploy/image/scripts/ /etc/confluent/docker/

# The paths of Kafka's images. Group 0 may write where the user may, for containers that run under another user id.
RUN for tools in /usr/bin /opt/kafka/bin /opt/bitnami/kafka/bin; do andiron tools "$tools" > /dev/null || exit; done \
    && mkdir -p /etc/kafka/docker /etc/kafka/secrets /opt/bitnami/scripts/kafka \
    && for script in /etc/kafka/docker/run /opt/bitnami/scripts/kafka/run.sh /usr/bin/start-kafka.sh; do \
        ln -s /usr/bin/andiron-start "$script" || exit; \
    done \
    && ln -s /usr/bin/env /opt/bitnami/scripts/kafka/entrypoint.sh \
    && mkdir -p /var/lib/kafka/data /var/lib/kafka/node /bitnami/kafka/data /kafka /tmp/kraft-combined-logs /tmp/kafka-logs \
        /opt/kafka/config /opt/bitnami/kafka/config \
    && set -- /var/lib/kafka /bitnami /kafka /tmp/kraft-combined-logs /tmp/kafka-logs /opt/kafka/config \
        /opt/bitnami/kafka/config /etc/kafka /etc/confluent/docker /home/appuser \
    && chown -R 1000:0 "$@" \
    && chmod -R g=u "$@"

ENV ANDIRON_IMAGE=true KAFKA_HOME=/opt/kafka
USER 1000
WORKDIR /home/appuser
VOLUME /var/lib/kafka/data
EXPOSE 9092
HEALTHCHECK --interval=5s --timeout=5s --start-period=5m CMD ["andiron", "health"]
ENTRYPOINT ["tini", "-s", "--"]
CMD ["andiron-start"]

# Also runs scripts, Python functions and jobs.
FROM server AS python
ARG PACKAGES="pyspark-client>=4.0,<4.4 pandas<3"
USER 0
# hadolint ignore=DL3008,SC2086
RUN apt-get update \
    && apt-get install --yes --no-install-recommends python3-venv \
    && rm -rf /var/lib/apt/lists/* \
    && python3 -m venv /opt/python \
    && /opt/python/bin/pip install --no-cache-dir $PACKAGES
# Python takes the user's name from USER if /etc/passwd lacks the container's user id.
ENV PATH=/opt/python/bin:$PATH PYSPARK_PYTHON=/opt/python/bin/python USER=appuser
USER 1000

# The last stage is the default.
FROM server
