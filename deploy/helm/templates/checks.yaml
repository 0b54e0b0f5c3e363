{{- /* Refuses values with which the cluster would not start, or would be less protected than they suggest. */}}
{{- with .Values }}
  {{- if not .image }}
    {{- fail "set image to the image that you have built and pushed" }}
  {{- end }}
  {{- if and .jobs.replicas (not (and .jobs.image .jobs.secret)) }}
    {{- fail "jobs.replicas needs jobs.image and jobs.secret" }}
  {{- end }}
  {{- if lt (int .brokers.replicas) (int .replicationFactor) }}
    {{- fail "brokers.replicas is below replicationFactor" }}
  {{- end }}
  {{- if and .external.domain (not .tls.secret) }}
    {{- fail "external.domain needs tls.secret" }}
  {{- end }}
  {{- if and .sasl.superUsers (not .sasl.secret) }}
    {{- fail "sasl.superUsers needs sasl.secret" }}
  {{- end }}
  {{- if and (or .tls.secret .sasl.secret) .registry.enabled (not .registry.secret) }}
    {{- fail "with TLS or SASL, set registry.secret or registry.enabled=false" }}
  {{- end }}
{{- end }}

{{- if gt (len .Release.Name) 40 }}
  {{- fail "the release's name may have 40 characters, since it is part of the pods' labels" }}
{{- end }}

{{- range $role := list "controllers" "brokers" "jobs" }}
  {{- $own := get $.Values $role }}
  {{- range $key := list "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" }}
    {{- if hasKey ($own.podLabels | default dict) $key }}
      {{- fail (printf "%s.podLabels cannot have %s, by which the chart selects its pods" $role $key) }}
    {{- end }}
  {{- end }}
  {{- if hasKey ($own.podAnnotations | default dict) "checksum/settings" }}
    {{- fail (printf "%s.podAnnotations cannot have checksum/settings, which restarts the pods after a change of settings" $role) }}
  {{- end }}
{{- end }}

{{- range $path, $config := dict "config" .Values.config "controllers.config" .Values.controllers.config "brokers.config" .Values.brokers.config "jobs.config" .Values.jobs.config }}
  {{- range $key, $value := $config }}
    {{- if has $key (list "node.id" "broker.id" "advertised.listeners" "andiron.jobs.secret") }}
      {{- fail (printf "%s cannot have %s, which the chart sets for each pod; see a role's env" $path $key) }}
    {{- end }}
    {{- $isShared := has $key (list "num.partitions" "default.replication.factor" "min.insync.replicas") }}
    {{- $isOfControllers := regexMatch `^(andiron\.balancer|unclean\.leader|auto\.leader|leader\.imbalance|broker\.session|delete\.topic)\.` $key }}
    {{- $isOfBrokers := regexMatch `^(log\.(retention|roll|segment|clean|message)|auto\.create|message\.max|compression|group|offsets|transaction|replica)` $key }}
    {{- if and (ne $path "config") (or $isShared (ternary $isOfBrokers $isOfControllers (eq $path "controllers.config"))) }}
      {{- fail (printf "move %s from %s to config, since another role uses it" $key $path) }}
    {{- end }}
    {{- if and (kindIs "float64" $value) (ge (mulf $value $value) (mulf 9007199254740992.0 9007199254740992.0)) }}
      {{- fail (printf "put the value of %s in quotes, since Helm rounds a number of this size" $key) }}
    {{- end }}
  {{- end }}
{{- end }}
