{{ config(materialized="table") }}
select customer_id, sum(amount) as amount, {{ dbt.bool_or("status = 'open'") }} as has_open
from {{ ref("latest_orders") }} group by 1
