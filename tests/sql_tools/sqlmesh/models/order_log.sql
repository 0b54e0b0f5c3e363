MODEL (name shop.order_log, kind INCREMENTAL_BY_TIME_RANGE (time_column day), audits (not_null(columns := (id, day))));

SELECT id::INT, customer_id::INT, amount::DECIMAL(10, 2), status::STRING, day::DATE
FROM raw.orders
WHERE day BETWEEN @start_date AND @end_date
