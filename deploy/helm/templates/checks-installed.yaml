{{- /* Refuses values that do not fit what the namespace already has. Under `helm template`, lookup finds nothing. */}}
{{- $name := .Release.Name }}
{{- $namespace := .Release.Namespace }}
{{- $voters := int .Values.controllers.replicas }}
{{- $hasMetadata := true }}

{{- if lookup "apps/v1" "StatefulSet" $namespace "andiron" }}
  {{- fail "use another namespace: the services of deploy/kubernetes.yaml would select the chart's pods too" }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" $namespace (printf "%s-controllers" $name) }}
  {{- $installed := int (get .metadata.annotations "andiron/voters") }}
  {{- if ne $installed $voters }}
    {{- fail (printf "controllers.replicas must stay %d, because the quorum is static" $installed) }}
  {{- end }}
{{- else }}
  {{- /* Volumes outlast `helm uninstall`. New controllers would outvote the old ones, and begin without topics. */}}
  {{- $claims := list }}
  {{- range (lookup "v1" "PersistentVolumeClaim" $namespace "").items }}
    {{- $claims = append $claims .metadata.name }}
  {{- end }}
  {{- $ofControllers := regexFindAll (printf "(?m)^data-%s-controllers-[0-9]+$" $name) (join "\n" $claims) -1 | len }}
  {{- $hasMetadata = gt $ofControllers 0 }}
  {{- if and (or $ofControllers (has (printf "data-%s-brokers-0" $name) $claims)) (ne $ofControllers $voters) }}
    {{- fail (printf "an earlier installation has left volumes, %d of them of controllers: set controllers.replicas as it did, or delete all of its claims" $ofControllers) }}
  {{- end }}
{{- end }}

{{- with and $hasMetadata (lookup "v1" "ConfigMap" $namespace (printf "%s-controllers" $name)) }}
  {{- $id := dig "annotations" "andiron/cluster-id" "" .metadata }}
  {{- if and $id (ne $id (include "andiron.clusterId" $)) }}
    {{- fail (printf "clusterId must stay %s, which the volumes have" $id) }}
  {{- end }}
  {{- $line := "(?m)^min\\.insync\\.replicas=.*$" }}
  {{- $installed := regexFindAll $line (get .data "server.properties") -1 | last }}
  {{- $settings := include "andiron.settings" (dict "role" "controllers" "Values" $.Values "Release" $.Release) }}
  {{- if ne $installed (regexFindAll $line $settings -1 | last) }}
    {{- fail (printf "the cluster has stored %s, which replicationFactor and config cannot change: use `andiron cluster balance --replication-factor` or kafka-configs" $installed) }}
  {{- end }}
{{- end }}

{{- range $role := list "controllers" "brokers" "jobs" }}
  {{- $own := get $.Values $role }}
  {{- with and $own.replicas (lookup "apps/v1" "StatefulSet" $namespace (printf "%s-%s" $name $role)) }}
    {{- $claim := (first .spec.volumeClaimTemplates).spec }}
    {{- $storage := get .metadata.annotations "andiron/storage" | default $own.storage }}
    {{- if or (ne $storage $own.storage) (ne ($claim.storageClassName | default "") ($own.storageClass | default "")) }}
      {{- fail (printf "%s.storage and storageClass cannot change in a StatefulSet: resize its claims instead" $role) }}
    {{- end }}
  {{- end }}
{{- end }}
