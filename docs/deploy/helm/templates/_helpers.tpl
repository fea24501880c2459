{{- define "holdfast.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* A StatefulSet's selector cannot change, so it stays that of the first plain manifest. */}}
{{- define "holdfast.selector" -}}
app.kubernetes.io/name: {{ include "holdfast.name" $ }}
{{- end }}

{{/* Without --namespace, helm template leaves the choice to kubectl. */}}
{{- define "holdfast.namespace" -}}
{{- if ne .Release.Namespace "default" }}
  namespace: {{ quote .Release.Namespace }}
{{- end }}
{{- end }}

{{/* The metadata of a Job's pod. It lacks the selector, or the Services would lead to it. */}}
{{- define "holdfast.jobPodMetadata" -}}
{{- with .Values.podLabels }}metadata: {labels: {{ toJson . }}}{{ end }}
{{- end }}

{{- define "holdfast.host" -}}
{{ include "holdfast.name" $ }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "holdfast.secret" -}}
{{ .Values.existingSecret | default (include "holdfast.name" $) }}
{{- end }}

{{/* The name of the certificate's Secret, or nothing without TLS. */}}
{{- define "holdfast.tlsSecret" -}}
{{- if and .Values.tls.existingSecret .Values.tls.issuerRef }}
{{- fail "tls.existingSecret and tls.issuerRef are both set; give only one" }}
{{- else if .Values.tls.issuerRef }}{{ include "holdfast.name" $ }}-tls
{{- else }}{{ .Values.tls.existingSecret }}
{{- end }}
{{- end }}

{{- define "holdfast.backupVolume" -}}
- name: backups
  persistentVolumeClaim:
    claimName: {{ required "backup.claim is not set; name the PersistentVolumeClaim for backups" .Values.backup.claim }}
{{- end }}

{{- define "holdfast.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.className }}
storageClassName: {{ . }}
{{- end }}
resources:
  requests: {storage: {{ .Values.storage.size }}}
{{- end }}

{{/* The settings that all pods share, and those of all containers. They meet the restricted Pod Security Standard. */}}
{{- define "holdfast.pod" -}}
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
{{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with $value }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "holdfast.container" -}}
image: {{ .Values.image }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
