# Alert rules for Prometheus. Each job is one cluster. README.md explains how to load them.
groups:
  - name: rutter
    rules:
      # A dead server exports nothing, so these two rules rest on what Prometheus itself knows. They recognise a job by
      # its name, or by the metrics that it has had within a day.
      - alert: RutterServersGone
        expr: >-
          max by (job) (up{job=~"rutter.*"}) == 0
          or (count by (job) (count_over_time(rutter_leader[1d])) unless count by (job) (rutter_leader))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No server answers Prometheus. If they are down, writes fail and agents serve old data.
          description: Start the servers. If they run, the page of targets in Prometheus has the cause.
      - alert: RutterNodeDown
        expr: >-
          up{job=~"rutter.*"} == 0
          or (up == 0 and on (job, instance) count_over_time(rutter_leader[1d]))
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus."
          description: Start it. If it runs, the page of targets in Prometheus has the cause.
      - alert: RutterProblem
        expr: >-
          max by (job, kind) (rutter_findings{urgency="problem"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The cluster has a problem of the kind {{ $labels.kind }}.
          description: Run `rutter operator health`, which names the nodes and the remedy.
      - alert: RutterNeedsAttention
        expr: >-
          max by (job, kind) (rutter_findings{urgency="note"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The cluster has a finding of the kind {{ $labels.kind }}.
          description: Run `rutter operator health`, which names the nodes and the remedy.
      - alert: RutterNoLeader
        expr: >-
          sum by (job) (rutter_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader, so writes fail.
          description: Run `rutter operator health`.
      - alert: RutterQuorumAtRisk
        expr: >-
          min by (job) (rutter_quorum_margin) < 1 and max by (job) (rutter_log_servers{vote="true"}) > 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: One more failure of a server stops all writes.
          description: Bring the failed server back or replace it; stop no other.
      - alert: RutterLeaderChanges
        expr: >-
          max by (job) (increase(rutter_leader_changes_total[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: The leader has changed more than three times in 15 minutes.
          description: Check the load, disks and network of the servers, or raise performance.raft_multiplier.
      - alert: RutterReplicationLag
        expr: >-
          max by (job, server) (rutter_replication_lag_entries) > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A server lacks more than 1,000 entries of the leader.
          description: Check its disk and network.
      - alert: RutterNoContact
        expr: >-
          rutter_last_contact_seconds > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A node has no contact with the leader, and serves old data.
          description: Check that it reaches the server port of the servers.
      - alert: RutterDiskLow
        expr: >-
          rutter_disk_free_bytes - rutter_disk_reserve_bytes < 2^30
          or predict_linear(rutter_disk_free_bytes[6h], 86400) < rutter_disk_reserve_bytes
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Less than 1 GiB is left for writes, or the disk fills within a day.
          description: Free space on the file system of the data directory.
      - alert: RutterDiskFull
        expr: >-
          rutter_disk_free_bytes < rutter_disk_reserve_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A server has less free space than its reserve, and rejects writes as the leader.
          description: Free space on the file system of the data directory.
      - alert: RutterSnapshotFailed
        expr: >-
          sum by (job) (increase(rutter_snapshot_scheduled_failures_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: A scheduled snapshot has failed in the last hour.
          description: The server's log has the error.
      - alert: RutterSnapshotOld
        expr: >-
          time() - max by (job) (rutter_snapshot_scheduled_last_success_timestamp_seconds > 0) > 26 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The newest scheduled snapshot is older than 26 hours.
          description: Check the block `snapshot` and the servers' logs.
      - alert: RutterCertificateEnds
        expr: >-
          rutter_tls_file_expiry_timestamp_seconds - time() < 30 * 86400
          or (rutter_ca_root_expiry_timestamp_seconds > 0) - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: A certificate ends within 30 days.
          description: Replace the file, or for the root run `rutter connect ca rotate`.
      - alert: RutterCertificateNotRenewed
        expr: >-
          (rutter_tls_node_expiry_timestamp_seconds > 0) - time() < 300
        labels: {severity: critical}
        annotations:
          summary: A node has not got its next certificate from the cluster's authority.
          description: The node's log has the cause.
      # These four need a job that scrapes /v1/rutter/service-metrics.
      - alert: RutterServiceDown
        expr: >-
          max by (job, service) (rutter_service_instances{status!="critical"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The service {{ $labels.service }} has no healthy instance.
          description: "`rutter why` shows the cause."
      - alert: RutterServiceDegraded
        expr: >-
          sum by (job, service) (rutter_service_instances{status="critical"} or -rutter_service_departed_instances)
          / sum by (job, service) (rutter_service_instances or -rutter_service_departed_instances) >= 0.5 < 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: At least half of the instances of {{ $labels.service }} are critical.
          description: "`rutter why` shows the causes."
      - alert: RutterServiceBelowMinimum
        expr: >-
          max by (job, service) (
          0 < sum without (status) (rutter_service_instances{status!="critical"}) < rutter_service_min_healthy)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The service {{ $labels.service }} has fewer healthy instances than it needs.
          description: "`rutter why` shows how the others have ended."
      - alert: RutterServiceGone
        expr: >-
          (max by (job, service) (max_over_time(rutter_service_instances{status="passing"}[1h])) > 0
          unless on (job, service) rutter_service_instances)
          and on (job) rutter_services_omitted == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The last instance of {{ $labels.service }} was deregistered within the last hour.
          description: "`rutter history` shows who did that."
      - alert: RutterRouteFailing
        # Each server reports the same counters, so one of them stands for all.
        expr: >-
          (sum by (job, route) (max without (instance) (increase(rutter_route_failures_total[5m]))) >= 10)
          / (sum by (job, route) (max without (instance) (increase(rutter_route_requests_total[5m]))) >= 100) > 0.01
        for: 6m
        labels: {severity: warning}
        annotations:
          summary: The route {{ $labels.route }} fails {{ $value | humanizePercentage }} of its requests.
          description: "`rutter why` shows the instances."
