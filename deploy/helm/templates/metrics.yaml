{{- if .Values.metrics.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ quote .Release.Name }}
  labels: {{ toJson .Values.metrics.labels }}
spec:
  selector:
    matchLabels: {{- include "andiron.labels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      # The labels that deploy/prometheus/alerts.yml expects.
      relabelings:
        - { targetLabel: job, replacement: andiron }
        - { targetLabel: cluster, replacement: {{ .Release.Namespace }}-{{ .Release.Name }} }
{{- end }}
