{{- if .Values.tls.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "holdfast.name" $ }}
  {{- include "holdfast.namespace" $ }}
spec:
  secretName: {{ include "holdfast.tlsSecret" . }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  dnsNames:
    {{- range list (include "holdfast.name" $) (print (include "holdfast.name" $) "-console") }}
    - {{ . }}.{{ $.Release.Namespace }}.svc
    - {{ . }}.{{ $.Release.Namespace }}.svc.cluster.local
    - {{ . }}.{{ $.Release.Namespace }}
    - {{ . }}
    {{- end }}
    {{- range .Values.tls.extraNames }}
    - {{ quote . }}
    {{- end }}
{{- end }}
