# One node: docker compose --file deploy/compose.yaml up --wait
# Clients use localhost:9092 on the host and andiron:19092 in other services. No port asks for a login.
name: andiron

services:
  andiron:
    image: andiron
    build: ..
    pull_policy: never
    ports:
      - 127.0.0.1:9092:9092
      - 127.0.0.1:8081:8081
      - 127.0.0.1:9404:9404
    environment:
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://andiron:19092,HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
      KAFKA_SCHEMA_REGISTRY_LISTENERS: http://0.0.0.0:8081
      KAFKA_ANDIRON_HTTP_LISTENERS: http://0.0.0.0:9404
    volumes:
      - data:/var/lib/kafka/data
    stop_grace_period: 1m

volumes:
  data:
