name: shop
profile: shop
flags:
  send_anonymous_usage_stats: false
seeds:
  shop:
    customers:
      +file_format: delta
    orders:
      +file_format: parquet
      +column_types: {amount: "decimal(10, 2)"}
models:
  +file_format: delta
snapshots:
  +file_format: delta
data_tests:
  +store_failures: true
