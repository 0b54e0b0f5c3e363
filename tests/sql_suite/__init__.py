"""Runs Apache Spark's own SQL tests against Andiron: docs/development/sql.md."""
