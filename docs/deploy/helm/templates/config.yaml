{{- with include "holdfast.natsConfig" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "holdfast.name" $ }}
  {{- include "holdfast.namespace" $ }}
data:
  nats.conf: |
    {{- trim . | nindent 4 }}
{{- end }}
