# For `promtool test rules`: each alert fires for its fault, and none for a healthy cluster or a single server.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: healthy
    interval: 1m
    input_series:
      - {series: 'up{job="r",instance="a"}', values: 1x60}
      - {series: 'up{job="another-program",instance="a"}', values: 0x60}
      - {series: 'rutter_findings{job="r",instance="a",kind="server-down",urgency="problem"}', values: 0x53 1 0x5}
      - {series: 'rutter_leader{job="r",instance="a"}', values: 1x60}
      - {series: 'rutter_leader{job="r",instance="b"}', values: 0x60}
      - {series: 'rutter_quorum_margin{job="r",instance="a"}', values: 1x60}
      - {series: 'rutter_log_servers{job="r",instance="a",vote="true"}', values: 3x60}
      - {series: 'rutter_quorum_margin{job="single",instance="s"}', values: 0x60}
      - {series: 'rutter_log_servers{job="single",instance="s",vote="true"}', values: 1x60}
      - {series: 'rutter_leader_changes_total{job="r",instance="a"}', values: 0x45 2x15}
      - {series: 'rutter_replication_lag_entries{job="r",instance="a",server="b"}', values: 3x60}
      - {series: 'rutter_last_contact_seconds{job="r",instance="b"}', values: 0.1x60}
      - {series: 'rutter_disk_free_bytes{job="r",instance="a"}', values: 50000000000-1000x60}
      - {series: 'rutter_disk_reserve_bytes{job="r",instance="a"}', values: 67108864x60}
      - {series: 'rutter_snapshot_scheduled_failures_total{job="r",instance="a"}', values: 2x60}
      - {series: 'rutter_snapshot_scheduled_last_success_timestamp_seconds{job="r",instance="a"}', values: 60x60}
      - {series: 'rutter_service_instances{job="s",service="web",status="passing"}', values: 2x60}
      - {series: 'rutter_service_instances{job="s",service="web",status="warning"}', values: 0x60}
      - {series: 'rutter_service_instances{job="s",service="web",status="critical"}', values: 1x60}
      - {series: 'rutter_service_min_healthy{job="s",service="web"}', values: 2x60}
      - {series: 'rutter_services_omitted{job="s"}', values: 0x60}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 55m, exp_samples: []}
  - name: RutterServersGone, also if their targets vanish with them
    interval: 1m
    input_series:
      - {series: 'rutter_leader{job="r",instance="a"}', values: 1x10 stale}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterServersGone",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterServersGone, also if they have never answered
    interval: 1m
    input_series:
      - {series: 'up{job="rutter",instance="a"}', values: 0x10}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterServersGone",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterNodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="r",instance="a"}', values: 1x10 0x20}
      - {series: 'rutter_leader{job="r",instance="a"}', values: 0x10 stale}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterNodeDown",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterProblem
    interval: 1m
    input_series:
      - {series: 'rutter_findings{job="r",instance="a",kind="token-gone",urgency="problem"}', values: 1x10}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterProblem",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterNeedsAttention
    interval: 1m
    input_series:
      - {series: 'rutter_findings{job="r",instance="a",kind="token-expires",urgency="note"}', values: 1x20}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterNeedsAttention",alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterNoLeader
    interval: 1m
    input_series:
      - {series: 'rutter_leader{job="r",instance="a"}', values: 0x10}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterNoLeader",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterQuorumAtRisk
    interval: 1m
    input_series:
      - {series: 'rutter_quorum_margin{job="r",instance="a"}', values: 0x20}
      - {series: 'rutter_log_servers{job="r",instance="a",vote="true"}', values: 3x20}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterQuorumAtRisk",alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterLeaderChanges
    interval: 1m
    input_series:
      - {series: 'rutter_leader_changes_total{job="r",instance="a"}', values: 0+1x20}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterLeaderChanges",alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterReplicationLag
    interval: 1m
    input_series:
      - {series: 'rutter_replication_lag_entries{job="r",instance="a",server="b"}', values: 5000x20}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterReplicationLag",alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterNoContact
    interval: 1m
    input_series:
      - {series: 'rutter_last_contact_seconds{job="r",instance="a"}', values: 0+60x20}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterNoContact",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterDiskLow
    interval: 1m
    input_series:
      - {series: 'rutter_disk_free_bytes{job="r",instance="a"}', values: 50000000000-100000000x60}
      - {series: 'rutter_disk_reserve_bytes{job="r",instance="a"}', values: 67108864x60}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterDiskLow",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterDiskFull
    interval: 1m
    input_series:
      - {series: 'rutter_disk_free_bytes{job="r",instance="a"}', values: 1000x20}
      - {series: 'rutter_disk_reserve_bytes{job="r",instance="a"}', values: 67108864x20}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterDiskFull",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterSnapshotFailed
    interval: 1m
    input_series:
      - {series: 'rutter_snapshot_scheduled_failures_total{job="r",instance="a"}', values: 0x5 1x15}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterSnapshotFailed",alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterSnapshotOld
    interval: 1m
    input_series:
      - {series: 'rutter_snapshot_scheduled_last_success_timestamp_seconds{job="r",instance="a"}', values: 60x1700}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterSnapshotOld",alertstate="firing"})
        eval_time: 27h
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterCertificateEnds
    interval: 1m
    input_series:
      - {series: 'rutter_tls_file_expiry_timestamp_seconds{job="r",instance="a",file="a.pem"}', values: 864000x10}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterCertificateEnds",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterCertificateNotRenewed
    interval: 1m
    input_series:
      - {series: 'rutter_tls_node_expiry_timestamp_seconds{job="r",instance="a"}', values: 500x10}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterCertificateNotRenewed",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterServiceDown
    interval: 1m
    input_series:
      - {series: 'rutter_services_omitted{job="s"}', values: 0x20}
      - {series: 'rutter_service_instances{job="s",service="web",status="passing"}', values: 0x20}
      - {series: 'rutter_service_instances{job="s",service="web",status="critical"}', values: 2x20}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterServiceDown",alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterServiceDegraded
    interval: 1m
    input_series:
      - {series: 'rutter_services_omitted{job="s"}', values: 0x20}
      - {series: 'rutter_service_instances{job="s",service="web",status="passing"}', values: 1x20}
      - {series: 'rutter_service_instances{job="s",service="web",status="critical"}', values: 2x20}
      # The machines of this service have been scaled in, which needs no attention.
      - {series: 'rutter_service_instances{job="s",service="api",status="passing"}', values: 1x20}
      - {series: 'rutter_service_instances{job="s",service="api",status="critical"}', values: 5x20}
      - {series: 'rutter_service_departed_instances{job="s",service="api"}', values: 5x20}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterServiceDegraded",alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterServiceBelowMinimum
    interval: 1m
    input_series:
      - {series: 'rutter_service_min_healthy{job="s",instance="a",service="web"}', values: 2x20}
      - {series: 'rutter_service_min_healthy{job="s",instance="b",service="web"}', values: 2x20}
      - {series: 'rutter_service_instances{job="s",instance="a",service="web",status="passing"}', values: 1x20}
      - {series: 'rutter_service_instances{job="s",instance="b",service="web",status="passing"}', values: 1x20}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterServiceBelowMinimum",alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterServiceGone
    interval: 1m
    input_series:
      - {series: 'rutter_services_omitted{job="s"}', values: 0x20}
      - {series: 'rutter_service_instances{job="s",service="web",status="passing"}', values: 1x5 stale}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterServiceGone",alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]
  - name: RutterRouteFailing
    interval: 1m
    input_series:
      - {series: 'rutter_route_requests_total{job="s",instance="a",route="shop"}', values: 0+1000x20}
      - {series: 'rutter_route_failures_total{job="s",instance="a",route="shop",kind="5xx"}', values: 0+20x20}
      # A quiet site, which two servers report, and one burst.
      - {series: 'rutter_route_requests_total{job="s",instance="a",route="blog"}', values: 0+15x20}
      - {series: 'rutter_route_requests_total{job="s",instance="b",route="blog"}', values: 0+15x20}
      - {series: 'rutter_route_failures_total{job="s",instance="a",route="blog",kind="5xx"}', values: 0+1x20}
      - {series: 'rutter_route_failures_total{job="s",instance="b",route="blog",kind="5xx"}', values: 0+1x20}
      - {series: 'rutter_route_requests_total{job="s",instance="a",route="api"}', values: 0+1000x20}
      - {series: 'rutter_route_failures_total{job="s",instance="a",route="api",kind="5xx"}', values: 0x11 900x8}
    promql_expr_test:
      - expr: count(ALERTS{alertname="RutterRouteFailing",alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]
