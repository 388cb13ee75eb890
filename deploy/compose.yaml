# Three brokers, and as many processes of an agent as you like:
#
#   node scripts/setup.mjs                                               # builds what the image is made of
#   docker compose -f deploy/compose.yaml up --build --scale agent=3
#   docker compose -f deploy/compose.yaml run --rm cli agents ls
#   docker compose -f deploy/compose.yaml --profile monitoring up --build # docs/operating/monitoring.md
#
# README.md says how to run agents of your own.

x-broker: &broker
  image: ${NATS_IMAGE:-nats:2.15.4-alpine}
  restart: unless-stopped
  # A write is on disk before it is confirmed. NATS_SYNC_INTERVAL=2m is faster, and a power failure then loses confirmed writes.
  # Without the inner quotes, the broker would read 2m as two million seconds.
  environment:
    NATS_SYNC_INTERVAL: '"${NATS_SYNC_INTERVAL:-always}"'
    # The most that each broker stores, such as 20Gi. With -1, a broker takes three quarters of the free disk.
    NATS_MAX_FILE_STORE: ${NATS_MAX_FILE_STORE:--1}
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

x-mesh: &mesh
  PLEXUS_SERVERS: nats://nats-1:4222,nats://nats-2:4222,nats://nats-3:4222
  PLEXUS_MESH: ${PLEXUS_MESH:-plexus}

x-plexus: &plexus
  image: ${PLEXUS_IMAGE:-plexus}
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  environment:
    <<: *mesh
    # As they are in the shell, if they are.
    PLEXUS_LLM_PROVIDER:
    PLEXUS_LLM_PRICE:
    PLEXUS_LLM_STRONG_MODEL:
    PLEXUS_LLM_STRONG_PRICE:
    PLEXUS_LLM_MODEL:
    PLEXUS_LLM_API_KEY:
    PLEXUS_LLM_BASE_URL:

x-monitoring: &monitoring
  profiles: [monitoring]
  restart: unless-stopped
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

services:
  nats-1:
    <<: *broker
    command: [--config, /etc/nats/nats.conf, --name, nats-1]
    volumes:
      - ./nats.conf:/etc/nats/node.conf:ro
      - ./nats.limit.conf:/etc/nats/nats.conf:ro
      - nats-1:/data
    # For the plexus command on this machine. It asks for no password: publish it no further.
    ports: ["127.0.0.1:${NATS_PORT:-4222}:4222"]

  nats-2:
    <<: *broker
    command: [--config, /etc/nats/nats.conf, --name, nats-2]
    volumes:
      - ./nats.conf:/etc/nats/node.conf:ro
      - ./nats.limit.conf:/etc/nats/nats.conf:ro
      - nats-2:/data

  nats-3:
    <<: *broker
    command: [--config, /etc/nats/nats.conf, --name, nats-3]
    volumes:
      - ./nats.conf:/etc/nats/node.conf:ro
      - ./nats.limit.conf:/etc/nats/nats.conf:ro
      - nats-3:/data

  agent:
    <<: *plexus
    command: ["agents/${AGENT:-analyst.ts}"]
    volumes: ["${AGENTS:-./agents}:/plexus/agents:ro"]
    restart: unless-stopped
    # A drain waits up to 5 min for model calls and other recorded effects. With a drainTimeout of your own: a minute more than that.
    stop_grace_period: 6m
    depends_on:
      nats-1: { condition: service_healthy }
      nats-2: { condition: service_healthy }
      nats-3: { condition: service_healthy }

  cli:
    <<: *plexus
    profiles: [tools]
    entrypoint: [node, plexus]

  # Deletes for good. RETENTION is a mesh file such as agents/mesh.ts, or ages such as "--threads 30d --conversations 90d".
  prune:
    <<: *plexus
    profiles: [prune]
    command: plexus prune --yes --every 1h --mesh ${PLEXUS_MESH:-plexus} ${RETENTION:-}
    environment: *mesh
    volumes: ["${AGENTS:-./agents}:/plexus/agents:ro"]
    restart: unless-stopped
    healthcheck: { disable: true }
    depends_on:
      nats-1: { condition: service_healthy }

  monitor:
    <<: [*plexus, *monitoring]
    command: [plexus, monitor]
    environment: &store
      <<: *mesh
      PLEXUS_MAX_FILE_STORE: ${NATS_MAX_FILE_STORE:-http://nats-1:8222}
    depends_on:
      nats-1: { condition: service_healthy }

  console:
    <<: [*plexus, *monitoring]
    image: ${PLEXUS_GATEWAY_IMAGE:-plexus-gateway}
    build: { context: .., dockerfile: deploy/Dockerfile, args: { GATEWAY: "1" } }
    command:
      [
        plexus,
        gateway,
        console.mts,
        --host,
        0.0.0.0,
        --url,
        "http://127.0.0.1:${CONSOLE_PORT:-4280}",
      ]
    environment: *store
    volumes: ["./monitoring/console.ts:/plexus/console.mts:ro"]
    ports: ["127.0.0.1:${CONSOLE_PORT:-4280}:4280"]
    depends_on:
      nats-1: { condition: service_healthy }

  # These three let every visitor read: publish them no further.
  prometheus:
    <<: *monitoring
    image: ${PROMETHEUS_IMAGE:-prom/prometheus}
    volumes: ["./monitoring:/etc/prometheus:ro", "prometheus:/prometheus"]
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]

  alertmanager:
    <<: *monitoring
    image: ${ALERTMANAGER_IMAGE:-prom/alertmanager}
    volumes: ["./monitoring/alertmanager.yml:/etc/alertmanager/alertmanager.yml:ro"]
    ports: ["127.0.0.1:${ALERTMANAGER_PORT:-9093}:9093"]

  grafana:
    <<: *monitoring
    image: ${GRAFANA_IMAGE:-grafana/grafana}
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/provisioning/dashboards/mesh.json
    volumes:
      - ./monitoring/grafana/dashboards:/etc/grafana/provisioning/dashboards:ro
      - ./monitoring/grafana/datasources:/etc/grafana/provisioning/datasources:ro
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]

volumes:
  prometheus:
  nats-1:
  nats-2:
  nats-3:
