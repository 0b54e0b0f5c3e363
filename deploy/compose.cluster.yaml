# Three nodes: docker compose --file deploy/compose.cluster.yaml up --wait
# Clients use localhost:9092,localhost:9094,localhost:9096 on the host and andiron-1:19092 in other services. No port asks for a login.
name: andiron-cluster

x-node: &node
  image: andiron
  pull_policy: never
  stop_grace_period: 1m

x-settings: &settings
  # `andiron kafka-storage random-uuid` makes an id for a cluster of your own.
  CLUSTER_ID: q1Sh9_ISQia_zwGINzRvyQ
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@andiron-1:9093,2@andiron-2:9093,3@andiron-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENERS: INTERNAL://:19092,HOST://:9092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_SCHEMA_REGISTRY_LISTENERS: http://0.0.0.0:8081
  KAFKA_ANDIRON_HTTP_LISTENERS: http://0.0.0.0:9404

services:
  andiron-1:
    <<: *node
    build: ..
    hostname: andiron-1
    ports:
      - 127.0.0.1:9092:9092
      - 127.0.0.1:8081:8081
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://andiron-1:19092,HOST://localhost:9092
    volumes:
      - data-1:/var/lib/kafka/data

  andiron-2:
    <<: *node
    hostname: andiron-2
    ports:
      - 127.0.0.1:9094:9092
      - 127.0.0.1:8082:8081
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://andiron-2:19092,HOST://localhost:9094
    volumes:
      - data-2:/var/lib/kafka/data

  andiron-3:
    <<: *node
    hostname: andiron-3
    ports:
      - 127.0.0.1:9096:9092
      - 127.0.0.1:8083:8081
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://andiron-3:19092,HOST://localhost:9096
    volumes:
      - data-3:/var/lib/kafka/data

volumes:
  data-1:
  data-2:
  data-3:
