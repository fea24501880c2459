{{- if and (hasKey .Values "enabled") (not .Values.enabled) }}
{{- fail "enabled is false, but Helm renders the chart; add \"condition: holdfast.enabled\" to its entry under dependencies" }}
{{- end }}
{{- if hasKey (.Values.podLabels | default dict) "app.kubernetes.io/name" }}
{{- fail "podLabels sets app.kubernetes.io/name, by which the chart selects its pods; use fullnameOverride" }}
{{- end }}
{{- $tls := include "holdfast.tlsSecret" . }}
{{- $config := include "holdfast.natsConfig" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "holdfast.name" $ }}
  {{- include "holdfast.namespace" $ }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{ include "holdfast.selector" . }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "holdfast.name" $ }}
  {{- include "holdfast.namespace" $ }}
spec:
  serviceName: {{ include "holdfast.name" $ }}-peers
  replicas: {{ include "holdfast.replicas" (list $ "StatefulSet" (include "holdfast.name" $) .Values.replicas) }}
  # With the default policy the second pod would wait for the first to be ready, which needs the second.
  podManagementPolicy: Parallel
  # With an explicit partition, a broken pod that you delete during a rollout returns with the new settings.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  selector:
    matchLabels:
      {{ include "holdfast.selector" . }}
  template:
    metadata:
      labels:
        {{ include "holdfast.selector" . }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- if or $config .Values.podAnnotations }}
      annotations:
        # Nodes reload users and certificates, but these settings may need a restart.
        checksum/config: {{ print .Values.auth.enabled .Values.natsConfig | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- end }}
    spec:
      # A pod usually exits within seconds. It stays while the quorum or its data depends on it.
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      {{- include "holdfast.pod" . | nindent 6 }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{ include "holdfast.selector" . }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{ include "holdfast.selector" . }}
      containers:
        - name: holdfast
          {{- include "holdfast.container" . | nindent 10 }}
          args:
            - serve
            - --node-id=$(POD_NAME)
            - --data-dir=/data
            # A pod's address changes when it is replaced. The node keeps its id and announces the new address.
            - --bind=0.0.0.0
            - --advertise=$(POD_IP)
            - --cluster-secret-file=/etc/holdfast/cluster-secret
            - --bootstrap-expect=3
            - --join={{ include "holdfast.name" $ }}-peers
            - --copies=3
            # A rolling update may stop this pod while another is down.
            - --keep-quorum
            - --admin-listen=0.0.0.0:8222
            {{- if or .Values.prometheus.podMonitor (not .Values.existingSecret) }}
            - --admin-read-only-token-file=/etc/holdfast/read-only-token
            {{- end }}
            {{- if $config }}
            - --nats-config=/etc/nats/nats.conf
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # Kubernetes 1.35 and later copy this label from the host to the pod. Without it, each pod is its own zone.
            - name: HOLDFAST_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            # Unlike flags, variables also apply to `kubectl exec … holdfast cluster status`.
            - {name: HOLDFAST_ADMIN_TOKEN_FILE, value: /etc/holdfast/admin-token}
            {{- if .Values.auth.token }}
            # Without this key, a node starts only if you give it users or HOLDFAST_ALLOW_ANONYMOUS.
            - name: HOLDFAST_CLIENT_TOKEN
              valueFrom: {secretKeyRef: {name: {{ include "holdfast.secret" . }}, key: client-token, optional: true}}
            {{- else if not .Values.auth.enabled }}
            - {name: HOLDFAST_ALLOW_ANONYMOUS, value: "true"}
            {{- end }}
            # The probe fails on a node that is cut off from these pods, but not in a cluster without a quorum.
            - {name: HOLDFAST_READY_NODES, value: {{ include "holdfast.name" $ }}-ready}
            {{- with $.Values.maxFeatureLevel }}
            - {name: HOLDFAST_MAX_FEATURE_LEVEL, value: {{ . | quote }}}
            {{- end }}
            {{- if $tls }}
            - {name: HOLDFAST_ADMIN_TLS_CERT, value: /etc/tls/tls.crt}
            - {name: HOLDFAST_ADMIN_TLS_KEY, value: /etc/tls/tls.key}
            - {name: HOLDFAST_ADMIN_TLS_CA, value: /etc/tls/ca.crt}
            {{- end }}
          ports:
            - {name: nats, containerPort: 4222}
            - {name: routes, containerPort: 6222}
            - {name: raft, containerPort: 7222}
            - {name: gossip, containerPort: 7223}
            - {name: gossip-udp, containerPort: 7223, protocol: UDP}
            - {name: admin, containerPort: 8222}
          # The command works with and without TLS. There is no liveness probe: a node that cannot continue exits.
          readinessProbe:
            exec:
              command: [holdfast, health, caught-up]
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            # A pod that exceeds its memory request is evicted first, whatever the PodDisruptionBudget says.
            requests: {cpu: {{ .Values.cpu }}, memory: {{ .Values.memory }}}
            limits: {memory: {{ .Values.memory }}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /etc/holdfast, readOnly: true}
            {{- if $config }}
            - {name: config, mountPath: /etc/nats, readOnly: true}
            {{- end }}
            {{- if $tls }}
            - {name: tls, mountPath: /etc/tls, readOnly: true}
            {{- end }}
      volumes:
        - name: secrets
          secret: {secretName: {{ include "holdfast.secret" . }}, defaultMode: 288} # 0440
        {{- if $config }}
        - name: config
          configMap: {name: {{ include "holdfast.name" $ }}}
        {{- end }}
        {{- if $tls }}
        - name: tls
          secret: {secretName: {{ $tls }}, defaultMode: 288}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "holdfast.claimSpec" . | nindent 8 }}
