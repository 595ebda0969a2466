# The image of a node, the agent and the command line; see docs/operate/containers.md. From the repository's root:
#
#   docker build -f deploy/docker/Dockerfile --build-arg AQUEDUCT_COMMIT=$(git rev-parse HEAD) -t aqueduct:0.7.0 .

FROM rust:1.95-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends jq
WORKDIR /src
COPY . .
# For `aqueduct --version`; the build does not see the repository.
ARG AQUEDUCT_COMMIT
# The tarball has the stripped program, and the licences of its libraries.
RUN scripts/package --tarball-only --level 1 --out /packages \
    && mkdir /local \
    && tar -C /local --strip-components=1 -xf /packages/*.tar.gz

FROM debian:bookworm-slim
# Webhooks, bridges and the archiver verify their peers against these.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /local/bin/ /usr/local/bin/
COPY --from=build /local/share/doc/ /usr/local/share/doc/
# A platform that chooses the user gives it the group 0.
RUN groupadd --gid 10001 aqueduct \
    && useradd --uid 10001 --gid 10001 --home-dir /var/lib/aqueduct --shell /usr/sbin/nologin aqueduct \
    && install -d -m 770 -o 10001 -g 0 /var/lib/aqueduct

# Below the volume's root, which may have another owner and a lost+found: a node makes its directory private.
ENV AQUEDUCT_DATA_DIR=/var/lib/aqueduct/node
# All addresses of IPv4 and IPv6. With these, a node starts only if it is given token files, AQUEDUCT_ADVERTISE_HOST,
# and a certificate or AQUEDUCT_TLS_MODE=off.
ENV AQUEDUCT_LISTEN=[::]:7400
ENV AQUEDUCT_PEER=[::]:7401
ENV AQUEDUCT_ADMIN=[::]:7402
ENV AQUEDUCT_HTTP=[::]:7403
# A removed node stays up and is not ready. If it exited, the engine would start it again without end.
ENV AQUEDUCT_EXIT_IF_REMOVED=false

# By number, so that Kubernetes can tell that it is not root.
USER 10001:10001
VOLUME /var/lib/aqueduct
EXPOSE 7400 7401 7402 7403
# Not --ready: Swarm replaces an unhealthy container, which does not help a node that waits for others.
HEALTHCHECK --interval=10s --timeout=5s --retries=12 --start-period=1h CMD ["aqueduct", "health", "--timeout", "4"]
ENTRYPOINT ["aqueduct"]
CMD ["node"]
