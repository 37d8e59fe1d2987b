# A static binary and nothing else: no shell, no package, no other user's file.
#
# This is not the released program. It is built without PGO, and on x86-64 takes more processor
# time for a request (docs/operations/performance.md). `make packages` builds the released image.
#
#   docker build --pull -f deploy/Dockerfile -t oncegate .
#   docker run --read-only -v oncegate:/data -v "$PWD/policies:/etc/oncegate:ro" -p 8080:8080 oncegate
#
# On Alpine the compiler's own target is musl, which links statically and, unlike a static glibc,
# resolves names without further files.
FROM rust:1.100-alpine AS build
WORKDIR /src
COPY . .
# The cache mounts keep crates and compiled dependencies between builds; the binary has to leave.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --locked --profile dist --package oncegate \
    && mkdir -p /out/data \
    && cp target/dist/oncegate /out/ \
    && cat LICENSE-MIT LICENSE-APACHE >/out/copyright

# The newest Alpine has Mozilla's current root certificates. Those of the compiler's image can be years old.
FROM alpine:3 AS certificates

FROM scratch
# For `rediss://` with a certificate of a public authority.
COPY --from=certificates /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/copyright /usr/share/doc/oncegate/
COPY --from=build /out/oncegate /
# The only place that is written to, and only by the embedded store: mount a volume there.
COPY --from=build --chown=65532:65532 /out/data /data
# A number, so that Kubernetes can see that it is not root.
USER 65532:65532
# In a container, loopback is reached by nobody. The admin listener stays there until it has a token.
ENV ONCEGATE_LISTENER__ADDRESS=0.0.0.0:8080
EXPOSE 8080 9900
ENTRYPOINT ["/oncegate"]
CMD ["serve", "--config", "/etc/oncegate"]
