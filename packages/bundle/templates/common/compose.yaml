x-agent: &agent
  build: .
  restart: unless-stopped
  stop_grace_period: 6m # a drain waits up to 5 min for model calls; with a drainTimeout, a minute more than that
  depends_on: [nats]
  networks: { default: { aliases: [agents] } }
  environment: &environment
    PLEXUS_SERVERS: nats://nats:4222
    # As they are in your shell.
    PLEXUS_LLM_PROVIDER:
    PLEXUS_LLM_PRICE:
    PLEXUS_LLM_STRONG_MODEL:
    PLEXUS_LLM_STRONG_PRICE:
    PLEXUS_LLM_MODEL:
    PLEXUS_LLM_API_KEY:
    PLEXUS_LLM_BASE_URL:
    ANTHROPIC_API_KEY:
    OPENAI_API_KEY:

volumes:
  nats:

services:
  nats:
    image: nats:2.15.4-alpine
    command: [--config, /etc/nats/nats.conf]
    # A write is on disk before it is confirmed. NATS_SYNC_INTERVAL=2m is faster, and a power failure then loses confirmed writes.
    # Without the inner quotes, the broker would read 2m as two million seconds.
    environment:
      NATS_SYNC_INTERVAL: '"${NATS_SYNC_INTERVAL:-always}"'
      NATS_MAX_FILE_STORE: &store ${NATS_MAX_FILE_STORE:-20Gi} # keep it below the size of the disk
    restart: unless-stopped
    volumes: ["./nats.conf:/etc/nats/nats.conf:ro", "nats:/data"]
    ports: ["127.0.0.1:${NATS_PORT:-4222}:4222"] # it asks for no password: publish it no further

  prune: # deletes what is older than the retention in mesh.ts
    <<: *agent
    networks: [default]
    environment: { PLEXUS_SERVERS: "nats://nats:4222" } # without the keys of models
    command: [node_modules/.bin/plexus, prune, --yes, --every, 1h]

  monitor: # serves the metrics of the whole mesh, such as backlogs
    <<: *agent
    profiles: [metrics]
    environment: { PLEXUS_SERVERS: "nats://nats:4222", PLEXUS_MAX_FILE_STORE: *store }
    command: [node_modules/.bin/plexus, monitor]

  prometheus:
    image: prom/prometheus
    profiles: [metrics]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./plexus-rules.yml:/etc/prometheus/plexus-rules.yml:ro
    ports: ["127.0.0.1:9090:9090"]
