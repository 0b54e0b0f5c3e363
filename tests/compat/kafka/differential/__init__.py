"""Sends the same requests to Apache Kafka and to Andiron and compares the responses. See docs/development/differential.md."""
