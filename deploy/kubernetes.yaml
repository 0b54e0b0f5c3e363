# Three nodes, for Kubernetes 1.28 or later. Set `image` and CLUSTER_ID, then: kubectl apply --filename deploy/kubernetes.yaml
# Clients in the Kubernetes cluster use andiron:9092 and http://andiron:8081. No port asks for a login.
apiVersion: v1
kind: Service
metadata:
  name: andiron
spec:
  selector: { app.kubernetes.io/name: andiron }
  ports:
    - { name: kafka, port: 9092 }
    - { name: registry, port: 8081 }
---
apiVersion: v1
kind: Service
metadata:
  name: andiron-nodes
spec:
  clusterIP: None
  # The voters must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: andiron }
  ports:
    - { name: kafka, port: 9092 }
    - { name: controller, port: 9093 }
    - { name: metrics, port: 9404 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: andiron
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: andiron }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: andiron
spec:
  serviceName: andiron-nodes
  # As many as KAFKA_CONTROLLER_QUORUM_VOTERS names.
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: andiron }
  template:
    metadata:
      labels: { app.kubernetes.io/name: andiron }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 120
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: andiron }
      # A second constraint for zones would turn off the first one on machines without a zone.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 1
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: { app.kubernetes.io/name: andiron }
      containers:
        - name: andiron
          image: andiron
          imagePullPolicy: IfNotPresent
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: KAFKA_NODE_ID
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
            # Empty before Kubernetes 1.35, and on a machine without a zone.
            - name: ANDIRON_DEFAULT_RACK
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            - { name: DOMAIN, value: andiron-nodes.$(NAMESPACE).svc }
            # `andiron kafka-storage random-uuid` makes an id.
            - { name: CLUSTER_ID, value: q1Sh9_ISQia_zwGINzRvyQ }
            - { name: KAFKA_PROCESS_ROLES, value: "broker,controller" }
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: 0@andiron-0.$(DOMAIN):9093,1@andiron-1.$(DOMAIN):9093,2@andiron-2.$(DOMAIN):9093
            - { name: KAFKA_CONTROLLER_LISTENER_NAMES, value: CONTROLLER }
            - { name: KAFKA_LISTENERS, value: "PLAINTEXT://:9092,CONTROLLER://:9093" }
            - name: KAFKA_ADVERTISED_LISTENERS
              value: PLAINTEXT://$(POD).$(DOMAIN):9092,CONTROLLER://$(POD).$(DOMAIN):9093
            # Below the root of the volume, which may have a lost+found.
            - { name: KAFKA_LOG_DIRS, value: /var/lib/kafka/data/log }
            # If you turn Spark Connect on, queries spill to the volume. Their files have no names.
            - { name: KAFKA_SPARK_LOCAL_DIR, value: /var/lib/kafka/data }
            - { name: KAFKA_DEFAULT_REPLICATION_FACTOR, value: "3" }
            - { name: KAFKA_MIN_INSYNC_REPLICAS, value: "2" }
            - { name: KAFKA_SCHEMA_REGISTRY_LISTENERS, value: "http://0.0.0.0:8081" }
            - { name: KAFKA_ANDIRON_HTTP_LISTENERS, value: "http://0.0.0.0:9404" }
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: controller, containerPort: 9093 }
            - { name: registry, containerPort: 8081 }
            - { name: metrics, containerPort: 9404 }
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            # Time for a restarted node's replicas to catch up before an update stops the next node.
            initialDelaySeconds: 35
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: { cpu: 500m, memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/kafka/data }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
