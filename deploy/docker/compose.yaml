# Three nodes on one machine. docs/operate/containers.md says how to build the image and make the two tokens.
name: aqueduct

x-settings: &settings
  AQUEDUCT_INITIAL_CLUSTER: aqueduct-1,aqueduct-2,aqueduct-3
  AQUEDUCT_CLUSTER_TOKEN_FILE: /run/secrets/cluster.token
  AQUEDUCT_CLIENT_TOKEN_FILE: /run/secrets/client.token
  # The published ports are on loopback. See 'Turn on TLS' in docs/operate/containers.md.
  # With a certificate, .env must name the mode: the node refuses this value then, and does not fall back on clear text.
  AQUEDUCT_TLS_MODE: ${AQUEDUCT_TLS_MODE:-off${AQUEDUCT_TLS_CERT_FILE:+ with a certificate, so set AQUEDUCT_TLS_MODE=required in .env}}
  # For commands: docker compose exec aqueduct-1 aqueduct status
  AQUEDUCT_TOKEN_FILE: /run/secrets/client.token

# A directory, because a mounted file keeps its old contents when it is replaced by a rename. User 10001 must
# be able to read it and its files, so it is the mode of `secrets` that keeps others out.
# The variable has no default, so that `up` stops no node of a cluster whose tokens have yet to be copied there.
x-secrets: &secrets
  type: bind
  source: ${NODE_SECRETS:?follow 'Start' or 'From the Compose file of 0.4.0' in docs/operate/containers.md}
  target: /run/secrets
  read_only: true

x-node: &node
  image: aqueduct:0.7.0
  restart: unless-stopped
  # Your own settings, such as those for TLS.
  env_file: .env
  # Compose restarts no unhealthy container, and `up --wait` waits for this.
  healthcheck:
    test: [CMD, aqueduct, health, --ready, --timeout, "4"]
    interval: 3s
    timeout: 5s
    start_period: 5m
  stop_grace_period: 30s
  mem_limit: ${NODE_MEMORY:-1g}
  read_only: true
  # `recover` and the dumps copy log databases there.
  tmpfs: ["/tmp:mode=1777"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  aqueduct-1:
    <<: *node
    environment: {<<: *settings, AQUEDUCT_ADVERTISE_HOST: aqueduct-1}
    volumes: ["data-1:/var/lib/aqueduct", *secrets]
    ports: ["127.0.0.1:7400:7400", "127.0.0.1:7403:7403"]
  aqueduct-2:
    <<: *node
    environment: {<<: *settings, AQUEDUCT_ADVERTISE_HOST: aqueduct-2}
    volumes: ["data-2:/var/lib/aqueduct", *secrets]
    ports: ["127.0.0.1:7410:7400", "127.0.0.1:7413:7403"]
  aqueduct-3:
    <<: *node
    environment: {<<: *settings, AQUEDUCT_ADVERTISE_HOST: aqueduct-3}
    volumes: ["data-3:/var/lib/aqueduct", *secrets]
    ports: ["127.0.0.1:7420:7400", "127.0.0.1:7423:7403"]
  # It runs only if you name it or its profile; see 'Keep an archive' in docs/operate/containers.md.
  archive:
    <<: *node
    profiles: [archive]
    command: archive run "${ARCHIVE_URL:-file:///var/lib/aqueduct/archive}" ${ARCHIVE_KEY_FILE:+--key-file /run/archive.key} ${ARCHIVE_FLAGS:-}
    # The keys of a bucket are not in .env, which the nodes get too.
    env_file: [.env, secrets/archive.env]
    environment:
      # With a certificate, .env must name them too.
      AQUEDUCT_SERVERS: ${ARCHIVE_SERVERS:-${AQUEDUCT_TLS_CERT_FILE:+set ARCHIVE_SERVERS in place of }tcp://aqueduct-1,tcp://aqueduct-2,tcp://aqueduct-3}
      AQUEDUCT_TOKEN_FILE: /run/secrets/client.token
      # For other commands in this container, such as a restore.
      ARCHIVE_URL: ${ARCHIVE_URL:-file:///var/lib/aqueduct/archive}
      ARCHIVE_KEY_FILE: ${ARCHIVE_KEY_FILE:+/run/archive.key}
    volumes:
      - ${ARCHIVE_VOLUME:-archive}:/var/lib/aqueduct
      - *secrets
      # The key is not among the secrets that the nodes get too. Without one, an empty file stands there.
      - {type: bind, source: "${ARCHIVE_KEY_FILE:-/dev/null}", target: /run/archive.key, read_only: true}
    # The check looks for a node. `aqueduct status` shows the archive's lag.
    healthcheck: {disable: true}
    mem_limit: 1g

volumes:
  data-1:
  data-2:
  data-3:
  archive:
