# Two name servers, a master and its slave. Messages survive the loss of either broker. For more masters,
# repeat the StatefulSet with another brokerName. Build and load the image first: conf/docker/Dockerfile.
apiVersion: v1
kind: Service
metadata:
  name: rmq-namesrv
  labels: { app: rmq-namesrv }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: rmq-namesrv }
  ports: [{ name: remoting, port: 9876 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rmq-namesrv
spec:
  serviceName: rmq-namesrv
  replicas: 2
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: rmq-namesrv } }
  template:
    metadata: { labels: { app: rmq-namesrv } }
    spec:
      securityContext: { runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: { type: RuntimeDefault } }
      containers:
        - name: namesrv
          image: rmq:0.4.0
          imagePullPolicy: IfNotPresent
          # The volume keeps the order configuration of topics, and keys changed at run time.
          args: [namesrv, --set, kvConfigPath=/data/kvConfig.json, --set, configStorePath=/data/namesrv.properties]
          ports: [{ name: remoting, containerPort: 9876 }]
          readinessProbe: { tcpSocket: { port: remoting }, periodSeconds: 5 }
          livenessProbe: { tcpSocket: { port: remoting }, periodSeconds: 10, failureThreshold: 6 }
          resources: { requests: { cpu: 50m, memory: 96Mi }, limits: { memory: 256Mi } }
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          volumeMounts: [{ name: data, mountPath: /data }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 1Gi } }
---
apiVersion: v1
kind: Service
metadata:
  name: rmq-broker-a
  labels: { app: rmq-broker-a }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: rmq-broker-a }
  ports: [{ name: remoting, port: 10911 }, { name: grpc, port: 8081 }, { name: mqtt, port: 1883 }, { name: amqp, port: 5672 }, { name: ha, port: 10912 }, { name: metrics, port: 5557 }]
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: rmq-broker-a
data:
  # The pod's ordinal chooses the role: 0 is the master, 1 its slave.
  broker-a-0.properties: |
    brokerClusterName=DefaultCluster
    brokerName=broker-a
    brokerId=0
    brokerRole=SYNC_MASTER
    flushDiskType=ASYNC_FLUSH
    storePathRootDir=/store
    metricsExporterType=PROM
    metricsPromExporterHost=0.0.0.0
  broker-a-1.properties: |
    brokerClusterName=DefaultCluster
    brokerName=broker-a
    brokerId=1
    brokerRole=SLAVE
    flushDiskType=ASYNC_FLUSH
    storePathRootDir=/store
    metricsExporterType=PROM
    metricsPromExporterHost=0.0.0.0
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: broker-a
spec:
  serviceName: rmq-broker-a
  replicas: 2
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: rmq-broker-a } }
  template:
    metadata:
      labels: { app: rmq-broker-a }
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "5557" }
    spec:
      # Allow time to flush during a clean stop.
      terminationGracePeriodSeconds: 60
      securityContext: { runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: { type: RuntimeDefault } }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: { app: rmq-broker-a } }
      containers:
        - name: broker
          image: rmq:0.4.0
          imagePullPolicy: IfNotPresent
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
          args:
            - broker
            - --enable-proxy
            - -c
            - /etc/rmq/sets/$(POD_NAME).properties
            - -n
            - rmq-namesrv-0.rmq-namesrv:9876;rmq-namesrv-1.rmq-namesrv:9876
            - --set
            - brokerIP1=$(POD_IP)
            - --set
            - brokerIP2=$(POD_IP)
            - --set
            - mqttPort=1883
            - --set
            - amqpPort=5672
          ports:
            - { name: remoting, containerPort: 10911 }
            - { name: grpc, containerPort: 8081 }
            - { name: mqtt, containerPort: 1883 }
            - { name: amqp, containerPort: 5672 }
            - { name: ha, containerPort: 10912 }
            - { name: metrics, containerPort: 5557 }
          readinessProbe: { httpGet: { path: /readyz, port: metrics }, periodSeconds: 5 }
          # Allow a day for startup. Damaged queues or a new disk require reading the whole log,
          # and an interrupted recovery starts over.
          startupProbe: { httpGet: { path: /healthz, port: metrics }, periodSeconds: 2, failureThreshold: 43200 }
          livenessProbe: { httpGet: { path: /healthz, port: metrics }, periodSeconds: 10, failureThreshold: 6 }
          resources: { requests: { cpu: 500m, memory: 512Mi }, limits: { memory: 1Gi } }
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          volumeMounts:
            - { name: store, mountPath: /store }
            - { name: sets, mountPath: /etc/rmq/sets }
      volumes:
        - name: sets
          configMap: { name: rmq-broker-a }
  volumeClaimTemplates:
    - metadata: { name: store }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 100Gi } }
