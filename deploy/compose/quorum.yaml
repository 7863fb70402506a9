# Three nodes that are their own controllers, without Java: docker compose -f deploy/compose/quorum.yaml up --build
# Clients on this machine connect to localhost:9092,localhost:9192,localhost:9292. Topics have three replicas.
x-node: &node
  build:
    context: ../..
    dockerfile: deploy/docker/Dockerfile
  stop_grace_period: 60s
  restart: unless-stopped
  ulimits:
    nofile: {soft: 65536, hard: 1048576}
x-settings: &settings
  KAFKA_PROCESS_ROLES: "broker,controller"
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CONTROLLER_QUORUM_VOTERS: "1@node-1:9093,2@node-2:9093,3@node-3:9093"
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: "PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT"
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2

services:
  node-1:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_LISTENERS: "PLAINTEXT://:9092,INTERNAL://:29092,CONTROLLER://:9093"
      KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://localhost:9092,INTERNAL://node-1:29092"
    ports: ["127.0.0.1:9092:9092"]
    volumes: ["node-1:/var/lib/kafka/data"]
  node-2:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_LISTENERS: "PLAINTEXT://:9192,INTERNAL://:29092,CONTROLLER://:9093"
      KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://localhost:9192,INTERNAL://node-2:29092"
    ports: ["127.0.0.1:9192:9192"]
    volumes: ["node-2:/var/lib/kafka/data"]
  node-3:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_LISTENERS: "PLAINTEXT://:9292,INTERNAL://:29092,CONTROLLER://:9093"
      KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://localhost:9292,INTERNAL://node-3:29092"
    ports: ["127.0.0.1:9292:9292"]
    volumes: ["node-3:/var/lib/kafka/data"]
volumes:
  node-1:
  node-2:
  node-3:
