# Three nodes on one machine. docs/operate/containers.md says how to build the image and make the two tokens.
name: aqueduct

x-settings: &settings
  AQUEDUCT_INITIAL_CLUSTER: aqueduct-1,aqueduct-2,aqueduct-3
  AQUEDUCT_CLUSTER_TOKEN_FILE: /run/secrets/cluster.token
  AQUEDUCT_CLIENT_TOKEN_FILE: /run/secrets/client.token
  # For commands: docker compose exec aqueduct-1 aqueduct status
  AQUEDUCT_TOKEN_FILE: /run/secrets/client.token

x-node: &node
  image: aqueduct:0.5.0
  restart: unless-stopped
  secrets: [cluster.token, client.token]
  # Compose restarts no unhealthy container, and `up --wait` waits for this.
  healthcheck:
    test: [CMD, aqueduct, health, --ready, --timeout, "4"]
    interval: 3s
    timeout: 5s
    start_period: 5m
  stop_grace_period: 30s
  mem_limit: 1g
  read_only: true
  # `recover` and the dumps copy log databases there.
  tmpfs: ["/tmp:mode=1777"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  aqueduct-1:
    <<: *node
    environment: {<<: *settings, AQUEDUCT_ADVERTISE_HOST: aqueduct-1}
    volumes: ["data-1:/var/lib/aqueduct"]
    ports: ["127.0.0.1:7400:7400", "127.0.0.1:7403:7403"]
  aqueduct-2:
    <<: *node
    environment: {<<: *settings, AQUEDUCT_ADVERTISE_HOST: aqueduct-2}
    volumes: ["data-2:/var/lib/aqueduct"]
    ports: ["127.0.0.1:7410:7400", "127.0.0.1:7413:7403"]
  aqueduct-3:
    <<: *node
    environment: {<<: *settings, AQUEDUCT_ADVERTISE_HOST: aqueduct-3}
    volumes: ["data-3:/var/lib/aqueduct"]
    ports: ["127.0.0.1:7420:7400", "127.0.0.1:7423:7403"]

volumes:
  data-1:
  data-2:
  data-3:

# Compose mounts these files with the owner and mode that they have here. User 10001 must be able to
# read them, so it is their directory that keeps others out.
secrets:
  cluster.token: {file: secrets/cluster.token}
  client.token: {file: secrets/client.token}
