{{- define "andiron.labels" -}}
app.kubernetes.io/name: andiron
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- /* A pod's host name is POD.DOMAIN. */}}
{{- define "andiron.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{- /* A node's id is these digits of its role, followed by its pod's index. */}}
{{- define "andiron.idPrefix" -}}
{{ get (dict "brokers" "" "controllers" "100" "jobs" "200") . }}
{{- end }}

{{- /* 16 bytes in base64, whose last character has only two bits. */}}
{{- define "andiron.clusterId" -}}
{{ .Values.clusterId | default (printf "%sA" (include "andiron.domain" . | sha256sum | trunc 21)) }}
{{- end }}

{{- define "andiron.protocol" -}}
{{ if .Values.sasl.secret }}SASL_{{ end }}{{ if .Values.tls.secret }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{- /* Takes labels or annotations, and makes their values strings: `--set` turns `true` into a boolean. */}}
{{- define "andiron.strings" -}}
{{- range $key, $value := . }}
{{ quote $key }}: {{ ternary $value (toJson $value) (kindIs "string" $value) | toJson }}
{{- end }}
{{- end }}
