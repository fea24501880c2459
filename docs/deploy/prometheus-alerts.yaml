# Alert rules for Prometheus. They assume one scrape job per cluster, with a name that starts with "holdfast".
# The queue rules aggregate away the instance label, so that an alert survives a leader change.
groups:
  - name: holdfast-cluster
    rules:
      - alert: HoldfastNodeDown
        expr: up{job=~"holdfast.*"} == 0 or holdfast_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is down or not ready. Run holdfast cluster status."
      - alert: HoldfastNoLeader
        expr: max by (job, group) (holdfast_raft_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} has no leader. Restore a majority of the nodes."
      # With --copies, no node exports holdfast_raft_leader for a group whose holders are all down.
      - alert: HoldfastGroupUnavailable
        expr: min by (job) (holdfast_groups_without_leader) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node knows a leader for {{ $value }} stream groups. holdfast cluster status names their nodes."
      - alert: HoldfastCopiesMissing
        expr: max by (job, group) (holdfast_group_missing_copies) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} lacks {{ $value }} of its copies. holdfast cluster status says why."
      - alert: HoldfastMoveStuck
        expr: >-
          max by (job, group) (holdfast_group_move_waiting) == 1
          or max by (job, group) (holdfast_group_move_age_seconds) > 7200
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "A move of group {{ $labels.group }} cannot start or has run for hours. holdfast cluster status says why."
      - alert: HoldfastPlacementWarning
        expr: max by (job) (holdfast_placement_warnings) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disks are over 80% full on average, or a change of --copies is not complete. See holdfast cluster status."
      - alert: HoldfastClockWrong
        expr: max by (job, instance) (holdfast_clock_warnings) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The wall clock of {{ $labels.instance }}, or the clock of a group that it leads, is wrong. See holdfast cluster status."
      - alert: HoldfastReplicaLagging
        expr: max by (job, group, replica) (holdfast_raft_peer_lag_entries) > 512
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Replica {{ $labels.replica }} of group {{ $labels.group }} is {{ $value }} log entries behind."
      - alert: HoldfastReplicaCorrupt
        expr: holdfast_group_damaged == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} is corrupt on {{ $labels.instance }} and has not been repaired. See /healthz."
      - alert: HoldfastReplicasDiffer
        expr: max without (instance, pod) (holdfast_replicas_differing) > 0
        labels: {severity: critical}
        annotations:
          summary: "The replicas of group {{ $labels.group }} differ. holdfast cluster status names the replica and the remedy."
      - alert: HoldfastRecordIncomplete
        expr: increase(holdfast_store_missing_payloads_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} on {{ $labels.instance }} has stored a history record without its payload. Run holdfast cluster verify."
      - alert: HoldfastJobIndexInconsistent
        expr: holdfast_job_indexes_inconsistent > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "A job index on {{ $labels.instance }} is inconsistent, so its consumer may start no job. /healthz names the queue."
      - alert: HoldfastJobIndexRebuilt
        expr: holdfast_job_indexes_rebuilt > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has rebuilt an inconsistent job index. /healthz names the queue, and the log has the cause."
      - alert: HoldfastBackupOverdue
        expr: max without (instance, pod) (holdfast_backup_overdue) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "No backup was completed within --backup-interval. See the log of the job that runs holdfast backup."
      # It also fires for an archiver that is down, or whose target has vanished within the last day.
      - alert: HoldfastArchiveBehind
        expr: >-
          min by (job) (holdfast_archive_age_seconds) > 60
          or max by (job) (up{job=~"archive.*"}) == 0
          or (max by (job) (present_over_time(holdfast_archive_age_seconds[1d])) unless on (job) holdfast_archive_age_seconds)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.job }} cannot restore the last minute, or its archiver is gone. See the log of holdfast archive run."
      - alert: HoldfastArchiveGap
        expr: time() - (max by (job) (max_over_time(holdfast_archive_last_gap_timestamp_seconds[1h])) > 0) < 3600
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.job }} has lost some moments. holdfast archive status lists them."
      - alert: HoldfastClusterReplaced
        expr: max by (job) (holdfast_archive_cluster_replaced) == 1
        labels: {severity: critical}
        annotations:
          summary: "An empty cluster has replaced that of {{ $labels.job }}. Restore it, or run holdfast archive accept."
      # The log that is kept for an archiver counts as free, because a node deletes it when space is short.
      - alert: HoldfastDiskLow
        expr: >-
          (holdfast_disk_free_bytes + holdfast_log_kept_for_archive_bytes or holdfast_disk_free_bytes) < 4 * holdfast_disk_min_free_bytes
          or predict_linear((holdfast_disk_free_bytes + holdfast_log_kept_for_archive_bytes or holdfast_disk_free_bytes)[1h:1m], 4 * 3600) < 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full, or will be within four hours."
      - alert: HoldfastDiskFull
        expr: holdfast_disk_refusing == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} rejects publishes because its disk is full."
      - alert: HoldfastHistoryCrowdsDisk
        expr: holdfast_job_histories_crowd_disk == 1
        labels: {severity: warning}
        annotations:
          summary: "Free disk space on {{ $labels.instance }}. Otherwise job histories lose their oldest records on every node within minutes."
      - alert: HoldfastDiskSlow
        expr: holdfast_disk_slow == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow, so the node avoids leading groups. See holdfast cluster status."
      - alert: HoldfastQuotaLow
        expr: max without (instance, pod) (holdfast_quota_used_bytes / (holdfast_quota_limit_bytes > 0)) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The quota {{ $labels.setting }}{{ with $labels.account }} of account {{ . }}{{ end }} is {{ $value | humanizePercentage }} used. A full quota rejects new jobs."
      - alert: HoldfastOverloaded
        expr: rate(holdfast_refused_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects requests because it is overloaded."
      - alert: HoldfastEngineSaturated
        expr: sum by (job, group) (rate(holdfast_engine_busy_seconds_total[5m])) > 0.8
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} uses {{ $value | humanizePercentage }} of its core. Add groups with holdfast cluster groups N."
      - alert: HoldfastSlowFsync
        expr: histogram_quantile(0.99, rate(holdfast_log_fsync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 fsync latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}."
      - alert: HoldfastSlowPublishes
        expr: histogram_quantile(0.99, sum by (job, le) (rate(holdfast_publish_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 publish latency is {{ $value | humanizeDuration }}."
      # Issuers usually renew when a third of the lifetime is left, so short-lived certificates fire no alert in normal use.
      - alert: HoldfastCertificateExpiring
        expr: holdfast_certificate_expiry_timestamp_seconds - time() < clamp_max(holdfast_certificate_lifetime_seconds / 5, 14 * 86400) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The certificate that {{ $labels.instance }} loaded from {{ $labels.file }} expires in {{ $value | humanizeDuration }}. Renew it."
      - alert: HoldfastCertificateExpired
        expr: holdfast_certificate_expiry_timestamp_seconds <= time()
        labels: {severity: critical}
        annotations:
          summary: "The certificate that {{ $labels.instance }} loaded from {{ $labels.file }} has expired, so new connections fail."
      - alert: HoldfastReloadFailed
        expr: holdfast_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot load a changed file, and may fail to restart. Its log names the file."
      - alert: HoldfastConnectionsRejected
        expr: increase(holdfast_connections_rejected_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} rejects connections because few file descriptors are left. Look for a client that leaks them."
      - alert: HoldfastMetricsIncomplete
        expr: holdfast_metrics_omitted_series > 0 or holdfast_metrics_omitted_groups > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} omits queues from its metrics, so their alerts cannot fire. Check --metrics-limit."
      - alert: HoldfastTaskMetricsIncomplete
        expr: holdfast_metrics_omitted_task_series > 0
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} omits statistics of tasks from its metrics, so their alerts may not fire. Check --metrics-limit."

  - name: holdfast-queues
    rules:
      - alert: HoldfastQueueHasNoWorkers
        expr: >-
          max without (instance, pod) (holdfast_consumer_pending) > 0
          and max without (instance, pod) (holdfast_consumer_running + holdfast_consumer_waiting_pulls) == 0
          unless max without (instance, pod) (holdfast_consumer_runnable) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} messages wait for {{ $labels.stream }}/{{ $labels.consumer }}, and no worker is pulling."
      - alert: HoldfastQueueBacklog
        expr: max without (instance, pod) (holdfast_consumer_pending) > 10000
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} messages wait for {{ $labels.stream }}/{{ $labels.consumer }}."
      - alert: HoldfastJobsWaiting
        expr: max without (instance, pod) (holdfast_consumer_oldest_ready_age_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A ready job of {{ $labels.stream }}/{{ $labels.consumer }} has waited {{ $value | humanizeDuration }}. Check the workers and the queue's limits."
      - alert: HoldfastDeadJobs
        expr: >-
          max without (instance, pod) (holdfast_stream_dead_letters) > 0
          or max without (instance, pod) (holdfast_consumer_dead) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} jobs of {{ $labels.stream }} have failed permanently. Fix the cause, then redrive or remove them."
      - alert: HoldfastTaskFailing
        expr: >-
          sum without (instance, pod, event) (rate(holdfast_task_events_total{event="failed"}[10m]))
          / sum without (instance, pod, event) (rate(holdfast_task_events_total{event=~"done|failed"}[10m])) > 0.25
          and sum without (instance, pod, event) (increase(holdfast_task_events_total{event="failed"}[10m])) >= 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the attempts of {{ $labels.task }} in {{ $labels.stream }} fail. holdfast queue stats shows since when."
      - alert: HoldfastTaskSlow
        expr: >-
          sum without (instance, pod) (rate(holdfast_task_run_seconds_sum[15m]))
          / sum without (instance, pod) (rate(holdfast_task_run_seconds_count[15m]))
          > 3 * sum without (instance, pod) (rate(holdfast_task_run_seconds_sum[6h] offset 1h))
          / sum without (instance, pod) (rate(holdfast_task_run_seconds_count[6h] offset 1h)) + 0.1
          and sum without (instance, pod) (increase(holdfast_task_run_seconds_count[15m])) >= 10
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Jobs of {{ $labels.task }} in {{ $labels.stream }} run for {{ $value | humanizeDuration }} on average, over three times as long as earlier."
      - alert: HoldfastPublishesRejected
        expr: sum without (instance, pod) (increase(holdfast_stream_rejected_publishes_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.stream }} has rejected publishes, so their jobs were not stored. holdfast queue info shows the last cause."
      - alert: HoldfastScheduleSkipped
        expr: sum without (instance, pod) (increase(holdfast_stream_skipped_firings_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A schedule of {{ $labels.stream }} has skipped firings. holdfast schedule ls shows which, and why."
      - alert: HoldfastScheduleLate
        expr: max without (instance, pod) (holdfast_stream_late_firing_age_seconds) >= 900
        labels: {severity: warning}
        annotations:
          summary: "A firing of a schedule of {{ $labels.stream }} waits for a job that keeps failing. holdfast schedule ls shows which schedule."
      - alert: HoldfastJobsPutOff
        expr: sum without (instance, pod) (increase(holdfast_stream_put_off_total[3m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Workflows of {{ $labels.stream }} wait for code that can run them ({{ $labels.cause }}). Roll back or deploy a fix; holdfast job ls shows which, and why."
      - alert: HoldfastSourceFailing
        expr: max without (instance, pod) (holdfast_source_errors) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.stream }} cannot copy from {{ $labels.origin }} and is falling behind. nats stream info shows why."
      - alert: HoldfastWebhookRejected
        expr: sum without (instance, pod) (increase(holdfast_http_link_rejections_total{route="enqueue"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The HTTP gateway has rejected requests of a correctly signed link, so their jobs were not stored. Its log names the task and the cause."
      - alert: HoldfastWebhookLinkExpiring
        expr: sum without (instance, pod) (increase(holdfast_http_expiring_link_requests_total{route="enqueue"}[1d])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A link that enqueues jobs will soon expire. The HTTP gateway's log names the task; give its sender a new link."
