{{/* A YAML map from each user to the subjects to which it may publish. The user app has no such limit. */}}
{{- define "holdfast.users" -}}
{{- $auth := .Values.auth }}
{{- if and $auth.queues (not $auth.enabled) }}
{{- fail "auth.queues has no effect without auth.enabled; remove the queues, or enable auth" }}
{{- else if and $auth.token (or $auth.queues (not $auth.enabled)) }}
{{- fail "auth.token needs auth.enabled, and replaces the users of auth.queues; remove one of these settings" }}
{{- else if and $auth.enabled (not $auth.app) (not $auth.queues) (not $auth.token) }}
{{- fail "there is no user; set auth.app or auth.queues" }}
{{- end }}
{{- if and $auth.enabled $auth.app (not $auth.token) }}
app: []
{{- end }}
{{- $enqueue := list }}{{ $read := list }}{{ $signal := list }}{{ $work := list }}{{ $results := list }}{{ $schedule := list }}
{{- range $queue := $auth.queues }}
{{- $enqueue = concat $enqueue .subjects }}
{{- $read = concat $read (list (print "$JS.API.STREAM.INFO." .name) (print "$JS.API.JOB.INFO." .name)) }}
{{- $signal = append $signal (print "$JS.API.JOB.SIGNAL." .name) }}
{{- $results = append $results (print "$JS.API.JOB.RESULTS." .name) }}
{{- $schedule = append $schedule (print "$JS.API.JOB.SCHEDULE." .name) }}
{{- $work = append $work (print "$JS.API.JOB.DECLARE." .name) }}
{{- range $consumer := .consumers | default (list "workers") }}
{{- range list "$JS.API.CONSUMER.INFO.%s.%s" "$JS.API.CONSUMER.MSG.NEXT.%s.%s" "$JS.ACK.%s.%s.>" }}
{{- $work = append $work (printf . $queue.name $consumer) }}
{{- end }}
{{- end }}
{{- end }}
{{- if $auth.queues }}
producer: {{ toJson $enqueue }}
caller: {{ concat $enqueue $read $signal | toJson }}
worker: {{ toJson $work }}
parent: {{ concat $work $enqueue $read $signal $results | toJson }}
scheduler: {{ concat $work $enqueue $read $signal $results $schedule | toJson }}
operator: ["$JS.API.>"]
{{- if (.Values.http).links }}
{{- $cancel := list }}
{{- range $auth.queues }}{{ $cancel = append $cancel (print "$JS.API.JOB.CANCEL." .name) }}{{ end }}
links: {{ concat $enqueue $read $signal $cancel | toJson }}
{{- end }}
{{- end }}
{{- end }}

{{/* The file for --nats-config, or nothing if the nodes need none. */}}
{{- define "holdfast.natsConfig" -}}
{{- if include "holdfast.tlsSecret" . }}
tls { cert_file: "/etc/tls/tls.crt", key_file: "/etc/tls/tls.key" }
{{- end }}
{{- with include "holdfast.users" . | fromYaml }}
include "../holdfast/passwords.conf"
authorization {
  users: [
    {{- range $user, $subjects := . }}
    { user: {{ $user }}, password: ${{ upper $user }}_PASSWORD
      {{- with $subjects }}
      permissions {
        publish: {{ toRawJson . }}
        subscribe: ["_INBOX{{ if ne $user "operator" }}_{{ $user }}{{ end }}.>"]
      }
      {{- end }} }
    {{- end }}
  ]
}
{{- end }}
{{- with .Values.natsConfig }}
{{ . }}
{{- end }}
{{- end }}
