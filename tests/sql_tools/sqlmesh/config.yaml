gateways:
  local:
    connection:
      type: spark
      config:
        spark.sql.sources.partitionOverwriteMode: dynamic
    state_connection:
      type: duckdb
      database: state.db
model_defaults:
  dialect: spark
  start: 2024-03-01
  table_format: delta
disable_anonymized_analytics: true
