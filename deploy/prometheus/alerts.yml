# One alert for each problem that somebody has to look at. `make alerts` causes most of them on real servers.
# `alerts_test.yml` simulates those that take minutes or hours, and events that must not wake anybody.
#
# severity: page    money is at stake now: wake somebody
# severity: ticket  one failure was survived, but the next may not be: look at it today
#
# `runbook_url` leads to the chapter for the alert. Replace https://git.example.com/leasehold with the address
# where your team reads this repository.
#
# Rates cover at least 5 minutes, so the rules work with scrape intervals of up to a minute, which is
# Prometheus's default. A rolling restart that waits for `lh_ready` causes no page, and neither does
# `leasehold members move`. Alerts are separate for each job, and combine all of its instances.
#
# An instance may have several series: one for each `client` of `Metrics::together`, and for each `process` of Python.
# Shares count instances, and an instance is affected if any of its clients is.
groups:
  - name: leasehold
    rules:
      - alert: LeaseholdNoQuorum
        # This requires more than a quarter of the clients, because fewer have a problem of their own. An
        # endpoint in quarantine votes again within 31 s, so it only counts as missing after two minutes.
        expr: |
          count by (job) (group by (job, instance) (
              max by (job, instance, client) (leasehold_endpoints_answering)
                < max by (job, instance, client) (leasehold_endpoints_needed)
            or
              max by (job, instance, client) (max_over_time(leasehold_endpoints_voting[2m]))
                < max by (job, instance, client) (leasehold_endpoints_needed)
          )) / count by (job) (group by (job, instance) (leasehold_endpoints_needed)) > 0.25
        for: 15s
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}: too few endpoints vote for {{ $value | humanizePercentage }} of the clients, so these get no leases"
          runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdnoquorum

      - alert: LeaseholdServiceDown
        # If a service has no metrics, no other alert can fire for it. `up` itself disappears with the last
        # instance that service discovery finds, so this asks for every service of the last day.
        expr: |
          count by (job) (last_over_time(leasehold_endpoints_needed[1d]))
          unless on (job) (max by (job) (up) == 1 or max by (job) (leasehold_endpoints_needed))
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}: no instance serves metrics, so it is unknown whether the service gets leases"
          runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdservicedown

      - record: instance_reason:leasehold_lost:recent
        # Above zero for the instances that have lost leases within 5 minutes, unless an operator ended them. A scrape
        # reaches only one of an instance's Python workers. `increase` would miss a loss before a worker's first
        # sample in the window, so after `or` its count is compared with the last one before the window.
        expr: |
          sum by (job, instance, reason) (
              increase(leasehold_lost_total{reason!~"revoked|set_replaced"}[5m]) > 0
            or
              last_over_time(leasehold_lost_total{reason!~"revoked|set_replaced", process!=""}[5m]) > 0
              unless last_over_time(leasehold_lost_total{process!=""}[5m])
                == last_over_time(leasehold_lost_total{process!=""}[1d] offset 5m)
          )

      - alert: LeaseholdLeasesLost
        expr: |
          count by (job, reason) (instance_reason:leasehold_lost:recent)
            / on (job) group_left count by (job) (group by (job, instance) (leasehold_endpoints_needed)) > 0.25
          unless on (job) ALERTS{alertname="LeaseholdNoQuorum"}
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanizePercentage }} of the clients lost leases while they worked ({{ $labels.reason }})"
          runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdleaseslost

      - alert: LeaseholdClientCutOff
        # Only some of the clients are affected. The others work, and the endpoints are healthy.
        expr: |
          (
            count by (job) (group by (job, instance) (
              max by (job, instance, client) (max_over_time(leasehold_endpoints_voting[2m]))
                < max by (job, instance, client) (leasehold_endpoints_needed)
              or sum by (job, instance) (instance_reason:leasehold_lost:recent)
            ))
          ) unless on (job) ALERTS{alertname=~"LeaseholdNoQuorum|LeaseholdLeasesLost"}
        for: 15s
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} of the clients lost leases or cannot reach a majority, while the others work"
          runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdclientcutoff

      - alert: LeaseholdGrantsFail
        # In a quiet service, a single failure must not wake anybody. Refusals while no majority voted belong
        # to LeaseholdNoQuorum, or to an operator who moved the set.
        expr: |
          (
            sum by (job) (rate(leasehold_acquisitions_total{outcome=~"no_quorum|validity_exhausted|overloaded"}[5m]))
              / sum by (job) (rate(leasehold_acquisitions_total[5m])) > 0.1
            and sum by (job) (increase(leasehold_acquisitions_total{outcome=~"no_quorum|validity_exhausted|overloaded"}[5m])) > 5
          )
          unless on (job)
            count by (job) (group by (job, instance) (
              max by (job, instance, client) (min_over_time(leasehold_endpoints_voting[5m]))
                < max by (job, instance, client) (leasehold_endpoints_needed)
            )) / count by (job) (group by (job, instance) (leasehold_endpoints_needed)) > 0.1
        for: 15s
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanizePercentage }} of all requests for a lease fail, although a majority votes"
          runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdgrantsfail

      - alert: LeaseholdPaymentsUnresolved
        expr: max by (job, work) (leasehold_once_unresolved_age_seconds) > 30
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}: a request of {{ $labels.work }} has had an unknown outcome for {{ $value | humanizeDuration }}"
          runbook_url: https://git.example.com/leasehold/once/docs/runbooks.md#leaseholdpaymentsunresolved

      - alert: LeaseholdLateEffect
        expr: sum by (job, work) (increase(leasehold_once_requests_total{outcome="late_effect"}[1h])) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}: a request of {{ $labels.work }} took effect after it was refused, or took effect twice"
          runbook_url: https://git.example.com/leasehold/once/docs/runbooks.md#leaseholdlateeffect

      - alert: LeaseholdRenewalsLate
        # Counts renewals without a reply, and those with less than 30 % of the TTL left. Normally, half of
        # the TTL is left. The limit is low because a pause makes only the last renewals late: if a process
        # stands still for 14 % of the TTL again and again, about 0.3 % of its renewals are late.
        expr: |
          (sum by (job) (rate(leasehold_renewals_total{outcome="failed"}[5m]))
            + sum by (job) (rate(leasehold_renewal_slack_ratio_bucket{le="0.3"}[5m])))
            / sum by (job) (rate(leasehold_renewals_total[5m])) > 0.001
          unless on (job) ALERTS{alertname=~"LeaseholdNoQuorum|LeaseholdLeasesDegraded|LeaseholdLeasesLost"}
        for: 15s
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanizePercentage }} of all renewals fail or are late"
          runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdrenewalslate

      - alert: LeaseholdLeasesDegraded
        expr: |
          sum by (job) (increase(leasehold_renewals_total{outcome="grace"}[5m])) > 0
          or sum by (job) (leasehold_leases_degraded) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: leases depend on grace locks, because their renewals got no replies"
          runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdleasesdegraded

      - alert: LeaseholdEndpointLost
        # Only two of three endpoints are left. A server that restarts is back sooner.
        # The Prometheus Operator gives each target its own label `endpoint`. Ours is then called `exported_endpoint`.
        expr: |
          max by (job, endpoint, exported_endpoint, state) (leasehold_endpoint_state{state=~"unreachable|refused|waiting"}) == 1
          unless on (job) ALERTS{alertname="LeaseholdNoQuorum"}
        for: 30s
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: endpoint {{ or $labels.exported_endpoint $labels.endpoint }} is {{ $labels.state }}; one more failure may stop all leases"
          runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdendpointlost

      - alert: LeaseholdEndpointQuarantined
        # The quarantine lasts as long as the set's longest TTL. If it is short, there is nothing to do.
        expr: |
          max by (job, endpoint, exported_endpoint) (leasehold_endpoint_state{state="quarantined"}) == 1
          unless on (job) ALERTS{alertname="LeaseholdNoQuorum"}
        for: 15s
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: endpoint {{ or $labels.exported_endpoint $labels.endpoint }} may have forgotten votes, and does not vote for a while"
          runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdendpointquarantined

      - alert: LeaseholdEndpointUnstable
        # The endpoint always returns before it counts as lost. It does not vote while it starts, or in a quarantine.
        expr: |
          avg by (job, endpoint, exported_endpoint) (avg_over_time(leasehold_endpoint_state{state="ready"}[10m])) < 0.8
          and max by (job, endpoint, exported_endpoint) (changes(leasehold_endpoint_state{state="ready"}[10m])) >= 4
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: endpoint {{ or $labels.exported_endpoint $labels.endpoint }} keeps failing, and votes only {{ $value | humanizePercentage }} of the time"
          runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdendpointunstable

      - alert: LeaseholdSetsLost
        # A client that reaches no majority knows no list either.
        expr: |
          max by (job, client) (leasehold_sets) == 1 and max by (job, client) (max_over_time(leasehold_sets[1d])) > 1
          unless on (job) ALERTS{alertname="LeaseholdNoQuorum"}
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: names are no longer spread over several sets, so three primaries have all the load"
          runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdsetslost

      - alert: LeaseholdGrantsSlow
        expr: |
          histogram_quantile(0.99, sum by (job, le) (rate(leasehold_acquire_duration_seconds_bucket[5m]))) > 0.05
          unless on (job) ALERTS{alertname=~"LeaseholdNoQuorum|LeaseholdGrantsFail|LeaseholdLeasesDegraded"}
        for: 30s
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: the p99 of lease grants is {{ $value | humanizeDuration }}"
          runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdgrantsslow

      - alert: LeaseholdJobLate
        # Any machine may run a scheduled job, so only the last success in the fleet counts. A machine that was
        # replaced since counts for another day. After `or`: jobs that have never succeeded.
        expr: |
          time() - max by (name) (last_over_time(leasehold_job_last_success_timestamp_seconds[1d]))
            > 1.25 * max by (name) (last_over_time(leasehold_job_period_seconds[1d]))
          or
            max by (name) (leasehold_job_last_end_timestamp_seconds)
            unless on (name) last_over_time(leasehold_job_last_success_timestamp_seconds[1d])
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "the job {{ $labels.name }} has not succeeded on any machine for longer than its period"
          runbook_url: https://git.example.com/leasehold/docs/runbooks.md#leaseholdjoblate

      - alert: LeaseholdPaymentsPending
        # A webhook may still come. After three days, LeaseholdPaymentsUnresolved pages.
        expr: max by (job, work) (leasehold_once_pending_too_old) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} requests of {{ $labels.work }} are pending, and too old to ask about"
          runbook_url: https://git.example.com/leasehold/once/docs/runbooks.md#leaseholdpaymentspending

      - alert: LeaseholdUnverifiedEffect
        # Most of these repeat the first charge.
        expr: sum by (job, work) (increase(leasehold_once_requests_total{outcome="unverified_effect"}[1h])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: an effect was reported for an expired request of {{ $labels.work }}, and may be a second one"
          runbook_url: https://git.example.com/leasehold/once/docs/runbooks.md#leaseholdunverifiedeffect

      - alert: LeaseholdEventsLate
        expr: max by (job) (leasehold_outbox_lag_seconds) > 30 or max by (job) (leasehold_outbox_dead) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: events are late or were given up"
          runbook_url: https://git.example.com/leasehold/once/docs/runbooks.md#leaseholdeventslate
