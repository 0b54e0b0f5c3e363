{{- /* The spec of a pod of .role. */}}
{{- define "andiron.pod" -}}
{{- $own := get .Values .role }}
{{- $secrets := dict "tls" .Values.tls.secret "registry" (ternary .Values.registry.secret "" (eq .role "brokers")) -}}
automountServiceAccountToken: false
enableServiceLinks: false
terminationGracePeriodSeconds: 120
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
{{- range $key := list "serviceAccountName" "nodeSelector" "tolerations" }}
{{- with get $own $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
affinity: {{ include "andiron.affinity" . }}
{{- $restricted := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- /* Here and below, `helm upgrade --reuse-values` leaves out the defaults that an earlier chart lacked. */}}
{{- $given := ternary .Values.podSecurityContext (dict "runAsUser" 1000 "fsGroup" 1000) (hasKey .Values "podSecurityContext") }}
securityContext: {{ mergeOverwrite $restricted ($given | default dict) | toJson }}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels:
        {{- include "andiron.labels" . | nindent 8 }}
        app.kubernetes.io/component: {{ .role }}
containers:
  - name: andiron
    image: {{ $own.image | default .Values.image | quote }}
    # The relative paths of jobs are then on the volume.
    workingDir: /var/lib/kafka/data
    env:
      {{- include "andiron.variables" . | nindent 6 }}
      {{- range $own.env }}
      - {{ toJson . }}
      {{- end }}
    ports:
      - { name: metrics, containerPort: 9404 }
    livenessProbe:
      httpGet: { path: /livez, port: metrics }
      timeoutSeconds: 5
    readinessProbe:
      httpGet: { path: /insync, port: metrics }
      {{- /* Before Kubernetes 1.34, minReadySeconds has no effect on parallel pods. */}}
      initialDelaySeconds: {{ ternary .Values.dnsCacheSeconds 35 (hasKey .Values "dnsCacheSeconds") }}
      periodSeconds: 5
      timeoutSeconds: 5
    resources: {{ toJson $own.resources }}
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: { drop: [ALL] }
    volumeMounts:
      - { name: data, mountPath: /var/lib/kafka/data }
      {{- if eq .role "jobs" }}
      - { name: node, mountPath: /var/lib/kafka/node }
      {{- end }}
      - { name: tmp, mountPath: /tmp }
      - { name: config, mountPath: /mnt/shared/config }
      {{- range $name, $secret := $secrets }}
      {{- if $secret }}
      - { name: {{ $name }}, mountPath: /etc/andiron/{{ $name }} }
      {{- end }}
      {{- end }}
      {{- range $own.volumeMounts }}
      - {{ toJson . }}
      {{- end }}
volumes:
  - { name: tmp, emptyDir: {} }
  - { name: config, configMap: { name: {{ .Release.Name }}-{{ .role }} } }
  {{- range $name, $secret := $secrets }}
  {{- if $secret }}
  - { name: {{ $name }}, secret: { secretName: {{ quote $secret }} } }
  {{- end }}
  {{- end }}
  {{- range $own.volumes }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{- /*
The affinity of .role as JSON, with a preference for the zone that has the fewest of its pods. That is not a topology spread constraint,
because the scheduler then ignores all constraints on machines without a zone, and so would not spread the pods over them.
*/}}
{{- define "andiron.affinity" -}}
{{- $labels := include "andiron.labels" . | fromYaml | merge (dict "app.kubernetes.io/component" .role) }}
{{- $sameZone := dict "topologyKey" "topology.kubernetes.io/zone" "labelSelector" (dict "matchLabels" $labels) }}
{{- $given := (get .Values .role).affinity | default dict | deepCopy }}
{{- $antiAffinity := $given.podAntiAffinity | default dict }}
{{- $preferred := $antiAffinity.preferredDuringSchedulingIgnoredDuringExecution | default list }}
{{- /* With the lowest weight, the role's own preferences take precedence. */}}
{{- $preferred = append $preferred (dict "weight" 1 "podAffinityTerm" $sameZone) }}
{{- $_ := set $antiAffinity "preferredDuringSchedulingIgnoredDuringExecution" $preferred }}
{{- set $given "podAntiAffinity" $antiAffinity | toJson }}
{{- end }}

{{- /* What differs between the pods of .role, and what is secret. */}}
{{- define "andiron.variables" -}}
- name: POD
  valueFrom: { fieldRef: { fieldPath: metadata.name } }
- name: POD_INDEX
  valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
- { name: POD_HOST, value: "$(POD).{{ include "andiron.domain" . }}" }
- { name: CLUSTER_ID, value: {{ include "andiron.clusterId" . | quote }} }
- { name: KAFKA_NODE_ID, value: "{{ include "andiron.idPrefix" .role }}$(POD_INDEX)" }
- name: KAFKA_ADVERTISED_LISTENERS
{{- if eq .role "controllers" }}
  value: CONTROLLER://$(POD_HOST):9093
{{- else if and (eq .role "brokers") .Values.external.domain }}
  value: CLIENT://$(POD_HOST):9092,INTERNAL://$(POD_HOST):9091,EXTERNAL://$(POD).{{ .Values.external.domain }}:9094
{{- else }}
  value: CLIENT://$(POD_HOST):9092,INTERNAL://$(POD_HOST):9091
{{- end }}
{{- if and (ne .role "controllers") (ternary .Values.zonesAsRacks true (hasKey .Values "zonesAsRacks")) }}
{{- /* From 1.35 on, Kubernetes copies this label from a machine to its pods. Without the label, the variable is empty. */}}
- name: ANDIRON_DEFAULT_RACK
  valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
{{- end }}
{{- with $secret := .Values.sasl.secret }}
{{- range list "CONTROLLER" "INTER_BROKER" }}
- { name: KAFKA_{{ . }}_USER, value: andiron-node }
- name: KAFKA_{{ . }}_PASSWORD
  valueFrom: { secretKeyRef: { name: {{ quote $secret }}, key: node-password } }
{{- end }}
{{- if eq $.role "controllers" }}
# A controller keeps a connection to each broker, to notice its end at once.
- name: KAFKA_LISTENER_NAME_INTERNAL_SCRAM___SHA___512_SASL_JAAS_CONFIG
  value: org.apache.kafka.common.security.scram.ScramLoginModule required username="andiron-node" password="$(KAFKA_INTER_BROKER_PASSWORD)";
- name: KAFKA_CLIENT_USERS
  valueFrom: { secretKeyRef: { name: {{ quote $secret }}, key: users } }
- name: KAFKA_CLIENT_PASSWORDS
  valueFrom: { secretKeyRef: { name: {{ quote $secret }}, key: passwords } }
{{- end }}
{{- end }}
{{- if eq .role "jobs" }}
- name: SPARK_CONNECT_AUTHENTICATE_TOKEN
  valueFrom: { secretKeyRef: { name: {{ quote .Values.jobs.secret }}, key: token } }
- name: KAFKA_ANDIRON_JOBS_SECRET
  valueFrom: { secretKeyRef: { name: {{ quote .Values.jobs.secret }}, key: signing-key } }
{{- end }}
{{- end }}
