{{- if .Values.restore }}
{{- if gt (int .Values.replicas) 3 }}
{{- fail "three empty nodes could start a cluster of their own; restore with replicas=3, and add nodes once it serves" }}
{{- end }}
{{- range until 3 }}
{{- $claim := printf "data-%s-%d" (include "holdfast.name" $) . }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
{{- fail (printf "a restore needs new volumes, but %s exists; use another release name, or delete the old claims" $claim) }}
{{- end }}
{{- end }}
# The StatefulSet takes over this claim by its name.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ include "holdfast.name" $ }}-0
  {{- include "holdfast.namespace" $ }}
  labels:
    {{ include "holdfast.selector" . }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false
spec:
  {{- include "holdfast.claimSpec" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "holdfast.name" $ }}-restore
  {{- include "holdfast.namespace" $ }}
spec:
  backoffLimit: 0
  template:
    {{- include "holdfast.jobPodMetadata" . | nindent 4 }}
    spec:
      restartPolicy: Never
      {{- include "holdfast.pod" . | nindent 6 }}
      containers:
        - name: restore
          {{- include "holdfast.container" . | nindent 10 }}
          args:
            - restore
            - {{ eq .Values.restore "latest" | ternary "" .Values.restore | print "/backups/" | quote }}
            - --data-dir=/data
            - --node-id={{ include "holdfast.name" $ }}-0
          resources:
            requests: {cpu: {{ .Values.cpu }}, memory: {{ .Values.memory }}}
            limits: {memory: {{ .Values.memory }}}
          volumeMounts:
            - {name: backups, mountPath: /backups, readOnly: true}
            - {name: data, mountPath: /data}
      volumes:
        {{- include "holdfast.backupVolume" . | nindent 8 }}
        - name: data
          persistentVolumeClaim: {claimName: data-{{ include "holdfast.name" $ }}-0}
{{- end }}
