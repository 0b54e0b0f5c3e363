{{- $labels := include "andiron.labels" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- $labels | nindent 4 }}
spec:
  clusterIP: None
  # The nodes must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- $labels | nindent 4 }}
  ports:
    - { name: metrics, port: 9404 }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ quote .Release.Name }}
  labels: {{- $labels | nindent 4 }}
spec:
  # Each broker may have a replica that is behind while all serve clients. Kafka's clients try again if they meet one that is down.
  publishNotReadyAddresses: true
  selector: {{- $labels | nindent 4 }}
    app.kubernetes.io/component: brokers
  ports:
    - { name: kafka, port: 9092 }
{{- if .Values.registry.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-registry
  labels: {{- $labels | nindent 4 }}
spec:
  selector: {{- $labels | nindent 4 }}
    app.kubernetes.io/component: brokers
  ports:
    - { name: registry, port: 8081 }
{{- end }}
{{- if .Values.jobs.replicas }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-jobs
  labels: {{- $labels | nindent 4 }}
spec:
  # A Spark session exists on one pod.
  sessionAffinity: ClientIP
  selector: {{- $labels | nindent 4 }}
    app.kubernetes.io/component: jobs
  ports:
    - { name: spark-connect, port: 15002 }
{{- end }}
{{- if .Values.external.domain }}
{{- range until (int .Values.brokers.replicas) }}
{{- $pod := printf "%s-brokers-%d" $.Release.Name . }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    external-dns.alpha.kubernetes.io/hostname: {{ $pod }}.{{ $.Values.external.domain }}
    {{- range $key, $value := $.Values.external.annotations }}
    {{ $key }}: {{ quote $value }}
    {{- end }}
spec:
  type: LoadBalancer
  loadBalancerSourceRanges: {{ toJson $.Values.external.sourceRanges }}
  # A broker can lead some partitions while it catches up with others.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - { name: kafka, port: 9094 }
{{- end }}
{{- end }}
