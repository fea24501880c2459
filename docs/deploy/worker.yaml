# Workers of the queue EMAILS, for the release "holdfast" with TLS, auth.queues and prometheus.podMonitor.
# Setup: docs/operations/kubernetes.md, "Workers".
apiVersion: apps/v1
kind: Deployment
metadata:
  name: emails
spec:
  # KEDA sets the replicas.
  selector:
    matchLabels:
      app.kubernetes.io/name: emails
  template:
    metadata:
      labels:
        app.kubernetes.io/name: emails
    spec:
      # After SIGTERM, running jobs get 25 s. The worker needs up to 15 s more to return the unfinished ones.
      terminationGracePeriodSeconds: 45
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: worker
          # Your image and its worker. Do not start it through a shell, which would not pass SIGTERM on.
          image: registry.example.com/emails:latest
          command: [holdfast, work, EMAILS, --concurrency=10, --, /app/send-email]
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: NATS_URL, value: "tls://holdfast.$(NAMESPACE).svc:4222"}
            - {name: NATS_CA, value: /etc/tls/ca.crt}
            - {name: NATS_USER, value: worker}
            - name: NATS_PASSWORD
              valueFrom: {secretKeyRef: {name: holdfast, key: worker-password}}
            - {name: NATS_INBOX_PREFIX, value: _INBOX_worker}
            - {name: HOLDFAST_HEALTH_LISTEN, value: ":8080"}
          startupProbe:
            httpGet: {path: /livez, port: 8080}
            periodSeconds: 2
            failureThreshold: 60
          readinessProbe:
            httpGet: {path: /readyz, port: 8080}
            timeoutSeconds: 5
          # An outage of the cluster fails only the readiness probe, so it restarts no worker.
          livenessProbe:
            httpGet: {path: /livez, port: 8080}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: ca, mountPath: /etc/tls, readOnly: true}
      volumes:
        - name: ca
          secret: {secretName: holdfast-tls, items: [{key: ca.crt, path: ca.crt}]}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: emails
spec:
  scaleTargetRef: {name: emails}
  minReplicaCount: 1
  maxReplicaCount: 20
  triggers:
    - type: prometheus
      metadata:
        serverAddress: http://prometheus-operated.monitoring.svc:9090
        # Jobs that run or could start. More workers would not help those that are delayed, blocked or rate-limited.
        # The label job names the cluster, as holdfast/NAMESPACE/RELEASE.
        query: max(holdfast_consumer_runnable{job="holdfast/default/holdfast",stream="EMAILS",consumer="workers"})
        # The concurrency of one pod.
        threshold: "10"
        # Without a leader the series is absent, which must not read as an empty queue.
        ignoreNullValues: "false"
