# docs/operations/kubernetes.md explains these values.

# Required: where you have pushed the small image.
image: ""
imagePullSecrets: []
# From `andiron kafka-storage random-uuid`. By default it is derived from the namespace and the release's name.
clusterId: ""
# Of new topics, also the internal ones. From 3 on, min.insync.replicas is 2, which the cluster stores at its first start.
replicationFactor: 3
# Whether partitions and jobs spread over new pods by themselves.
balancer: true
# Whether the zone of a broker's machine is its broker.rack. Needs Kubernetes 1.35 or later.
zonesAsRacks: true
# A new pod is not ready before the caches of DNS have its address. Those of CoreDNS last 30 seconds.
dnsCacheSeconds: 35
# Settings of all nodes. They replace the chart's, and a role's `config` replaces both.
config: {}
# Added to that of each pod. On OpenShift, set runAsUser and fsGroup to null.
podSecurityContext: { runAsUser: 1000, fsGroup: 1000 }

# Each of the three roles takes all keys that `controllers` has.
controllers:
  # The number of controllers is fixed at the installation.
  replicas: 3
  storage: 2Gi
  storageClass: ""
  resources:
    requests: { cpu: 100m, memory: 512Mi }
    limits: { memory: 512Mi }
  config: {}
  # Further variables, volumes and mounts, in the form of Kubernetes.
  env: []
  volumes: []
  volumeMounts: []
  podLabels: {}
  podAnnotations: {}
  serviceAccountName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}

brokers:
  replicas: 3
  storage: 20Gi
  resources:
    requests: { cpu: 500m, memory: 2Gi }
    limits: { memory: 2Gi }

# These pods answer Kafka's clients too, so they also get brokers.config, apart from its directories.
jobs:
  replicas: 0
  # Required with replicas: the image with Python, and a secret with the keys `token` and `signing-key`.
  image: ""
  secret: ""
  storage: 10Gi
  # Queries hold up to half of the limit, and spill the rest to this storage.
  resources:
    requests: { cpu: "1", memory: 4Gi }
    limits: { memory: 4Gi }

tls:
  # A secret with `tls.crt`, `tls.key` and `ca.crt`. Without SASL, Kafka's clients need certificates too.
  secret: ""

sasl:
  # A secret with `node-password`, and with the first `users` and their `passwords` as lists with commas.
  secret: ""
  # With at least one, ACLs apply to all other users.
  superUsers: []

registry:
  enabled: true
  # Required with TLS or SASL: a secret whose key `passwords` has lines `user: password`.
  secret: ""

external:
  # Gives each broker a load balancer, which clients must find as POD.DOMAIN. Needs TLS.
  domain: ""
  annotations: {}
  sourceRanges: []

metrics:
  # For the Prometheus Operator. The pods have the annotations prometheus.io/* in any case.
  podMonitor: false
  labels: {}
