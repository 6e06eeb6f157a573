# Prometheus alerting rules for deedbook. See docs/operations.md.
#
# If one Prometheus scrapes several clusters, give the targets of each a different label `deedbook_cluster`.
# Each `runbook_url` is relative to the repository. Prefix it with the address of your copy.
groups:
  - name: deedbook
    rules:
      # Dead brokers report nothing, so a cluster is expected for one day after its last sample.
      - alert: DeedbookNoBrokerReady
        expr: |
          group by (deedbook_cluster) (last_over_time(deedbook_ready[1d]))
          unless on (deedbook_cluster) deedbook_ready == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No broker is ready. The brokers, PostgreSQL or etcd may be down."
          runbook_url: docs/troubleshooting.md#a-broker-is-not-ready

      # Raise the threshold if `acquire` or `release` may take longer.
      - alert: DeedbookBundleUnserved
        expr: max by (deedbook_cluster) (deedbook_unserved_longest_seconds) > 60
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "A bundle has not been served for {{ $value | humanizeDuration }}."
          runbook_url: docs/troubleshooting.md#a-bundle-is-not-served

      - alert: DeedbookBundleUnassignable
        expr: max by (deedbook_cluster) (deedbook_unassignable_bundles) > 0
        for: 90s
        labels:
          severity: critical
        annotations:
          summary: "Bundles are not served, because no live broker may take them."
          runbook_url: docs/troubleshooting.md#a-bundle-is-not-served

      # One sample is enough, because the process may exit right after it.
      - alert: DeedbookWritesMayBeLost
        expr: max_over_time(deedbook_writes_may_be_lost[10m]) == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} gave up a bundle without a complete release."
          runbook_url: docs/troubleshooting.md#writes-may-be-lost

      # The other brokers report this for one that no longer can. Make it critical if your service caches writes.
      # `increase` misses what a new process counts before its first scrape, hence the second condition.
      - alert: DeedbookBundlesNotReleased
        expr: |
          max by (deedbook_cluster) (
            increase(deedbook_unreleased_bundles_total[10m]) > 0
            or (
              deedbook_unreleased_bundles_total > 0 and 0 < deedbook_session_age_seconds < 600
              unless deedbook_unreleased_bundles_total offset 10m
            )
          )
        labels:
          severity: warning
        annotations:
          summary: "Bundles were taken from a broker before it had released them. Cached writes may be lost."
          runbook_url: docs/troubleshooting.md#writes-may-be-lost

      - alert: DeedbookNoLeader
        expr: sum by (deedbook_cluster) (deedbook_leads) == 0 and max by (deedbook_cluster) (deedbook_ready) == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The cluster has no leader, so nobody takes over from dead brokers."
          runbook_url: docs/troubleshooting.md#there-is-not-exactly-one-leader

      - alert: DeedbookSeveralLeaders
        expr: sum by (deedbook_cluster) (deedbook_leads) > 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} brokers report that they are the leader."
          runbook_url: docs/troubleshooting.md#there-is-not-exactly-one-leader

      - alert: DeedbookTakeoverDelayed
        expr: max by (deedbook_cluster) (deedbook_leader_waits) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The bundles of a dead broker have not been taken over."
          runbook_url: docs/troubleshooting.md#a-bundle-is-not-served

      # A target counts as a broker for one day after its last sample.
      - alert: DeedbookBrokerDown
        expr: up == 0 and on (job, instance) last_over_time(deedbook_ready[1d])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          runbook_url: docs/troubleshooting.md#a-broker-is-not-ready

      - alert: DeedbookBrokerNotReady
        expr: deedbook_ready == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is not ready."
          runbook_url: docs/troubleshooting.md#a-broker-is-not-ready

      - alert: DeedbookBrokerHasProblems
        expr: deedbook_problems > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} lists problems. Run `deedbook cluster`, or read its log."
          runbook_url: docs/troubleshooting.md#problems-of-background-work

      - alert: DeedbookBrokerLags
        expr: deedbook_log_lag_seconds > 5
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanizeDuration }} behind the ownership log."
          runbook_url: docs/troubleshooting.md#a-broker-lags-behind-the-log

      - alert: DeedbookHookOverdue
        expr: deedbook_hooks_overdue > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A hook of {{ $labels.instance }} has timed out and is still running."
          runbook_url: docs/troubleshooting.md#a-bundle-is-not-served

      - alert: DeedbookPartitionsIdle
        expr: max by (deedbook_cluster) (deedbook_idle_partitions) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Partitions of a job are not running."
          runbook_url: docs/troubleshooting.md#a-bundle-is-not-served

      # A suspended bundle counts as in flight.
      - alert: DeedbookBundlesInFlight
        expr: max by (deedbook_cluster) (deedbook_in_flight_bundles) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Bundles have been in flight for 15 minutes."
          runbook_url: docs/troubleshooting.md#a-bundle-does-not-move

      # A crash fails requests only until the takeover. Bundles without an owner have their own alerts.
      # `unreachable` has outlasted its retries, so it needs no threshold. The other failures also happen in a healthy
      # cluster, so they must exceed both 1 % of the requests and 5 in two minutes.
      - alert: DeedbookForwardingFails
        expr: |
          sum without (outcome) (increase(deedbook_forwarded_requests_total{outcome="unreachable"}[2m])) > 0
          or
          sum without (outcome) (increase(deedbook_forwarded_requests_total{outcome!~"answered|no_owner"}[2m]))
            > clamp_min(0.01 * sum without (outcome) (increase(deedbook_forwarded_requests_total[2m])), 5)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} keeps failing to forward requests. Its log names the owner and the cause."
          runbook_url: docs/troubleshooting.md#forwarding-fails
