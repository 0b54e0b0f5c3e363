{# A view that becomes a table of files. #}
{{ config(materialized="view" if var("day") == 1 else "table", file_format="parquet") }}
select city, count(*) as customers from {{ ref("customers") }} group by city
