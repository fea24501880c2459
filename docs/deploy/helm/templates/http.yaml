{{- if (.Values.http).enabled }}
{{- /* After an upgrade with --reuse-values, the defaults of values.yaml may be missing. */}}
{{- $http := merge (dict) .Values.http (dict "replicas" 2 "cpu" "250m" "memory" "1Gi" "type" "ClusterIP") }}
{{- if eq (empty $http.tlsSecret) (empty $http.allowPlaintext) }}
{{- fail "set one of http.tlsSecret and http.allowPlaintext; the latter is for an ingress that terminates TLS" }}
{{- end }}
{{- $name := print (include "holdfast.name" $) "-http" }}
{{- $host := print $name "." .Release.Namespace }}
{{- $tls := include "holdfast.tlsSecret" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  {{- include "holdfast.namespace" $ }}
spec:
  replicas: {{ include "holdfast.replicas" (list $ "Deployment" $name $http.replicas) }}
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with $http.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: 40
      {{- include "holdfast.pod" . | nindent 6 }}
      containers:
        - name: http
          {{- include "holdfast.container" . | nindent 10 }}
          args:
            - http
            - --listen=:8080
            - --metrics-listen=:9090
            {{- if $http.tlsSecret }}
            - --https-cert=/etc/https/tls.crt
            - --https-key=/etc/https/tls.key
            {{- else }}
            - --allow-plaintext
            {{- end }}
            {{- if not .Values.auth.enabled }}
            - --allow-host={{ $name }},{{ $host }},{{ $host }}.svc,{{ $host }}.svc.cluster.local
            {{- end }}
            {{- range $http.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - {name: NATS_URL, value: "{{ if $tls }}tls{{ else }}nats{{ end }}://{{ include "holdfast.host" . }}:4222"}
            {{- if $tls }}
            - {name: NATS_CA, value: /etc/tls/ca.crt}
            {{- end }}
            {{- if $http.links }}
            - name: HOLDFAST_LINK_SECRET
              valueFrom: {secretKeyRef: {name: {{ include "holdfast.secret" . }}, key: link-secret}}
            {{- if .Values.auth.token }}
            - name: NATS_TOKEN
              valueFrom: {secretKeyRef: {name: {{ include "holdfast.secret" . }}, key: client-token}}
            {{- else if .Values.auth.enabled }}
            {{- $user := empty .Values.auth.queues | ternary "app" "links" }}
            - {name: NATS_USER, value: {{ $user }}}
            - {name: NATS_INBOX_PREFIX, value: _INBOX_{{ $user }}}
            - name: NATS_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "holdfast.secret" . }}, key: {{ $user }}-password}}
            {{- end }}
            {{- end }}
          ports:
            - {name: http, containerPort: 8080}
            - {name: metrics, containerPort: 9090}
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 5
          {{- if semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version }}
          # Requests keep arriving until every proxy has dropped the pod.
          lifecycle: {preStop: {sleep: {seconds: 5}}}
          {{- end }}
          resources:
            requests: {cpu: {{ $http.cpu }}, memory: {{ $http.memory }}}
            limits: {memory: {{ $http.memory }}}
      {{- if or $tls $http.tlsSecret }}
          volumeMounts:
            {{- if $tls }}
            - {name: ca, mountPath: /etc/tls, readOnly: true}
            {{- end }}
            {{- if $http.tlsSecret }}
            - {name: https, mountPath: /etc/https, readOnly: true}
            {{- end }}
      volumes:
        {{- if $tls }}
        - name: ca
          secret: {secretName: {{ $tls }}, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
        {{- with $http.tlsSecret }}
        - name: https
          secret: {secretName: {{ . }}, defaultMode: 288} # 0440
        {{- end }}
      {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "holdfast.namespace" $ }}
spec:
  type: {{ $http.type }}
  selector: {app.kubernetes.io/name: {{ $name }}}
  ports:
    - { {{- if $http.tlsSecret }}name: https, port: 443{{ else }}name: http, port: 80{{ end }}, targetPort: http}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "holdfast.namespace" $ }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
{{- if .Values.prometheus.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  {{- include "holdfast.namespace" $ }}
  labels: {{ toJson .Values.prometheus.labels }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        # The rules take a job whose name starts with "holdfast" for a cluster of nodes.
        - {targetLabel: job, replacement: http/{{ .Release.Namespace }}/{{ include "holdfast.name" $ }}}
{{- end }}
{{- end }}
