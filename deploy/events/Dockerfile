# Relays and consumers: a static binary with TLS, SCRAM and zstd. The image has no shell and no package.
#
#   docker build --pull -f deploy/events/Dockerfile -t oncegate-events .
#   docker run --read-only -v "$PWD/events.toml:/etc/oncegate-events/events.toml:ro" oncegate-events
FROM rust:1.100-bookworm AS build
# The newest of these is always the right one.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install --yes --no-install-recommends musl-tools python3 \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# The cache mounts keep crates and compiled dependencies between builds; the binary has to leave.
# librdkafka's `configure` ignores Cargo's target and takes its compiler from CC.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    musl="$(uname -m)-unknown-linux-musl" \
    && rustup target add "$musl" \
    && CC=musl-gcc HOST_CC=cc cargo build --locked --profile dist --target "$musl" --package oncegate-events \
    && install -D "target/$musl/dist/oncegate-events" /out/oncegate-events \
    && cat LICENSE-MIT LICENSE-APACHE >/out/copyright \
    && deploy/packages/notices.py oncegate-events >>/out/copyright

# The newest Alpine has Mozilla's current root certificates. Those of the compiler's image can be years old.
FROM alpine:3 AS certificates

FROM scratch
# For brokers, databases and gateways with a certificate of a public authority.
COPY --from=certificates /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/copyright /usr/share/doc/oncegate-events/
COPY --from=build /out/oncegate-events /
# A number, so that Kubernetes can see that it is not root.
USER 65532:65532
# In a container, loopback is reached by nobody.
ENV ONCEGATE_ADMIN__ADDRESS=0.0.0.0:9901
EXPOSE 9901
ENTRYPOINT ["/oncegate-events"]
CMD ["run", "--config", "/etc/oncegate-events/events.toml"]
