{{- /* Kubernetes updates the three sets at the same time, so only one of them may hold replicas. */}}
{{- range $role := list "controllers" "brokers" "jobs" }}
{{- $own := get $.Values $role }}
{{- if $own.replicas }}
{{- $context := dict "role" $role "Values" $.Values "Release" $.Release }}
{{- $labels := printf "%s\napp.kubernetes.io/component: %s" (include "andiron.labels" $) $role }}
{{- $settings := include "andiron.settings" $context }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}-{{ $role }}
  labels: {{- $labels | nindent 4 }}
  {{- if eq $role "controllers" }}
  annotations:
    # It outlasts an uninstallation as the volumes do, so that the next installation is checked against it.
    helm.sh/resource-policy: keep
    andiron/cluster-id: {{ include "andiron.clusterId" $ | quote }}
  {{- end }}
data:
  server.properties: | {{- $settings | nindent 4 }}
  {{- if and (eq $role "brokers") $.Values.registry.secret }}
  jaas.conf: |
    SchemaRegistry {
      org.eclipse.jetty.security.jaas.spi.PropertyFileLoginModule required file="/etc/andiron/registry/passwords";
    };
  {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $.Release.Name }}-{{ $role }}
  labels: {{- $labels | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $labels | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $.Release.Name }}-{{ $role }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    # As it was given. Kubernetes rewrites that of the claims, 1024Mi as 1Gi.
    andiron/storage: {{ quote $own.storage }}
    {{- if eq $role "controllers" }}
    andiron/voters: {{ quote $own.replicas }}
    {{- end }}
spec:
  serviceName: {{ $.Release.Name }}-nodes
  replicas: {{ $own.replicas }}
  # A pod may need the others to become ready. Updates still replace one at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels:
        {{- $labels | nindent 8 }}
        {{- include "andiron.strings" $own.podLabels | nindent 8 }}
      annotations:
        checksum/settings: {{ sha256sum $settings | quote }}
        {{- $metrics := dict "prometheus.io/scrape" "true" "prometheus.io/port" "9404" }}
        {{- include "andiron.strings" (mergeOverwrite $metrics ($own.podAnnotations | default dict)) | nindent 8 }}
    spec: {{- include "andiron.pod" $context | nindent 6 }}
  volumeClaimTemplates:
    {{- /* The node of a pod for jobs has its own volume, which their files can neither fill nor reach by a relative path. */}}
    {{- range $volume := ternary (list "data" "node") (list "data") (eq $role "jobs") }}
    - metadata:
        name: {{ $volume }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $own.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ ternary $own.storage "2Gi" (eq $volume "data") | quote }} }
    {{- end }}
{{- end }}
{{- end }}
