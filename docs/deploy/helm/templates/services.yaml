# For the nodes to find each other. It must list pods that are not ready: none is ready before three have met, and
# a new pod must see every existing one so that it does not start a second cluster.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "holdfast.name" $ }}-peers
  {{- include "holdfast.namespace" $ }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{ include "holdfast.selector" . }}
  ports:
    - {name: gossip, port: 7223}
---
# For the readiness probe of a node that has lost its leaders. It lists only the ready pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "holdfast.name" $ }}-ready
  {{- include "holdfast.namespace" $ }}
spec:
  clusterIP: None
  selector:
    {{ include "holdfast.selector" . }}
  ports:
    - {name: gossip, port: 7223}
---
# For clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "holdfast.name" $ }}
  {{- include "holdfast.namespace" $ }}
spec:
  selector:
    {{ include "holdfast.selector" . }}
  ports:
    - {name: nats, port: 4222}
    {{- if .Values.backup.schedule }}
    - {name: admin, port: 8222}
    {{- end }}
{{- if .Values.console.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "holdfast.name" $ }}-console
  {{- include "holdfast.namespace" $ }}
spec:
  type: {{ .Values.console.type }}
  # Each node records its own charts.
  sessionAffinity: ClientIP
  selector:
    {{ include "holdfast.selector" . }}
  ports:
    - {name: admin, port: 8222}
{{- end }}
