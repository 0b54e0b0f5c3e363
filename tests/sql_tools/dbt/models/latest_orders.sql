{{ config(materialized="incremental", incremental_strategy="merge", unique_key="id", on_schema_change="append_new_columns") }}
select id, customer_id, amount, status, day {% if var("day") == 3 %}, amount > 100 as is_large {% endif %}
from {{ ref("orders") }}
