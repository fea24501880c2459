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

{{/*
The replicas of a workload, given the context, its kind, its name and its value. An upgrade keeps the number that an autoscaler has set.
An autoscaler never scales up from 0, so the value applies after a restore.
*/}}
{{- define "holdfast.replicas" -}}
{{- $root := index . 0 }}
{{- $kind := index . 1 }}
{{- $name := index . 2 }}
{{- $replicas := index . 3 }}
{{- $current := (lookup "apps/v1" $kind $root.Release.Namespace $name) | dig "spec" "replicas" 0 | int }}
{{- if and $current (ne $current (int $replicas)) }}
{{- range (lookup "autoscaling/v2" "HorizontalPodAutoscaler" $root.Release.Namespace "").items }}
{{- if and (eq .spec.scaleTargetRef.kind $kind) (eq .spec.scaleTargetRef.name $name) }}
{{- $replicas = $current }}
{{- end }}
{{- end }}
{{- end }}
{{- if $root.Values.restore }}0{{ else }}{{ $replicas }}{{ end }}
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
