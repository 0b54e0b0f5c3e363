{# Snapshots take the end of the input's day for the current time, so that every run gives the same history. #}
{% macro spark__snapshot_get_time() -%}
  timestamp'2024-03-0{{ var("day") }} 23:00:00'
{%- endmacro %}
