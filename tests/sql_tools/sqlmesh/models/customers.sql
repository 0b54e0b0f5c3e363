MODEL (name shop.customers, kind SEED (path '../seeds/customers.csv'), columns (id INT, name STRING, city STRING, updated_at TIMESTAMP));
