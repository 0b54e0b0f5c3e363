MODEL (name shop.customer_history, kind SCD_TYPE_2_BY_TIME (unique_key id, invalidate_hard_deletes true));

SELECT id::INT, name::STRING, city::STRING, updated_at::TIMESTAMP FROM raw.customers
