# Unit tests of the alerts: `promtool test rules tests/alerts.yml`. Each check lists all alerts that fire.
rule_files: [../docs/alerts.yml]
evaluation_interval: 1m
tests:
  - name: a restart and a change of leader fire nothing
    interval: 1m
    input_series:
      - { series: 'up{instance="a"}', values: 1 0 0 1x30 }
      - { series: 'deedbook_ready{instance="a"}', values: 1 stale _ 0 1x29 }
      - { series: 'deedbook_ready{instance="b"}', values: 1x33 }
      - { series: 'deedbook_leads{instance="a"}', values: 1 stale _ 0x30 }
      - { series: 'deedbook_leads{instance="b"}', values: 0 0 1x31 }
      - { series: 'deedbook_in_flight_bundles{instance="b"}', values: 0 9 9 0x30 }
      - { series: 'deedbook_unserved_longest_seconds{instance="b"}', values: 0 20 0x31 }
      - { series: 'deedbook_unreleased_bundles_total{instance="a"}', values: 0 stale _ 0x30 }
      - { series: 'deedbook_session_age_seconds{instance="a"}', values: 900 stale _ 0+60x30 }
    promql_expr_test:
      - { expr: 'last_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 30m, exp_samples: [] }

  - name: an outage fires until it ends, also beside a healthy cluster
    interval: 1m
    input_series:
      - { series: 'deedbook_ready{instance="a"}', values: 1 0x4 1x5 }
      - { series: 'deedbook_ready{instance="x", deedbook_cluster="other"}', values: 1x11 }
    promql_expr_test:
      - { expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 1m, exp_samples: [] }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="DeedbookNoBrokerReady"}', value: 1 }] }
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="DeedbookNoBrokerReady"}', value: 1 }
          - { labels: '{alertname="DeedbookBrokerNotReady"}', value: 1 }
      - { expr: *firing, eval_time: 6m, exp_samples: [] }

  - name: a cluster whose targets have all disappeared fires
    interval: 1m
    input_series:
      - { series: 'deedbook_ready{instance="a"}', values: 1 stale }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="DeedbookNoBrokerReady"}', value: 1 }] }
      - { expr: *firing, eval_time: 60m, exp_samples: [{ labels: '{alertname="DeedbookNoBrokerReady"}', value: 1 }] }

  - name: no broker may take a bundle
    interval: 1m
    input_series:
      - { series: 'deedbook_unassignable_bundles{instance="a"}', values: 8x2 0 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="DeedbookBundleUnassignable"}', value: 1 }] }
      - { expr: *firing, eval_time: 3m, exp_samples: [] }

  - name: an unserved bundle fires although it moves between brokers
    interval: 1m
    input_series:
      - { series: 'deedbook_unserved_longest_seconds{instance="a"}', values: 10 70 0 190 0 }
      - { series: 'deedbook_unserved_longest_seconds{instance="b"}', values: 0 0 130 0 0 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="DeedbookBundleUnserved"}', value: 1 }] }
      - { expr: *firing, eval_time: 3m, exp_samples: [{ labels: '{alertname="DeedbookBundleUnserved"}', value: 1 }] }
      - { expr: *firing, eval_time: 4m, exp_samples: [] }

  - name: the last sample of a process fires after its restart
    interval: 1m
    input_series:
      - { series: 'deedbook_writes_may_be_lost{instance="a"}', values: 0 1 stale 0x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 0m, exp_samples: [] }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="DeedbookWritesMayBeLost"}', value: 1 }] }
      - { expr: *firing, eval_time: 10m, exp_samples: [{ labels: '{alertname="DeedbookWritesMayBeLost"}', value: 1 }] }
      - { expr: *firing, eval_time: 12m, exp_samples: [] }

  - name: a takeover fires for ten minutes
    interval: 1m
    input_series:
      - { series: 'deedbook_unreleased_bundles_total{instance="a"}', values: 4 4 5x12 }
      - { series: 'deedbook_session_age_seconds{instance="a"}', values: 9000+60x14 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="DeedbookBundlesNotReleased"}', value: 1 }] }
      - { expr: *firing, eval_time: 13m, exp_samples: [] }

  - name: a counter that appears at 1 fires
    interval: 1m
    input_series:
      - { series: 'deedbook_unreleased_bundles_total{instance="a"}', values: _ 1x12 }
      - { series: 'deedbook_session_age_seconds{instance="a"}', values: _ 5+60x12 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [{ labels: '{alertname="DeedbookBundlesNotReleased"}', value: 1 }] }
      - { expr: *firing, eval_time: 12m, exp_samples: [] }

  - name: an old takeover does not fire when the session ends or is replaced
    interval: 1m
    input_series:
      - { series: 'deedbook_unreleased_bundles_total{instance="a"}', values: 4x30 }
      - { series: 'deedbook_session_age_seconds{instance="a"}', values: 9000 0x14 5+60x14 }
    promql_expr_test:
      - { expr: 'last_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 30m, exp_samples: [] }

  - name: no leader, then two, then one
    interval: 1m
    input_series:
      - { series: 'deedbook_ready{instance="a"}', values: 1x9 }
      - { series: 'deedbook_leads{instance="a"}', values: 0x2 1x6 }
      - { series: 'deedbook_leads{instance="b"}', values: 0x2 1x2 0x3 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="DeedbookNoLeader"}', value: 1 }] }
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - { expr: *firing, eval_time: 5m, exp_samples: [{ labels: '{alertname="DeedbookSeveralLeaders"}', value: 1 }] }
      - { expr: *firing, eval_time: 6m, exp_samples: [] }

  - name: two clusters have a leader each
    interval: 1m
    input_series:
      - { series: 'deedbook_leads{instance="a", deedbook_cluster="one"}', values: 1x9 }
      - { series: 'deedbook_leads{instance="b", deedbook_cluster="two"}', values: 1x9 }
    promql_expr_test:
      - { expr: 'last_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 30m, exp_samples: [] }

  - name: only brokers are reported as down
    interval: 1m
    input_series:
      - { series: 'up{instance="a"}', values: 1 0x9 }
      - { series: 'deedbook_ready{instance="a"}', values: 1 stale }
      - { series: 'deedbook_ready{instance="b"}', values: 1x9 }
      - { series: 'up{instance="printer"}', values: 1 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - { expr: *firing, eval_time: 6m, exp_samples: [{ labels: '{alertname="DeedbookBrokerDown"}', value: 1 }] }

  - name: a takeover is delayed
    interval: 1m
    input_series:
      - { series: 'deedbook_leader_waits{instance="a"}', values: 1x2 0 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="DeedbookTakeoverDelayed"}', value: 1 }] }
      - { expr: *firing, eval_time: 3m, exp_samples: [] }

  - name: a problem lasts
    interval: 1m
    input_series:
      - { series: 'deedbook_problems{instance="a"}', values: 1x5 0 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - { expr: *firing, eval_time: 5m, exp_samples: [{ labels: '{alertname="DeedbookBrokerHasProblems"}', value: 1 }] }
      - { expr: *firing, eval_time: 6m, exp_samples: [] }

  - name: a broker lags
    interval: 1m
    input_series:
      - { series: 'deedbook_log_lag_seconds{instance="a"}', values: 30x2 1 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="DeedbookBrokerLags"}', value: 1 }] }
      - { expr: *firing, eval_time: 3m, exp_samples: [] }

  - name: a hook is overdue
    interval: 1m
    input_series:
      - { series: 'deedbook_hooks_overdue{instance="a"}', values: 1x1 0 }
    promql_expr_test:
      - { expr: *firing, eval_time: 0m, exp_samples: [] }
      - { expr: *firing, eval_time: 1m, exp_samples: [{ labels: '{alertname="DeedbookHookOverdue"}', value: 1 }] }
      - { expr: *firing, eval_time: 2m, exp_samples: [] }

  - name: a partition is idle
    interval: 1m
    input_series:
      - { series: 'deedbook_idle_partitions{instance="a"}', values: 1x5 0 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - { expr: *firing, eval_time: 5m, exp_samples: [{ labels: '{alertname="DeedbookPartitionsIdle"}', value: 1 }] }
      - { expr: *firing, eval_time: 6m, exp_samples: [] }

  - name: a bundle stays in flight
    interval: 1m
    input_series:
      - { series: 'deedbook_in_flight_bundles{instance="a"}', values: 1x15 0 }
    promql_expr_test:
      - { expr: *firing, eval_time: 14m, exp_samples: [] }
      - { expr: *firing, eval_time: 15m, exp_samples: [{ labels: '{alertname="DeedbookBundlesInFlight"}', value: 1 }] }
      - { expr: *firing, eval_time: 16m, exp_samples: [] }

  - name: forwarding fails until an address is corrected
    interval: 1m
    input_series:
      - { series: 'deedbook_forwarded_requests_total{instance="a", outcome="unreachable"}', values: 0+3x7 21x5 }
      - { series: 'deedbook_forwarded_requests_total{instance="a", outcome="abandoned"}', values: 0+1x7 7x5 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - { expr: *firing, eval_time: 6m, exp_samples: [{ labels: '{alertname="DeedbookForwardingFails"}', value: 1 }] }
      - { expr: *firing, eval_time: 10m, exp_samples: [] }

  - name: one crash and a suspended bundle are no failure of forwarding
    interval: 1m
    input_series:
      - { series: 'deedbook_forwarded_requests_total{instance="a", outcome="answered"}', values: 0+900x30 }
      - { series: 'deedbook_forwarded_requests_total{instance="a", outcome="no_owner"}', values: 0+9x30 }
      - { series: 'deedbook_forwarded_requests_total{instance="a", outcome="broken"}', values: 0 40 60x28 }
    promql_expr_test:
      - { expr: 'last_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 30m, exp_samples: [] }

  - name: occasional broken requests fire nothing, on a quiet broker or a busy one
    interval: 1m
    input_series:
      - { series: 'deedbook_forwarded_requests_total{instance="a", outcome="answered"}', values: 0+5x30 }
      - { series: 'deedbook_forwarded_requests_total{instance="a", outcome="broken"}', values: 0+1x30 }
      - { series: 'deedbook_forwarded_requests_total{instance="b", outcome="answered"}', values: 0+9000x30 }
      - { series: 'deedbook_forwarded_requests_total{instance="b", outcome="broken"}', values: 0+20x30 }
    promql_expr_test:
      - { expr: 'last_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 30m, exp_samples: [] }

  - name: a steady share of failed requests fires
    interval: 1m
    input_series:
      - { series: 'deedbook_forwarded_requests_total{instance="a", outcome="answered"}', values: 0+900x10 }
      - { series: 'deedbook_forwarded_requests_total{instance="a", outcome="broken"}', values: 0+6x10 }
      - { series: 'deedbook_forwarded_requests_total{instance="a", outcome="abandoned"}', values: 0+6x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 7m, exp_samples: [{ labels: '{alertname="DeedbookForwardingFails"}', value: 1 }] }

  - name: an unreachable owner fires even if it gets few requests
    interval: 1m
    input_series:
      - { series: 'deedbook_forwarded_requests_total{instance="a", outcome="answered"}', values: 0+9000x10 }
      - { series: 'deedbook_forwarded_requests_total{instance="a", outcome="unreachable"}', values: 0+1x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 7m, exp_samples: [{ labels: '{alertname="DeedbookForwardingFails"}', value: 1 }] }
