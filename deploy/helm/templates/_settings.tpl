{{- /* The server.properties of .role. The last line with a key counts. */}}
{{- define "andiron.settings" -}}
{{- $voters := list }}
{{- range until (int .Values.controllers.replicas) }}
  {{- $host := printf "%s-controllers-%d.%s" $.Release.Name . (include "andiron.domain" $) }}
  {{- $voters = append $voters (printf "%s%d@%s:9093" (include "andiron.idPrefix" "controllers") . $host) }}
{{- end }}
{{- $protocol := include "andiron.protocol" . }}
{{- $factor := int .Values.replicationFactor }}
{{- $inSync := ternary 2 1 (ge $factor 3) -}}
process.roles={{ ternary "controller" "broker" (eq .role "controllers") }}
controller.quorum.voters={{ join "," $voters }}
controller.listener.names=CONTROLLER
inter.broker.listener.name=INTERNAL
listener.security.protocol.map=CLIENT:{{ $protocol }},EXTERNAL:{{ $protocol }},INTERNAL:{{ $protocol }},CONTROLLER:{{ $protocol }}
log.dirs=/var/lib/kafka/{{ ternary "node" "data" (eq .role "jobs") }}/log
{{- if ne .role "controllers" }}
{{- /* Spill files have no names, so they need no folder, disturb no log directory, and vanish when a pod is killed. */}}
spark.local.dir=/var/lib/kafka/data
{{- end }}
default.replication.factor={{ $factor }}
offsets.topic.replication.factor={{ $factor }}
transaction.state.log.replication.factor={{ $factor }}
share.coordinator.state.topic.replication.factor={{ $factor }}
min.insync.replicas={{ $inSync }}
transaction.state.log.min.isr={{ $inSync }}
share.coordinator.state.topic.min.isr={{ $inSync }}
andiron.balancer.enable={{ .Values.balancer | default false }}
andiron.http.listeners=http://0.0.0.0:9404,http://localhost:9405
config.providers=dir
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
{{- if .Values.tls.secret }}
  {{- include "andiron.tlsSettings" . }}
{{- end }}
{{- if .Values.sasl.secret }}
  {{- include "andiron.saslSettings" . }}
{{- end }}
{{- if and .Values.registry.enabled (ne .role "controllers") }}
  {{- include "andiron.registrySettings" . }}
{{- end }}
{{- if eq .role "jobs" }}
  {{- include "andiron.jobSettings" . }}
{{- end }}
{{- $inherited := ternary (omit (.Values.brokers.config | default dict) "log.dirs" "cordoned.log.dirs" "metadata.log.dir" "spark.local.dir") dict (eq .role "jobs") }}
{{- range list .Values.config $inherited (get .Values .role).config }}
{{- range $key, $value := . }}
{{- /* Helm would print a large number with an exponent. */}}
{{ $key }}={{ ternary $value (toJson $value) (kindIs "string" $value) | replace "\\" "\\\\" | replace "\n" "\\n" | replace "\r" "\\r" }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Takes the prefix of the keys. */}}
{{- define "andiron.keyStore" }}
{{ . }}ssl.keystore.type=PEM
{{ . }}ssl.keystore.key=${dir:/etc/andiron/tls:tls.key}
{{ . }}ssl.keystore.certificate.chain=${dir:/etc/andiron/tls:tls.crt}
{{- end }}

{{- define "andiron.tlsSettings" }}
{{- include "andiron.keyStore" "" }}
ssl.truststore.type=PEM
ssl.truststore.location=/etc/andiron/tls/ca.crt
ssl.client.auth={{ if .Values.sasl.secret }}none{{ else }}required{{ end }}
{{- end }}

{{- /* The nodes' own logins are made from the pod's variables. */}}
{{- define "andiron.saslSettings" }}
sasl.enabled.mechanisms=SCRAM-SHA-512
sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512
{{- range list "client" "external" }}
listener.name.{{ . }}.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
{{- end }}
{{- with .Values.sasl.superUsers }}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:andiron-node{{ range . }};User:{{ . }}{{ end }}
{{- end }}
{{- end }}

{{- /* A pod for jobs has a registry only for its own queries. */}}
{{- define "andiron.registrySettings" }}
{{- if eq .role "jobs" }}
schema.registry.listeners=http://localhost:8081
{{- else }}
schema.registry.listeners=http{{ if .Values.tls.secret }}s{{ end }}://0.0.0.0:8081
{{- if .Values.tls.secret }}
  {{- include "andiron.keyStore" "schema.registry." }}
{{- end }}
{{- if .Values.registry.secret }}
schema.registry.authentication.method=BASIC
schema.registry.authentication.realm=SchemaRegistry
schema.registry.authentication.roles=**
java.security.auth.login.config=/mnt/shared/config/jaas.conf
{{- end }}
{{- end }}
{{- end }}

{{- /* Only a broker runs jobs. With its directory cordoned it gets no partitions. */}}
{{- define "andiron.jobSettings" }}
cordoned.log.dirs=*
spark.connect.grpc.binding.address=0.0.0.0
{{- if .Values.tls.secret }}
spark.connect.ssl.enabled=true
{{- include "andiron.keyStore" "spark.connect." }}
{{- end }}
{{- end }}
