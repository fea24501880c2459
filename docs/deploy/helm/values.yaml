# The guide is docs/operations/kubernetes.md.

# Every object is named after the release, or after this value. Set it if this is a subchart.
fullnameOverride: ""
# For an optional subchart, whose dependency has "condition: holdfast.enabled".
enabled: true

# The image that you built from the Dockerfile and pushed.
image: registry.example.com/holdfast:latest
imagePullSecrets: []

# Three or more. Each stream is stored on three nodes. While an autoscaler exists, an upgrade keeps its number.
replicas: 3
# The CPU request of a node, and its memory request and limit. A node budgets 90% of the memory.
cpu: 500m
memory: 2Gi
# The volume of each node. Kubernetes does not allow an upgrade to change these.
storage:
  size: 20Gi
  className: ""
# A pod usually exits within seconds. It stays for up to this long while the quorum or its data depends on it.
terminationGracePeriodSeconds: 86400
nodeSelector: {}
tolerations: []
podAnnotations: {}
# Further labels of all pods, including those of backups and restores.
podLabels: {}
# Keeps the cluster at or below this feature level, so that an upgrade can be undone. 0 means no limit.
# See docs/operations/upgrading.md.
maxFeatureLevel: 0
# Further flags of `holdfast serve`, such as --groups=4.
extraArgs: []
# Further lines of the NATS configuration, such as "max_payload: 16MB".
natsConfig: ""

# Your own Secret in place of the generated one. The guide lists its keys.
existingSecret: ""

auth:
  # With false, anybody who reaches the nodes can read and delete every queue.
  enabled: true
  # All clients log in with the Secret's key client-token, and there are no users.
  token: false
  # The user app, who may do everything.
  app: true
  # Adds the users of docs/operations/production.md, with access to these queues.
  # Example: [{name: EMAILS, subjects: ["emails.>"]}]. An entry may also list its consumers, by default [workers].
  queues: []

# TLS for clients and the admin listener. Set existingSecret or issuerRef.
tls:
  # A Secret with tls.crt, tls.key and ca.crt. The certificate must name RELEASE.NAMESPACE.svc.
  existingSecret: ""
  # A cert-manager issuer that supplies ca.crt, such as {name: internal-ca, kind: ClusterIssuer}.
  issuerRef: {}
  # Names to request besides those of the Services. kubectl port-forward needs localhost.
  extraNames: [localhost]

# The Service RELEASE-console, for the admin listener.
console:
  enabled: false
  type: ClusterIP

# The HTTP gateway, as the Deployment and the Service RELEASE-http.
http:
  enabled: false
  # Set one of these: a Secret with tls.crt and tls.key, or plain HTTP behind an ingress that terminates TLS.
  tlsSecret: ""
  allowPlaintext: false
  # Serves signed links. The release's Secret gets the key link-secret, with which applications sign them.
  links: false
  type: ClusterIP
  replicas: 2
  cpu: 250m
  memory: 1Gi
  podAnnotations: {}
  # Further flags of `holdfast http`, such as --max-followers=5000.
  extraArgs: []

# Objects of the Prometheus Operator.
prometheus:
  podMonitor: false
  # The rules cover all clusters that a Prometheus scrapes, so one release is enough.
  rules: false
  # The labels by which your Prometheus selects both.
  labels: {}

backup:
  # A cron expression, such as "0 3 * * *", turns backups on.
  schedule: ""
  # Your PersistentVolumeClaim for the backups.
  claim: ""
  keep: 7
  # A backup that has not ended after this time fails, so that a pending pod or a hung volume does not block the next one.
  # 0 means no limit. A backup whose node sends nothing fails after a minute in any case.
  deadlineSeconds: 0

# The continuous archive, as the Deployment RELEASE-archive.
archive:
  # Set one of these: a bucket such as s3://backups/holdfast, or your PersistentVolumeClaim.
  bucket: ""
  claim: ""
  # A Secret whose keys become variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL.
  existingSecret: ""
  # Your ServiceAccount, if that has a role for the bucket.
  serviceAccount: ""
  # Further flags of `holdfast archive run`, such as --keep=168h.
  extraArgs: []
  # Flags of `holdfast archive export` for restore=archive, such as --at=2027-01-02T08:00:00Z or --cluster=ID.
  exportArgs: []

# "archive", or "latest" or the name of a file on backup.claim. While this is set, the release restores that and runs no node.
restore: ""
