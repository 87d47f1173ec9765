# A trial cluster on one machine, without TLS or API keys. The APIs are published on loopback only, at
# http://127.0.0.1:8400, :8410 and :8420. Set N1_PORT, N2_PORT and so on to change the ports.
#
#   docker compose up --build --detach --wait     (Compose 1: docker-compose up --build -d)
#   curl http://127.0.0.1:8400/v1/leases/invoices/B-1042 -d '{"holder":"me"}'
#
# --profile five adds two nodes. See docs/deploy.md before you remove them, or to replace a lost volume.
# --profile fencing adds PostgreSQL with a guarded table, and shows a stale write being rejected:
#
#   docker compose --profile fencing up --build

x-node: &node
  image: &image ${HIGHWATER_IMAGE:-highwater:local}
  restart: unless-stopped
  # SIGTERM transfers leadership first.
  stop_grace_period: 30s
  environment: &environment
    HIGHWATER_HTTP_ADDR: 0.0.0.0:8400
    HIGHWATER_CLUSTER_ADDR: 0.0.0.0:8401
    HIGHWATER_INSECURE_HTTP: "true"
    HIGHWATER_INSECURE_CLUSTER: "true"
    # These nodes form the cluster once. After that, every empty node joins it.
    HIGHWATER_INITIAL_CLUSTER: ${HIGHWATER_INITIAL_CLUSTER-n1=n1:8401,n2=n2:8401,n3=n3:8401}
    HIGHWATER_JOIN: ${HIGHWATER_JOIN-http://n1:8400,http://n2:8400,http://n3:8400}

services:
  n1:
    <<: *node
    # Only one service builds the image, because concurrent builds of one tag can fail.
    build: .
    hostname: n1
    environment:
      <<: *environment
      HIGHWATER_NODE_ID: n1
      HIGHWATER_HTTP_ADVERTISE: n1:8400
      HIGHWATER_CLUSTER_ADVERTISE: n1:8401
    command: serve
    ports: ["127.0.0.1:${N1_PORT-8400}:8400"]
    volumes: ["n1:/data"]
  n2:
    <<: *node
    hostname: n2
    environment:
      <<: *environment
      HIGHWATER_NODE_ID: n2
      HIGHWATER_HTTP_ADVERTISE: n2:8400
      HIGHWATER_CLUSTER_ADVERTISE: n2:8401
    command: serve
    ports: ["127.0.0.1:${N2_PORT-8410}:8400"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    hostname: n3
    environment:
      <<: *environment
      HIGHWATER_NODE_ID: n3
      HIGHWATER_HTTP_ADVERTISE: n3:8400
      HIGHWATER_CLUSTER_ADVERTISE: n3:8401
    command: serve
    ports: ["127.0.0.1:${N3_PORT-8420}:8400"]
    volumes: ["n3:/data"]
  n4:
    <<: *node
    profiles: [five]
    hostname: n4
    environment:
      <<: *environment
      HIGHWATER_NODE_ID: n4
      HIGHWATER_HTTP_ADVERTISE: n4:8400
      HIGHWATER_CLUSTER_ADVERTISE: n4:8401
    command: serve
    ports: ["127.0.0.1:${N4_PORT-8430}:8400"]
    volumes: ["n4:/data"]
  n5:
    <<: *node
    profiles: [five]
    hostname: n5
    environment:
      <<: *environment
      HIGHWATER_NODE_ID: n5
      HIGHWATER_HTTP_ADVERTISE: n5:8400
      HIGHWATER_CLUSTER_ADVERTISE: n5:8401
    command: serve
    ports: ["127.0.0.1:${N5_PORT-8440}:8400"]
    volumes: ["n5:/data"]

  postgres:
    profiles: [fencing]
    image: &postgres ${POSTGRES_IMAGE:-postgres:17-alpine}
    environment:
      POSTGRES_PASSWORD: owner
      POSTGRES_DB: billing
    volumes:
      - postgres:/var/lib/postgresql/data
      - ./scripts/fencing-story.sql:/docker-entrypoint-initdb.d/invoices.sql:ro
    healthcheck:
      # Use TCP: during initialization, PostgreSQL listens only on its Unix socket.
      test: [CMD, pg_isready, --host=127.0.0.1, --username=postgres]
      interval: 1s
      retries: 60

  guard:
    profiles: [fencing]
    image: *image
    depends_on:
      n1: {condition: service_healthy}
      postgres: {condition: service_healthy}
    command:
      - fence
      - install
      - postgres://postgres:owner@postgres/billing
      - --table=invoices
      - --resource='invoices/' || id

  fencing:
    profiles: [fencing]
    image: *postgres
    environment:
      PGHOST: postgres
      PGDATABASE: billing
      PGUSER: app
      PGPASSWORD: app
    depends_on:
      n2: {condition: service_healthy}
      guard: {condition: service_completed_successfully}
    volumes: ["./scripts/fencing-story.sh:/fencing-story.sh:ro"]
    command: /fencing-story.sh

volumes:
  n1:
  n2:
  n3:
  n4:
  n5:
  postgres:
