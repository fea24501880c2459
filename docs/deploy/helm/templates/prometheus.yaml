{{- if .Values.prometheus.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "holdfast.name" $ }}
  {{- include "holdfast.namespace" $ }}
  labels: {{ toJson .Values.prometheus.labels }}
spec:
  selector:
    matchLabels:
      {{ include "holdfast.selector" . }}
  podMetricsEndpoints:
    - port: admin
      authorization:
        credentials: {name: {{ include "holdfast.secret" . }}, key: read-only-token}
      {{- with include "holdfast.tlsSecret" . }}
      scheme: https
      tlsConfig:
        serverName: {{ include "holdfast.host" $ }}
        ca:
          secret: {name: {{ . }}, key: ca.crt}
      {{- end }}
      relabelings:
        # The rules expect one job per cluster, with a name that starts with "holdfast".
        - {targetLabel: job, replacement: holdfast/{{ .Release.Namespace }}/{{ include "holdfast.name" $ }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.prometheus.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "holdfast.name" $ }}
  {{- include "holdfast.namespace" $ }}
  labels: {{ toJson .Values.prometheus.labels }}
spec:
  {{- .Files.Get "alerts.yaml" | required "the chart lacks alerts.yaml; copy docs/deploy/prometheus-alerts.yaml there" | nindent 2 }}
{{- end }}
