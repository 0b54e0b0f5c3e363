# Scrapes a cluster of Andiron and evaluates alerts.yml. The targets are those of `andiron serve --brokers 3`.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: andiron
    static_configs:
      # List every node, also those that are only controllers. Each cluster gets an entry with its own name.
      - targets: ["localhost:9404", "localhost:9405", "localhost:9406"]
        labels:
          cluster: andiron

    # The labels by which Strimzi's dashboards select. alerts.yml does not need them.
    relabel_configs:
      - target_label: namespace
        replacement: default
      - target_label: container
        replacement: kafka
      - target_label: strimzi_io_cluster
        source_labels: [cluster]
      - target_label: strimzi_io_name
        source_labels: [cluster]
        replacement: ${1}-kafka
      - target_label: kubernetes_pod_name
        source_labels: [cluster, __address__]
        regex: (.*);(.*):(.*)
        replacement: ${1}-${2}-kafka-${3}
