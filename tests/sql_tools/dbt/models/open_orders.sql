{{ config(materialized="view") }}
-- The orders that are still to be paid.
select o.id, c.name, o.amount, {{ dbt.datediff("o.day", "date'2024-03-04'", "day") }} as age
from {{ ref("latest_orders") }} o left join {{ ref("customers") }} c on c.id = o.customer_id
where o.status = 'open'
