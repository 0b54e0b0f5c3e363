{{ config(materialized="incremental", incremental_strategy="insert_overwrite", file_format="parquet", partition_by="day") }}
select count(*) as orders, sum(amount) as amount, day from {{ ref("orders") }} group by day
