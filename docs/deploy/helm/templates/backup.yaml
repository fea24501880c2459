{{- if and .Values.backup.schedule (not .Values.restore) }}
{{- $tls := include "holdfast.tlsSecret" . }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "holdfast.name" $ }}-backup
  {{- include "holdfast.namespace" $ }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      {{- with .Values.backup.deadlineSeconds }}
      activeDeadlineSeconds: {{ int . }}
      {{- end }}
      template:
        {{- include "holdfast.jobPodMetadata" . | nindent 8 }}
        spec:
          restartPolicy: Never
          {{- include "holdfast.pod" . | nindent 10 }}
          containers:
            - name: backup
              {{- include "holdfast.container" . | nindent 14 }}
              args:
                - backup
                - /backups
                - --keep={{ int .Values.backup.keep }}
                - --admin={{ include "holdfast.host" . }}:8222
                - --admin-token-file=/etc/holdfast/admin-token
                {{- if $tls }}
                - --admin-tls-ca=/etc/tls/ca.crt
                {{- end }}
              resources:
                requests: {cpu: 100m, memory: 128Mi}
                limits: {memory: {{ .Values.memory }}}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: token, mountPath: /etc/holdfast, readOnly: true}
                {{- if $tls }}
                - {name: ca, mountPath: /etc/tls, readOnly: true}
                {{- end }}
          volumes:
            {{- include "holdfast.backupVolume" . | nindent 12 }}
            - name: token
              secret: {secretName: {{ include "holdfast.secret" . }}, items: [{key: admin-token, path: admin-token}]}
            {{- if $tls }}
            - name: ca
              secret: {secretName: {{ $tls }}, items: [{key: ca.crt, path: ca.crt}]}
            {{- end }}
{{- end }}
