# `make test-docs` runs this with `promtool test rules deploy/prometheus/alerts_test.yml`. `make alerts` checks
# that the alerts fire on real servers.
rule_files: [alerts.yml]
evaluation_interval: 5s

tests:
  - name: of two endpoints that are away, only the missing majority is told
    interval: 5s
    input_series:
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a"}', values: "3x3 1x20" }
      - { series: 'leasehold_endpoints_answering{job="shop", instance="a"}', values: "3x3 1x20" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a"}', values: "2x24" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r1", state="ready"}', values: "1x3 0x20" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r2", state="ready"}', values: "1x3 0x20" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r3", state="ready"}', values: "1x24" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r1", state="unreachable"}', values: "0x3 1x20" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r2", state="unreachable"}', values: "0x3 1x20" }
      - { series: 'leasehold_lost_total{job="shop", instance="a", reason="expired"}', values: "0x5 7x18" }
    alert_rule_test:
      - { eval_time: 30s, alertname: LeaseholdNoQuorum, exp_alerts: [] }
      - eval_time: 60s
        alertname: LeaseholdNoQuorum
        exp_alerts:
          - exp_labels: { job: shop, severity: page }
            exp_annotations:
              summary: "shop: too few endpoints vote for 100% of the clients, so these get no leases"
              runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdnoquorum
      - { eval_time: 60s, alertname: LeaseholdEndpointLost, exp_alerts: [] }
      - { eval_time: 60s, alertname: LeaseholdLeasesLost, exp_alerts: [] }

  - name: all servers lose their data, and the clients wait for an operator to create a set
    interval: 5s
    input_series:
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a"}', values: "3x3 0x60" }
      - { series: 'leasehold_endpoints_answering{job="shop", instance="a"}', values: "3x64" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a"}', values: "2x64" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r1", state="waiting"}', values: "0x3 1x60" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r2", state="waiting"}', values: "0x3 1x60" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r3", state="waiting"}', values: "0x3 1x60" }
    alert_rule_test:
      - eval_time: 3m
        alertname: LeaseholdNoQuorum
        exp_alerts:
          - exp_labels: { job: shop, severity: page }
            exp_annotations:
              summary: "shop: too few endpoints vote for 100% of the clients, so these get no leases"
              runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdnoquorum

  - name: a server that restarts, and does not vote for 11 s, causes no alert
    interval: 5s
    input_series:
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a"}', values: "3x3 2x3 3x20" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a"}', values: "2x27" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r1", state="ready"}', values: "1x3 0x3 1x20" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r2", state="ready"}', values: "1x27" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r3", state="ready"}', values: "1x27" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r1", state="unreachable"}', values: "0x3 1 0x23" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r1", state="quarantined"}', values: "0x4 1x2 0x20" }
    alert_rule_test:
      - { eval_time: 30s, alertname: LeaseholdNoQuorum, exp_alerts: [] }
      - { eval_time: 30s, alertname: LeaseholdEndpointLost, exp_alerts: [] }
      - { eval_time: 30s, alertname: LeaseholdEndpointQuarantined, exp_alerts: [] }

  - name: one of several sets is down, and later the list is lost
    interval: 5s
    input_series:
      - { series: 'leasehold_endpoints_answering{job="shop", instance="a"}', values: "3x3 1x10 3x100" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a"}', values: "2x115" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="slot/1", state="ready"}', values: "1x115" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="slot/2", state="ready"}', values: "1x115" }
      - { series: 'leasehold_sets{job="shop", instance="a"}', values: "2x20 1x94" }
      - { series: 'leasehold_sets{job="small", instance="b"}', values: "1x115" }
    alert_rule_test:
      - eval_time: 60s
        alertname: LeaseholdNoQuorum
        exp_alerts:
          - exp_labels: { job: shop, severity: page }
            exp_annotations:
              summary: "shop: too few endpoints vote for 100% of the clients, so these get no leases"
              runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdnoquorum
      - eval_time: 8m
        alertname: LeaseholdSetsLost
        exp_alerts:
          - exp_labels: { job: shop, severity: ticket }
            exp_annotations:
              summary: "shop: names are no longer spread over several sets, so three primaries have all the load"
              runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdsetslost

  - name: a payment with an unknown outcome
    interval: 5s
    input_series:
      - { series: 'leasehold_once_unresolved_age_seconds{job="shop", instance="a", work="payments"}', values: "0+5x12" }
    alert_rule_test:
      - { eval_time: 30s, alertname: LeaseholdPaymentsUnresolved, exp_alerts: [] }
      - eval_time: 40s
        alertname: LeaseholdPaymentsUnresolved
        exp_alerts:
          - exp_labels: { job: shop, work: payments, severity: page }
            exp_annotations:
              summary: "shop: a request of payments has had an unknown outcome for 40s"
              runbook_url: https://git.example.com/leasehold/once/docs/runbooks.md#leaseholdpaymentsunresolved

  - name: a charge that the bank reports after a refusal
    interval: 5s
    input_series:
      - { series: 'leasehold_once_requests_total{job="shop", instance="a", work="payments", outcome="late_effect"}', values: "0x6 1x6" }
    alert_rule_test:
      - { eval_time: 25s, alertname: LeaseholdLateEffect, exp_alerts: [] }
      - eval_time: 40s
        alertname: LeaseholdLateEffect
        exp_alerts:
          - exp_labels: { job: shop, work: payments, severity: page }
            exp_annotations:
              summary: "shop: a request of payments took effect after it was refused, or took effect twice"
              runbook_url: https://git.example.com/leasehold/once/docs/runbooks.md#leaseholdlateeffect

  - name: a pending payment that is too old to ask about wakes nobody
    interval: 5s
    input_series:
      - { series: 'leasehold_once_pending_too_old{job="shop", instance="a", work="payments"}', values: "0x6 2x6" }
      - { series: 'leasehold_once_pending_too_old{job="shop", instance="b", work="payments"}', values: "0x6 2x6" }
      - { series: 'leasehold_once_unresolved_age_seconds{job="shop", instance="a", work="payments"}', values: "0x13" }
    alert_rule_test:
      - { eval_time: 25s, alertname: LeaseholdPaymentsPending, exp_alerts: [] }
      - { eval_time: 60s, alertname: LeaseholdPaymentsUnresolved, exp_alerts: [] }
      - eval_time: 40s
        alertname: LeaseholdPaymentsPending
        exp_alerts:
          - exp_labels: { job: shop, work: payments, severity: ticket }
            exp_annotations:
              summary: "shop: 2 requests of payments are pending, and too old to ask about"
              runbook_url: https://git.example.com/leasehold/once/docs/runbooks.md#leaseholdpaymentspending

  - name: a charge that the bank reports for a remembered key wakes nobody
    interval: 5s
    input_series:
      - { series: 'leasehold_once_requests_total{job="shop", instance="a", work="payments", outcome="unverified_effect"}', values: "0x6 1x6" }
    alert_rule_test:
      - { eval_time: 25s, alertname: LeaseholdUnverifiedEffect, exp_alerts: [] }
      - { eval_time: 60s, alertname: LeaseholdLateEffect, exp_alerts: [] }
      - eval_time: 40s
        alertname: LeaseholdUnverifiedEffect
        exp_alerts:
          - exp_labels: { job: shop, work: payments, severity: ticket }
            exp_annotations:
              summary: "shop: an effect was reported for an expired request of payments, and may be a second one"
              runbook_url: https://git.example.com/leasehold/once/docs/runbooks.md#leaseholdunverifiedeffect

  # The following tests use Prometheus's default interval.

  - name: alerts fire when metrics are scraped once a minute
    interval: 1m
    input_series:
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a"}', values: "3x10" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a"}', values: "2x10" }
      - { series: 'leasehold_lost_total{job="shop", instance="a", reason="expired"}', values: "0x3 4x7" }
      - { series: 'leasehold_acquisitions_total{job="shop", instance="a", outcome="granted"}', values: "0+60x10" }
      - { series: 'leasehold_acquisitions_total{job="shop", instance="a", outcome="overloaded"}', values: "0x3 30+30x7" }
    alert_rule_test:
      - { eval_time: 3m, alertname: LeaseholdLeasesLost, exp_alerts: [] }
      - eval_time: 5m
        alertname: LeaseholdLeasesLost
        exp_alerts:
          - exp_labels: { job: shop, reason: expired, severity: page }
            exp_annotations:
              summary: "shop: 100% of the clients lost leases while they worked (expired)"
              runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdleaseslost
    promql_expr_test:
      - expr: count(ALERTS{alertname="LeaseholdGrantsFail", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{ labels: "{}", value: 1 }]

  - name: renewals that come late, or live on grace locks
    interval: 1m
    input_series:
      - { series: 'leasehold_renewals_total{job="shop", instance="a", outcome="confirmed"}', values: "0+100x10" }
      - { series: 'leasehold_renewals_total{job="shop", instance="a", outcome="failed"}', values: "0x10" }
      - { series: 'leasehold_renewal_slack_ratio_bucket{job="shop", instance="a", le="0.3"}', values: "0x3 10+10x7" }
      - { series: 'leasehold_renewals_total{job="bank", instance="a", outcome="grace"}', values: "0x3 5x7" }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="LeaseholdLeasesDegraded", job="bank"}', value: 1 }
          - { labels: '{alertname="LeaseholdRenewalsLate", job="shop"}', value: 1 }

  - name: 2 late renewals in 1,000 are worth a ticket, and 1 in 2,000 is not
    interval: 1m
    input_series:
      - { series: 'leasehold_renewals_total{job="shop", instance="a", outcome="confirmed"}', values: "0+1000x10" }
      - { series: 'leasehold_renewals_total{job="shop", instance="a", outcome="failed"}', values: "0x10" }
      - { series: 'leasehold_renewal_slack_ratio_bucket{job="shop", instance="a", le="0.3"}', values: "0+2x10" }
      - { series: 'leasehold_renewals_total{job="bank", instance="a", outcome="confirmed"}', values: "0+2000x10" }
      - { series: 'leasehold_renewals_total{job="bank", instance="a", outcome="failed"}', values: "0x10" }
      - { series: 'leasehold_renewal_slack_ratio_bucket{job="bank", instance="a", le="0.3"}', values: "0+1x10" }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{ labels: '{alertname="LeaseholdRenewalsLate", job="shop"}', value: 1 }]

  - name: an operator moves the set, and grants pause for the longest TTL
    interval: 1m
    input_series:
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a"}', values: "3x5 0 3x10" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a"}', values: "2x16" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r1", state="ready"}', values: "1x5 0 1x10" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r1", state="quarantined"}', values: "0x5 1 0x10" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r2", state="ready"}', values: "1x5 0 1x10" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r2", state="quarantined"}', values: "0x5 1 0x10" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r3", state="ready"}', values: "1x5 0 1x10" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r3", state="quarantined"}', values: "0x5 1 0x10" }
      - { series: 'leasehold_lost_total{job="shop", instance="a", reason="set_replaced"}', values: "0x5 20x11" }
      - { series: 'leasehold_acquisitions_total{job="shop", instance="a", outcome="granted"}', values: "0+60x16" }
      - { series: 'leasehold_acquisitions_total{job="shop", instance="a", outcome="no_quorum"}', values: "0x5 50x11" }
    promql_expr_test:
      - { expr: 'ALERTS{severity="page"}', eval_time: 6m, exp_samples: [] }
      - { expr: 'ALERTS{severity="page"}', eval_time: 7m, exp_samples: [] }
      - { expr: 'ALERTS{severity="page"}', eval_time: 9m, exp_samples: [] }
      - { expr: 'ALERTS{severity="page"}', eval_time: 12m, exp_samples: [] }

  - name: one client of many has a broken network
    interval: 1m
    input_series:
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a1"}', values: "3x3 0x12" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a1"}', values: "2x15" }
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a2"}', values: "3x15" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a2"}', values: "2x15" }
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a3"}', values: "3x15" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a3"}', values: "2x15" }
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a4"}', values: "3x15" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a4"}', values: "2x15" }
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a5"}', values: "3x15" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a5"}', values: "2x15" }
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a6"}', values: "3x15" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a6"}', values: "2x15" }
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a7"}', values: "3x15" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a7"}', values: "2x15" }
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a8"}', values: "3x15" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a8"}', values: "2x15" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a1", endpoint="r1", state="ready"}', values: "1x3 0x12" }
      - { series: 'leasehold_lost_total{job="shop", instance="a1", reason="expired"}', values: "0x3 7x12" }
      - { series: 'leasehold_acquisitions_total{job="shop", instance="a1", outcome="no_quorum"}', values: "0x3 20+20x12" }
      - { series: 'leasehold_acquisitions_total{job="shop", instance="a2", outcome="granted"}', values: "0+400x15" }
    alert_rule_test:
      - eval_time: 8m
        alertname: LeaseholdClientCutOff
        exp_alerts:
          - exp_labels: { job: shop, severity: ticket }
            exp_annotations:
              summary: "shop: 1 of the clients lost leases or cannot reach a majority, while the others work"
              runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdclientcutoff
    promql_expr_test:
      - { expr: 'ALERTS{severity="page"}', eval_time: 5m, exp_samples: [] }
      - { expr: 'ALERTS{severity="page"}', eval_time: 8m, exp_samples: [] }
      - { expr: 'ALERTS{severity="page"}', eval_time: 14m, exp_samples: [] }

  - name: scrapes reach one worker after the other, and two workers lose a lease while no scrape reaches them
    interval: 1m
    input_series:
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a", process="7"}', values: "2x2 stale 2x7 stale 2x7 stale 2x9" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a", process="8"}', values: "_x3 2 stale _x16 2 stale" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a", process="9"}', values: "_x12 2 stale" }
      - { series: 'leasehold_lost_total{job="shop", instance="a", process="8", reason="expired"}', values: "_x3 1 stale _x16 1 stale" }
      - { series: 'leasehold_lost_total{job="shop", instance="a", process="9", reason="taken"}', values: "0 stale _x10 1 stale" }
    promql_expr_test:
      - { expr: 'count by (reason) (ALERTS{severity="page"})', eval_time: 4m, exp_samples: [{ labels: '{reason="expired"}', value: 1 }] }
      - { expr: 'ALERTS', eval_time: 10m, exp_samples: [] }
      - { expr: 'count by (reason) (ALERTS{severity="page"})', eval_time: 13m, exp_samples: [{ labels: '{reason="taken"}', value: 1 }] }
      - { expr: 'ALERTS', eval_time: 22m, exp_samples: [] }

  - name: one acquisition fails in a quiet service
    interval: 1m
    input_series:
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a"}', values: "3x10" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a"}', values: "2x10" }
      - { series: 'leasehold_acquisitions_total{job="shop", instance="a", outcome="granted"}', values: "0x3 1x7" }
      - { series: 'leasehold_acquisitions_total{job="shop", instance="a", outcome="no_quorum"}', values: "0x3 1x7" }
    promql_expr_test:
      - { expr: 'ALERTS', eval_time: 5m, exp_samples: [] }
      - { expr: 'ALERTS', eval_time: 8m, exp_samples: [] }

  - name: a service restarts while endpoints are down, and serves no metrics
    interval: 1m
    input_series:
      - { series: 'up{job="shop", instance="a"}', values: "1x5 0x20" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a"}', values: "2x5 stale" }
      - { series: 'up{job="node", instance="a"}', values: "0x25" }
    alert_rule_test:
      - { eval_time: 7m, alertname: LeaseholdServiceDown, exp_alerts: [] }
      - eval_time: 20m
        alertname: LeaseholdServiceDown
        exp_alerts:
          - exp_labels: { job: shop, severity: page }
            exp_annotations:
              summary: "shop: no instance serves metrics, so it is unknown whether the service gets leases"
              runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdservicedown

  - name: all instances of a service are evicted, and service discovery drops them
    interval: 1m
    input_series:
      - { series: 'up{job="shop", instance="a"}', values: "1x5 stale" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a"}', values: "2x5 stale" }
      # One instance was replaced by another.
      - { series: 'up{job="bank", instance="a"}', values: "1x5 stale" }
      - { series: 'leasehold_endpoints_needed{job="bank", instance="a"}', values: "2x5 stale" }
      - { series: 'up{job="bank", instance="b"}', values: "_x5 1x20" }
      - { series: 'leasehold_endpoints_needed{job="bank", instance="b"}', values: "_x5 2x20" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: [] }
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{ labels: '{alertname="LeaseholdServiceDown", job="shop"}', value: 1 }]

  - name: hourly jobs that any machine may run
    interval: 1m
    input_series:
      # Machine a always fails, and b succeeds every hour.
      - { series: 'leasehold_job_last_end_timestamp_seconds{name="report", instance="a"}', values: "60x140" }
      - { series: 'leasehold_job_last_success_timestamp_seconds{name="report", instance="a"}', values: "-90000x140" }
      - { series: 'leasehold_job_period_seconds{name="report", instance="a"}', values: "3600x140" }
      - { series: 'leasehold_job_last_success_timestamp_seconds{name="report", instance="b"}', values: "60x60 3660x60 7260x20" }
      - { series: 'leasehold_job_period_seconds{name="report", instance="b"}', values: "3600x140" }
      # Machine b ran the payout, and was replaced.
      - { series: 'leasehold_job_last_success_timestamp_seconds{name="payout", instance="a"}', values: "-90000x70 4200x70" }
      - { series: 'leasehold_job_period_seconds{name="payout", instance="a"}', values: "3600x140" }
      - { series: 'leasehold_job_last_success_timestamp_seconds{name="payout", instance="b"}', values: "600x20 stale" }
      # Nobody runs the backup any more.
      - { series: 'leasehold_job_last_success_timestamp_seconds{name="backup", instance="a"}', values: "600x140" }
      - { series: 'leasehold_job_period_seconds{name="backup", instance="a"}', values: "3600x140" }
      # The first invoice failed.
      - { series: 'leasehold_job_last_end_timestamp_seconds{name="invoices", instance="a"}', values: "_x110 6600x30" }
    alert_rule_test:
      - { eval_time: 95m, alertname: LeaseholdJobLate, exp_alerts: [] }
      - eval_time: 105m
        alertname: LeaseholdJobLate
        exp_alerts:
          - exp_labels: { name: backup, severity: ticket }
            exp_annotations:
              summary: "the job backup has not succeeded on any machine for longer than its period"
              runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdjoblate
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertstate="firing"})
        eval_time: 135m
        exp_samples: [{ labels: '{name="backup"}', value: 1 }, { labels: '{name="invoices"}', value: 1 }]

  - name: a server crashes every 22 s
    interval: 30s
    input_series:
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r1", state="ready"}', values: "1x4 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="r1", state="quarantined"}', values: "0x4 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0" }
    alert_rule_test:
      - { eval_time: 3m, alertname: LeaseholdEndpointUnstable, exp_alerts: [] }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname!="LeaseholdEndpointQuarantined", alertstate="firing"})
        eval_time: 13m
        exp_samples: [{ labels: '{alertname="LeaseholdEndpointUnstable"}', value: 1 }]

  - name: the Prometheus Operator has renamed the label of the endpoints, one of which keeps failing
    interval: 30s
    input_series:
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="web", exported_endpoint="r1", state="ready"}', values: "1x4 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="web", exported_endpoint="r2", state="ready"}', values: "1x28" }
      - { series: 'leasehold_endpoint_state{job="shop", instance="a", endpoint="web", exported_endpoint="r3", state="ready"}', values: "1x28" }
      - { series: 'leasehold_endpoint_state{job="mail", instance="b", endpoint="web", exported_endpoint="r4", state="unreachable"}', values: "1x28" }
    alert_rule_test:
      - eval_time: 13m
        alertname: LeaseholdEndpointLost
        exp_alerts:
          - exp_labels: { job: mail, endpoint: web, exported_endpoint: r4, state: unreachable, severity: ticket }
            exp_annotations:
              summary: "mail: endpoint r4 is unreachable; one more failure may stop all leases"
              runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdendpointlost
    promql_expr_test:
      - expr: count by (exported_endpoint) (ALERTS{alertname="LeaseholdEndpointUnstable", alertstate="firing"})
        eval_time: 13m
        exp_samples: [{ labels: '{exported_endpoint="r1"}', value: 1 }]

  - name: one of the four clients of a process reaches no endpoint
    interval: 5s
    input_series:
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a", client="b"}', values: "2x40" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a", client="c"}', values: "2x40" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a", client="d"}', values: "2x40" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a", client="e"}', values: "2x40" }
      - { series: 'leasehold_endpoints_answering{job="shop", instance="a", client="b"}', values: "3x3 0x36" }
      - { series: 'leasehold_endpoints_answering{job="shop", instance="a", client="c"}', values: "3x40" }
    alert_rule_test:
      - eval_time: 60s
        alertname: LeaseholdNoQuorum
        exp_alerts:
          - exp_labels: { job: shop, severity: page }
            exp_annotations:
              summary: "shop: too few endpoints vote for 100% of the clients, so these get no leases"
              runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdnoquorum

  - name: one of the four clients of a process loses leases
    interval: 5s
    input_series:
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a", client="b"}', values: "2x40" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a", client="c"}', values: "2x40" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a", client="d"}', values: "2x40" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a", client="e"}', values: "2x40" }
      - { series: 'leasehold_lost_total{job="shop", instance="a", client="b", reason="expired"}', values: "0x5 7x34" }
    alert_rule_test:
      - eval_time: 60s
        alertname: LeaseholdLeasesLost
        exp_alerts:
          - exp_labels: { job: shop, reason: expired, severity: page }
            exp_annotations:
              summary: "shop: 100% of the clients lost leases while they worked (expired)"
              runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdleaseslost

  - name: requests that fail while one of four clients has no majority are not told twice
    interval: 5s
    input_series:
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a", client="b"}', values: "2x40" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a", client="c"}', values: "2x40" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a", client="d"}', values: "2x40" }
      - { series: 'leasehold_endpoints_needed{job="shop", instance="a", client="e"}', values: "2x40" }
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a", client="b"}', values: "3x3 0x3 3x33" }
      - { series: 'leasehold_endpoints_voting{job="shop", instance="a", client="c"}', values: "3x40" }
      - { series: 'leasehold_acquisitions_total{job="shop", instance="a", client="b", outcome="no_quorum"}', values: "0x3 10+10x3 40x33" }
    alert_rule_test:
      - { eval_time: 2m, alertname: LeaseholdGrantsFail, exp_alerts: [] }
