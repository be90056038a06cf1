# Adds ingest to compose.yaml or cluster.yaml. CHECKS is the absolute path of a directory with mapping.yaml and specs/, as
# 'spex attach' writes it. See docs/production.md#docker-compose.
x-command: &command
  image: ${SPEX_IMAGE:-}
  build: {context: ../.., dockerfile: deploy/docker/Dockerfile}
  environment: [SPEX_ADDR=spex:7300, SPEX_NAMESPACE, DATABASE_URL]
x-checks: &checks
  type: bind
  source: ${CHECKS:?set CHECKS to the absolute path of the directory with mapping.yaml and specs/}
  target: /checks
  read_only: true
  bind: {create_host_path: false}
services:
  specifications:
    <<: *command
    command: spec apply /checks/specs --finish-after 1h --timeout 5m
    volumes: [*checks]
  ingest:
    <<: *command
    command: ingest /checks/mapping.yaml --metrics-listen 0.0.0.0:7390
    depends_on:
      specifications: {condition: service_completed_successfully}
    extra_hosts: ["host.docker.internal:host-gateway"]
    ports: ["127.0.0.1:7391:7390"]
    # A mapping that reads files needs state_dir: /data.
    volumes: [*checks, "ingest:/data"]
    restart: unless-stopped
    stop_grace_period: 1m
volumes:
  ingest:
