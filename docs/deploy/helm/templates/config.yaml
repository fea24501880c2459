{{- with include "holdfast.natsConfig" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}
data:
  nats.conf: |
    {{- trim . | nindent 4 }}
{{- end }}
