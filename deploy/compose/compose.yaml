# A broker with Prometheus and Grafana: docker compose -f deploy/compose/compose.yaml up --build
# Kafka is on localhost:9092, Grafana on http://localhost:3000 (admin / admin).
# The status page is http://localhost:9404. For records, open the URL with the token in the broker's log.
# Export KAFKA_OTTLA_HTTP_CONSOLE_PASSWORD to use it as a console, as the user ottla.
services:
  ottla:
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9404:9404"]
    environment:
      KAFKA_LISTENERS: "PLAINTEXT://0.0.0.0:9092,INTERNAL://0.0.0.0:29092"
      KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://localhost:9092,INTERNAL://ottla:29092"
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: "PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT"
      KAFKA_OTTLA_HTTP_CONSOLE_PASSWORD:
    volumes: ["data:/var/lib/kafka/data"]
    stop_grace_period: 60s
    ulimits:
      nofile: {soft: 65536, hard: 1048576}
  prometheus:
    image: prom/prometheus:latest
    volumes:
      - ../prometheus/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../../grafana/alerts:/etc/prometheus/rules:ro
  grafana:
    image: grafana/grafana:latest
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ../../grafana/provisioning:/etc/grafana/provisioning:ro
      - ../../grafana/dashboards:/var/lib/grafana/dashboards:ro
volumes:
  data:
