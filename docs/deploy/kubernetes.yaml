# Generated from the Helm chart by `make manifest`. Setup: docs/reference/helm.md, "Without Helm".
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
---
# For the nodes to find each other. It must list pods that are not ready: none is ready before three have met, and
# a new pod must see every existing one so that it does not start a second cluster.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: holdfast
  ports:
    - {name: gossip, port: 7223}
---
# For the readiness probe of a node that has lost its leaders. It lists only the ready pods.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-ready
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: holdfast
  ports:
    - {name: gossip, port: 7223}
---
# For clients.
apiVersion: v1
kind: Service
metadata:
  name: holdfast
spec:
  selector:
    app.kubernetes.io/name: holdfast
  ports:
    - {name: nats, port: 4222}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
spec:
  serviceName: holdfast-peers
  replicas: 3
  # With the default policy the second pod would wait for the first to be ready, which needs the second.
  podManagementPolicy: Parallel
  # With an explicit partition, a broken pod that you delete during a rollout returns with the new settings.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
  template:
    metadata:
      labels:
        app.kubernetes.io/name: holdfast
    spec:
      # A pod usually exits within seconds. It stays while the quorum or its data depends on it.
      terminationGracePeriodSeconds: 86400
      # Otherwise a Service named holdfast-… would set variables that begin with HOLDFAST_.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: holdfast
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: holdfast
      containers:
        - name: holdfast
          image: registry.example.com/holdfast:latest
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          args:
            - serve
            - --node-id=$(POD_NAME)
            - --data-dir=/data
            # A pod's address changes when it is replaced. The node keeps its id and announces the new address.
            - --bind=0.0.0.0
            - --advertise=$(POD_IP)
            - --cluster-secret-file=/etc/holdfast/cluster-secret
            - --bootstrap-expect=3
            - --join=holdfast-peers
            - --copies=3
            # A rolling update may stop this pod while another is down.
            - --keep-quorum
            - --admin-listen=0.0.0.0:8222
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # Kubernetes 1.35 and later copy this label from the host to the pod. Without it, each pod is its own zone.
            - name: HOLDFAST_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            # Unlike flags, variables also apply to `kubectl exec … holdfast cluster status`.
            - {name: HOLDFAST_ADMIN_TOKEN_FILE, value: /etc/holdfast/admin-token}
            # Without this key, a node starts only if you give it users or HOLDFAST_ALLOW_ANONYMOUS.
            - name: HOLDFAST_CLIENT_TOKEN
              valueFrom: {secretKeyRef: {name: holdfast, key: client-token, optional: true}}
            # The probe fails on a node that is cut off from these pods, but not in a cluster without a quorum.
            - {name: HOLDFAST_READY_NODES, value: holdfast-ready}
          ports:
            - {name: nats, containerPort: 4222}
            - {name: routes, containerPort: 6222}
            - {name: raft, containerPort: 7222}
            - {name: gossip, containerPort: 7223}
            - {name: gossip-udp, containerPort: 7223, protocol: UDP}
            - {name: admin, containerPort: 8222}
          # The command works with and without TLS. There is no liveness probe: a node that cannot continue exits.
          readinessProbe:
            exec:
              command: [holdfast, health, caught-up]
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            # A pod that exceeds its memory request is evicted first, whatever the PodDisruptionBudget says.
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /etc/holdfast, readOnly: true}
      volumes:
        - name: secrets
          secret: {secretName: holdfast, defaultMode: 288} # 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
