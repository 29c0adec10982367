# A local three-node cluster for evaluation, with Prometheus, Grafana and an OpenTelemetry
# collector:
#
#   docker compose -f deploy/compose.yaml up --build
#
# Ports are bound to localhost, and authentication is disabled. The `kontiki` CLI and Kafka, SQS, AMQP,
# KurrentDB and schema registry clients can connect on their default ports. Grafana is at
# http://localhost:3000, Prometheus at http://localhost:9090.
name: kontiki

x-node: &node
  image: kontiki:0.4.0
  build:
    context: ..
    dockerfile: deploy/Containerfile
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Must be longer than server.stop_timeout_ms.
  stop_grace_period: 45s

x-settings: &settings
  KONTIKI_CLIENT_LISTEN: 0.0.0.0:9640
  KONTIKI_PEER_LISTEN: 0.0.0.0:9641
  KONTIKI_HTTP_LISTEN: 0.0.0.0:9642
  KONTIKI_INITIAL_MEMBERS: 1=one:9641,2=two:9641,3=three:9641
  KONTIKI_INSECURE: "true"
  # Separate listeners for clients on the host, which advertise the published ports.
  KONTIKI_LISTEN__HOST__ADDRESS: 0.0.0.0:9650
  KONTIKI_LISTEN__HOST_KAFKA__PROTOCOL: kafka
  KONTIKI_LISTEN__HOST_KAFKA__ADDRESS: 0.0.0.0:9093
  KONTIKI_TELEMETRY__OTLP_ENDPOINT: http://collector:4317

services:
  one:
    <<: *node
    environment:
      <<: *settings
      KONTIKI_NODE_ID: 1
      KONTIKI_LISTEN__HOST__ADVERTISE: 127.0.0.1:9640
      KONTIKI_LISTEN__HOST_KAFKA__ADVERTISE: 127.0.0.1:9092
    ports:
      - "127.0.0.1:9640:9650"
      - "127.0.0.1:9092:9093"
      - "127.0.0.1:9642:9642"
      - "127.0.0.1:9324:9324"
      - "127.0.0.1:5672:5672"
      - "127.0.0.1:15672:15672"
      - "127.0.0.1:2113:2113"
      - "127.0.0.1:8081:8081"
    volumes: ["one:/var/lib/kontiki"]
  two:
    <<: *node
    environment:
      <<: *settings
      KONTIKI_NODE_ID: 2
      KONTIKI_LISTEN__HOST__ADVERTISE: 127.0.0.1:9740
      KONTIKI_LISTEN__HOST_KAFKA__ADVERTISE: 127.0.0.1:9093
    ports:
      - "127.0.0.1:9740:9650"
      - "127.0.0.1:9093:9093"
      - "127.0.0.1:9742:9642"
      - "127.0.0.1:9325:9324"
      - "127.0.0.1:5673:5672"
      - "127.0.0.1:15673:15672"
      - "127.0.0.1:2114:2113"
      - "127.0.0.1:8082:8081"
    volumes: ["two:/var/lib/kontiki"]
  three:
    <<: *node
    environment:
      <<: *settings
      KONTIKI_NODE_ID: 3
      KONTIKI_LISTEN__HOST__ADVERTISE: 127.0.0.1:9840
      KONTIKI_LISTEN__HOST_KAFKA__ADVERTISE: 127.0.0.1:9094
    ports:
      - "127.0.0.1:9840:9650"
      - "127.0.0.1:9094:9093"
      - "127.0.0.1:9842:9642"
      - "127.0.0.1:9326:9324"
      - "127.0.0.1:5674:5672"
      - "127.0.0.1:15674:15672"
      - "127.0.0.1:2115:2113"
      - "127.0.0.1:8083:8081"
    volumes: ["three:/var/lib/kontiki"]

  prometheus:
    image: prom/prometheus:v3.15.1
    restart: unless-stopped
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./compose/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./prometheus/rules:/etc/prometheus/rules:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:13.3.0
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Admin
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./compose/grafana:/etc/grafana/provisioning:ro
      - ./grafana/dashboards:/var/lib/grafana/dashboards:ro
      - grafana:/var/lib/grafana

  # Logs the traces that it receives. Add an exporter to store them.
  collector:
    image: otel/opentelemetry-collector:0.164.0
    restart: unless-stopped
    command: ["--config=/etc/collector.yml"]
    volumes: ["./compose/collector.yml:/etc/collector.yml:ro"]

volumes:
  one:
  two:
  three:
  prometheus:
  grafana:
