"""Apache Kafka's own integration tests, on clusters of Andiron: docs/development/kafka-tests.md."""
