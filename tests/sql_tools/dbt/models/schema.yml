models:
  - name: latest_orders
    description: Each order's latest state
    config: {persist_docs: {relation: true, columns: true}}
    columns:
      - name: id
        description: The order's number
        data_tests: [unique, not_null]
      - name: status
        data_tests:
          - accepted_values: {arguments: {values: [open, paid]}, config: {severity: warn}}
      - name: customer_id
        data_tests:
          - relationships: {arguments: {to: ref('customers'), field: id}, config: {severity: warn}}
  - name: open_orders
    description: What's still to be paid
    config: {persist_docs: {relation: true}}
