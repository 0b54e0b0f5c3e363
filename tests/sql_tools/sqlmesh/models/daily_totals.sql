MODEL (name shop.daily_totals, kind FULL, table_format parquet, partitioned_by day);

SELECT count(*) AS orders, sum(amount)::DECIMAL(20, 2) AS amount, day FROM shop.order_log GROUP BY day
