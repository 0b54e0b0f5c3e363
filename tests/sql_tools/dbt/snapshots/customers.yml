snapshots:
  - name: customers_by_time
    relation: ref('customers')
    config: {unique_key: id, strategy: timestamp, updated_at: updated_at, hard_deletes: invalidate}
  - name: customers_by_city
    relation: ref('customers')
    config: {unique_key: id, strategy: check, check_cols: [city]}
