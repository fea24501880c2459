{{- with include "holdfast.natsConfig" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "holdfast.name" $ }}
data:
  nats.conf: |
    {{- trim . | nindent 4 }}
{{- end }}
