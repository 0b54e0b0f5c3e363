"""Sends the same requests to Apache Kafka and to Andiron and compares the responses; docs/differential.md describes it."""
