# The trading mesh on three brokers, with two containers of each agent. README.md describes it.
#
#   node scripts/setup.mjs   # in the root of the repository: builds what the image is made of
#   docker compose -f packages/examples/trading/compose.yaml up --build --detach

x-plexus: &plexus
  image: ${PLEXUS_IMAGE:-plexus}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  environment:
    PLEXUS_SERVERS: nats://nats-1:4222,nats://nats-2:4222,nats://nats-3:4222
    PLEXUS_MESH: trading
  # The image's check would start 28 Node.js processes every ten seconds. Prometheus watches instead.
  healthcheck: { disable: true }

x-after-desk: &after-desk
  <<: *plexus
  # The desk waits for the brokers, and its image is that of all others.
  depends_on: [desk]

x-agent: &agent
  <<: *after-desk
  # The name under which Prometheus finds the containers of all agents.
  networks: { default: { aliases: [agents] } }
  deploy: { replicas: 2 }

x-monitoring: &monitoring
  restart: unless-stopped
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

services:
  nats-1: { extends: { file: ../../../deploy/compose.yaml, service: nats-1 } }
  nats-2: { extends: { file: ../../../deploy/compose.yaml, service: nats-2 } }
  nats-3: { extends: { file: ../../../deploy/compose.yaml, service: nats-3 } }

  index: { <<: *agent, command: [trading, index] }
  stocks: { <<: *agent, command: [trading, stocks] }
  macro: { <<: *agent, command: [trading, macro] }
  technical: { <<: *agent, command: [trading, technical] }
  fundamental: { <<: *agent, command: [trading, fundamental] }
  sentiment: { <<: *agent, command: [trading, sentiment] }
  commentary: { <<: *agent, command: [trading, commentary] }
  trend: { <<: *agent, command: [trading, trend] }
  reversion: { <<: *agent, command: [trading, reversion] }
  regime: { <<: *agent, command: [trading, regime] }
  risk: { <<: *agent, command: [trading, risk] }
  order: { <<: *agent, command: [trading, order] }
  portfolio: { <<: *agent, command: [trading, portfolio] }

  # Opens the session, and measures the three figures.
  desk:
    <<: *plexus
    build: { context: ../../.., dockerfile: deploy/Dockerfile }
    command: trading desk --rate ${TRADING_RATE:-500} --seconds ${TRADING_SECONDS:-3300}
    ports: ["127.0.0.1:${DESK_PORT:-8080}:8080"]
    depends_on:
      nats-1: { condition: service_healthy }
      nats-2: { condition: service_healthy }
      nats-3: { condition: service_healthy }

  monitor:
    <<: *after-desk
    command: [plexus, monitor]

  # These two let every visitor read: publish them no further.
  prometheus:
    <<: *monitoring
    image: ${PROMETHEUS_IMAGE:-prom/prometheus}
    volumes:
      - ./monitoring/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../../../deploy/monitoring/rules.yml:/etc/prometheus/rules.yml:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]

  grafana:
    <<: *monitoring
    image: ${GRAFANA_IMAGE:-grafana/grafana}
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/trading.json
    volumes:
      - ./monitoring/trading.json:/etc/grafana/trading.json:ro
      - ../../../deploy/monitoring/grafana/dashboards:/etc/grafana/provisioning/dashboards:ro
      - ../../../deploy/monitoring/grafana/datasources:/etc/grafana/provisioning/datasources:ro
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]

volumes:
  prometheus:
  nats-1:
  nats-2:
  nats-3:
