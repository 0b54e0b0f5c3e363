MODEL (name shop.open_orders, kind VIEW, description 'Orders that are still to be paid');

SELECT o.id, c.name, o.amount
FROM shop.latest_orders o LEFT JOIN shop.customers c ON c.id = o.customer_id
WHERE o.status = 'open'
