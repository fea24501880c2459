# A Holdfast cluster of three or more nodes. Setup: docs/operations/install.md, "Kubernetes".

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
# For clients: nats://holdfast:4222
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
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
spec:
  serviceName: holdfast-peers
  replicas: 3
  # With the default policy the second pod would wait for the first to be ready, which needs the second.
  podManagementPolicy: Parallel
  # With Parallel, a rolling update stops a healthy pod even while another is down, and so loses the majority. Replace
  # the pods as docs/operations/install.md describes. The null removes the setting from a StatefulSet that already has it.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
  template:
    metadata:
      labels:
        app.kubernetes.io/name: holdfast
    spec:
      # A pod usually exits within seconds. When several stop at once, it stays until others have its data.
      terminationGracePeriodSeconds: 3600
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
          # Replace with the image that you built from the Dockerfile and pushed.
          image: registry.example.com/holdfast:latest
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
            # The kubelet probes the pod's address, and off loopback the admin listener requires a token.
            - --admin-listen=0.0.0.0:8222
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # Kubernetes 1.35 and later copy this label from the host to the pod. Without it, each pod is its own zone.
            - name: HOLDFAST_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            # A variable rather than a flag, so that `kubectl exec … holdfast cluster status` uses it too.
            - name: HOLDFAST_ADMIN_TOKEN_FILE
              value: /etc/holdfast/admin-token
          ports:
            - {name: nats, containerPort: 4222}
            - {name: routes, containerPort: 6222}
            - {name: raft, containerPort: 7222}
            - {name: gossip, containerPort: 7223}
            - {name: gossip-udp, containerPort: 7223, protocol: UDP}
            - {name: admin, containerPort: 8222}
          # /readyz needs no token. There is no liveness probe: a node that cannot continue exits by itself.
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            # The node budgets 90% of the limit, and without one half of the host. A pod that exceeds its request is
            # evicted first, whatever the PodDisruptionBudget says, so keep the two equal.
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /etc/holdfast, readOnly: true}
      volumes:
        - name: secrets
          secret:
            secretName: holdfast
            defaultMode: 288 # 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
