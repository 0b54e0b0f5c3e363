MODEL (
  name shop.latest_orders,
  description 'The latest state of each order',
  kind INCREMENTAL_BY_UNIQUE_KEY (unique_key id, forward_only true),
  audits (unique_values(columns := (id)))
);

SELECT
  id, -- The order's number
  customer_id,
  amount,
  @IF(@marks_large_orders = 'True', amount > 100 AS is_large),
  status
FROM shop.order_log
WHERE day BETWEEN @start_date AND @end_date
