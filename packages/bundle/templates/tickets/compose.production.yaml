# This project on three brokers that admit only its roles, with Prometheus and the alerts.
# node_modules/plexus/docs/operating/production.md says how to start, deploy and maintain it.

x-broker: &broker
  image: ${NATS_IMAGE:-nats:2.15.4-alpine}
  restart: unless-stopped
  environment:
    # The most that each broker stores. Keep three times that below the size of the disk.
    NATS_MAX_FILE_STORE: &store ${NATS_MAX_FILE_STORE:-20Gi}
  stop_signal: SIGUSR2 # hands its streams and clients to the others first
  stop_grace_period: 60s
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  healthcheck: # the cluster has a leader, and this broker has caught up
    test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:8222/healthz"]
    interval: 5s
    timeout: 10s
    retries: 30
  depends_on: { setup: { condition: service_completed_successfully } }

x-mesh: &mesh
  PLEXUS_SERVERS: nats://nats-1:4222,nats://nats-2:4222,nats://nats-3:4222

x-login: &login
  <<: *mesh
  PLEXUS_CREDS: /run/plexus/plexus.creds

x-image: &image
  build:
    context: .
    args: { BUILDER: "${NODE_BUILDER:-node:26}", BASE: "${NODE_IMAGE:-node:26-slim}" }
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

x-member: &member
  <<: *image
  environment: *login
  depends_on: { authority: { condition: service_healthy } }

x-ready: &ready
  test: [CMD, node, node_modules/plexus/deploy/image/healthcheck.mjs, /readyz]
  interval: 10s
  timeout: 20s
  start_period: 60s

x-agent: &agent
  <<: *member
  env_file: .env # the model and its key; git ignores it, so copy it into a clone or `touch .env`
  restart: unless-stopped
  stop_grace_period: 6m # a drain waits up to 5 min for model calls
  healthcheck: *ready

x-keys: &keys
  <<: *image
  environment: { <<: *mesh, PLEXUS_AUTH_DIR: /authority }
  volumes:
    - authority:/authority
    - broker-auth:/broker
    # One line for each role of roles.ts, and one for the built-in admin.
    - admin-creds:/secrets/admin
    - customer-creds:/secrets/customer
    - monitor-creds:/secrets/monitor
    - operator-creds:/secrets/operator
    - replies-creds:/secrets/replies
    - triage-creds:/secrets/triage

services:
  triage:
    <<: *agent
    command: [agents/triage.ts]
    environment: { <<: *login, ALLOW_STAND_IN: "${ALLOW_STAND_IN:-}" }
    volumes: ["triage-creds:/run/plexus:ro"]
    deploy: { replicas: 3 }

  customer:
    <<: *agent
    command: [agents/customer.ts]
    volumes: ["customer-creds:/run/plexus:ro"]
    deploy: { replicas: 2 }

  replies:
    <<: *agent
    command: [agents/replies.ts]
    volumes: ["replies-creds:/run/plexus:ro"]

  cli: # the plexus command, as the operator
    <<: *image # without depends_on, with which `run` would restart the brokers or wait for them
    profiles: [tools]
    entrypoint: [node, node_modules/.bin/plexus]
    environment: { <<: *login, PLEXUS_MAX_FILE_STORE: *store }
    volumes: ["operator-creds:/run/plexus:ro"]

  prune: # deletes what is older than the retention in mesh.ts
    <<: *member
    command: [node_modules/.bin/plexus, prune, --yes, --every, 1h]
    volumes: ["admin-creds:/run/plexus:ro"]
    restart: unless-stopped

  monitor: # serves the metrics of the whole mesh, such as backlogs
    <<: *member
    command: [node_modules/.bin/plexus, monitor]
    environment: { <<: *login, PLEXUS_MAX_FILE_STORE: *store }
    volumes: ["monitor-creds:/run/plexus:ro"]
    restart: unless-stopped
    healthcheck:
      <<: *ready
      test: [CMD, node, node_modules/plexus/deploy/image/healthcheck.mjs, /livez]

  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus}
    restart: unless-stopped
    volumes:
      - ./production/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./plexus-rules.yml:/etc/prometheus/plexus-rules.yml:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"] # it asks for no login: publish it no further

  setup: # makes the keys and credentials that are missing, reads roles.ts, and ends
    <<: *keys
    command: [node_modules/plexus/deploy/image/secure-setup.mjs, roles.ts, nats-1, nats-2, nats-3]
    user: "0:0" # only until it has given the volumes to user 1000
    cap_add: [CHOWN, SETGID, SETUID]
    network_mode: none

  authority: # tells the brokers of roles and keys, and creates the streams, which no agent may
    <<: *keys
    command: [node_modules/.bin/plexus, auth, push, --stay]
    restart: unless-stopped
    healthcheck:
      test: [CMD, node, -e, "process.exit(require('/authority/authority.json').inForce ? 0 : 1)"]
      interval: 10s
      retries: 30
    depends_on:
      nats-1: { condition: service_healthy }
      nats-2: { condition: service_healthy }
      nats-3: { condition: service_healthy }

  # The brokers have no TLS: publish their ports no further before you add it.
  nats-1:
    <<: *broker
    command: [--config, /etc/nats/nats.conf, --name, nats-1]
    volumes:
      - ./production/nats.conf:/etc/nats/nats.conf:ro
      - broker-auth:/etc/nats/auth:ro
      - nats-1:/data
    ports: ["127.0.0.1:${NATS_PORT_1:-4222}:4222"]

  nats-2:
    <<: *broker
    command: [--config, /etc/nats/nats.conf, --name, nats-2]
    volumes:
      - ./production/nats.conf:/etc/nats/nats.conf:ro
      - broker-auth:/etc/nats/auth:ro
      - nats-2:/data
    ports: ["127.0.0.1:${NATS_PORT_2:-4223}:4222"]

  nats-3:
    <<: *broker
    command: [--config, /etc/nats/nats.conf, --name, nats-3]
    volumes:
      - ./production/nats.conf:/etc/nats/nats.conf:ro
      - broker-auth:/etc/nats/auth:ro
      - nats-3:/data
    ports: ["127.0.0.1:${NATS_PORT_3:-4224}:4222"]

volumes:
  authority:
  broker-auth:
  admin-creds:
  customer-creds:
  monitor-creds:
  operator-creds:
  replies-creds:
  triage-creds:
  nats-1:
  nats-2:
  nats-3:
  prometheus:
