{{- if not .Values.existingSecret }}
{{- $stored := (lookup "v1" "Secret" .Release.Namespace (include "holdfast.name" $)).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "holdfast.name" $ }}
  {{- include "holdfast.namespace" $ }}
  annotations:
    # Like the volumes, it outlives the release.
    helm.sh/resource-policy: keep
data:
  {{- range list "cluster-secret" "admin-token" "read-only-token" }}
  {{ . }}: {{ get $stored . | default (randAlphaNum 43 | b64enc) }}
  {{- end }}
  {{- if .Values.auth.token }}
  client-token: {{ get $stored "client-token" | default (randAlphaNum 43 | b64enc) }}
  {{- end }}
  {{- if (.Values.http).links }}
  link-secret: {{ get $stored "link-secret" | default (randAlphaNum 43 | b64enc) }}
  {{- end }}
  {{- $passwords := "" }}
  {{- range $user, $_ := include "holdfast.users" . | fromYaml }}
  {{- $password := get $stored (print $user "-password") | b64dec | default (randAlphaNum 43) }}
  {{- $passwords = printf "%s%s_PASSWORD=%q\n" $passwords (upper $user) $password }}
  {{ $user }}-password: {{ b64enc $password }}
  {{- end }}
  passwords.conf: {{ b64enc $passwords | quote }}
{{- end }}
