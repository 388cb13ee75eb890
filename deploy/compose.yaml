# Three brokers, and as many processes of an agent as you like:
#
#   node scripts/setup.mjs                                               # builds what the image is made of
#   docker compose -f deploy/compose.yaml up --build --scale agent=3
#   docker compose -f deploy/compose.yaml run --rm cli agents ls
#
# README.md says how to run agents of your own.

x-broker: &broker
  image: ${NATS_IMAGE:-nats:2.14-alpine}
  restart: unless-stopped
  # Hands over what it leads, lets its clients go to the others, and ends: a SIGTERM would have them elect new leaders first.
  stop_signal: SIGUSR2
  stop_grace_period: 60s
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  # Healthy: the cluster has a leader, and this node's replicas are up to date. So wait for it before the next one is stopped.
  healthcheck:
    test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:8222/healthz"]
    interval: 2s
    timeout: 2s
    retries: 30

x-plexus: &plexus
  image: ${PLEXUS_IMAGE:-plexus}
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  environment:
    PLEXUS_SERVERS: nats://nats-1:4222,nats://nats-2:4222,nats://nats-3:4222
    PLEXUS_MESH: ${PLEXUS_MESH:-plexus}
    # As they are in the shell, if they are.
    PLEXUS_LLM_PROVIDER:
    PLEXUS_LLM_MODEL:
    PLEXUS_LLM_API_KEY:
    PLEXUS_LLM_BASE_URL:

services:
  nats-1:
    <<: *broker
    command: [--config, /etc/nats/nats.conf, --name, nats-1]
    volumes: ["./nats.conf:/etc/nats/nats.conf:ro", "nats-1:/data"]
    # For the plexus command on this machine. It asks for no password: publish it no further.
    ports: ["127.0.0.1:${NATS_PORT:-4222}:4222"]

  nats-2:
    <<: *broker
    command: [--config, /etc/nats/nats.conf, --name, nats-2]
    volumes: ["./nats.conf:/etc/nats/nats.conf:ro", "nats-2:/data"]

  nats-3:
    <<: *broker
    command: [--config, /etc/nats/nats.conf, --name, nats-3]
    volumes: ["./nats.conf:/etc/nats/nats.conf:ro", "nats-3:/data"]

  agent:
    <<: *plexus
    command: ["agents/${AGENT:-analyst.ts}"]
    volumes: ["${AGENTS:-./agents}:/plexus/agents:ro"]
    restart: unless-stopped
    # A drain waits up to 30 s for handlers that run.
    stop_grace_period: 40s
    depends_on:
      nats-1: { condition: service_healthy }
      nats-2: { condition: service_healthy }
      nats-3: { condition: service_healthy }

  cli:
    <<: *plexus
    profiles: [tools]
    entrypoint: [node, plexus]

volumes:
  nats-1:
  nats-2:
  nats-3:
