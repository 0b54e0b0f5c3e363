"""Sends requests as users with different ACLs to Apache Kafka and to Andiron. See docs/development/differential.md."""
