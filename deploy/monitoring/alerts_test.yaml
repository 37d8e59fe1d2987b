# Run by `make deploy-check` with promtool: which alerts fire, and which do not.
rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  # A counter's first event is seen although there was no counter before it.
  - interval: 1m
    input_series:
      - series: oncegate_executions_total{job="oncegate", instance="a", operation="pay", ending="unknown"}
        values: _x5 1x30
    alert_rule_test:
      - eval_time: 4m
        alertname: OncegateUndecided
      - eval_time: 6m
        alertname: OncegateUndecided
        exp_alerts:
          - exp_labels: {job: oncegate, operation: pay, severity: ticket}
            exp_annotations:
              summary: pay was sent to the upstream, and its outcome is unknown.
              runbook: docs/operations/runbook.md#oncegateundecided
      - eval_time: 20m
        alertname: OncegateUndecided

  # All gateways show the same store, so their numbers do not add up. The record expires after five hours.
  - interval: 1m
    input_series:
      - series: oncegate_unknown_keys{job="oncegate", instance="a", operation="pay", reason="drain"}
        values: 3x90
      - series: oncegate_unknown_keys{job="oncegate", instance="a", operation="pay", reason="lease-over"}
        values: 4x90
      - series: oncegate_unknown_keys{job="oncegate", instance="b", operation="pay", reason="lease-over"}
        values: 4x90
      - series: oncegate_unknown_first_expiry_timestamp_seconds{job="oncegate", instance="a"}
        values: 18000x90
      - series: oncegate_unknown_first_expiry_timestamp_seconds{job="other", instance="c"}
        values: 0x90
    alert_rule_test:
      - eval_time: 29m
        alertname: OncegateUnknownLeft
      - eval_time: 31m
        alertname: OncegateUnknownLeft
        exp_alerts:
          - exp_labels: {job: oncegate, operation: pay, severity: ticket}
            exp_annotations:
              summary: 7 outcomes of pay are unknown.
              runbook: docs/operations/runbook.md#oncegateunknownleft
      - eval_time: 59m
        alertname: OncegateUnknownExpires
      - eval_time: 80m
        alertname: OncegateUnknownExpires
        exp_alerts:
          - exp_labels: {job: oncegate, severity: page}
            exp_annotations:
              summary: A record with an unknown outcome expires within four hours, and a retry then runs again.
              runbook: docs/operations/runbook.md#oncegateunknownexpires

  # The first request that ends unconfirmed is an alert.
  - interval: 1m
    input_series:
      - series: oncegate_requests_total{job="oncegate", instance="a", operation="pay", outcome="unconfirmed"}
        values: _x5 1x20
    alert_rule_test:
      - eval_time: 6m
        alertname: OncegateReceiptsUnconfirmed
        exp_alerts:
          - exp_labels: {job: oncegate, operation: pay, severity: ticket}
            exp_annotations:
              summary: "pay has requests that its upstream did not confirm: a handler without receipts may have run several times."
              runbook: docs/operations/runbook.md#oncegatereceiptsunconfirmed
      - eval_time: 20m
        alertname: OncegateReceiptsUnconfirmed

  # A fallback is one alert for all gateways. It ends when the route is loaded without receipts.
  - interval: 1m
    input_series:
      - series: oncegate_receipts_distrusted{job="oncegate", instance="a", operation="pay"}
        values: 0x4 1x4 stale
      - series: oncegate_receipts_distrusted{job="oncegate", instance="b", operation="pay"}
        values: 0x4 1x4 stale
      - series: oncegate_receipts_distrusted{job="oncegate", instance="a", operation="order"}
        values: 0x20
    alert_rule_test:
      - eval_time: 4m
        alertname: OncegateReceiptsDistrusted
      - eval_time: 6m
        alertname: OncegateReceiptsDistrusted
        exp_alerts:
          - exp_labels: {job: oncegate, operation: pay, severity: page}
            exp_annotations:
              summary: "pay has fallen back to at most once: its upstream did not confirm a receipt."
              runbook: docs/operations/runbook.md#oncegatereceiptsdistrusted
      - eval_time: 11m
        alertname: OncegateReceiptsDistrusted

  # The differences of a short roll-out are no alert. Those that last are one alert for all gateways.
  - interval: 1m
    input_series:
      - series: oncegate_fleet_differences{job="oncegate", instance="a", can_run_twice="true"}
        values: 1x3 0x5 2x50
      - series: oncegate_fleet_differences{job="oncegate", instance="b", can_run_twice="true"}
        values: 1x3 0x5 2x50
      - series: oncegate_fleet_differences{job="oncegate", instance="a", can_run_twice="false"}
        values: 1x60
      - series: oncegate_credential_files_failing{job="oncegate", instance="a"}
        values: 1 0x5 1x10
    alert_rule_test:
      - eval_time: 3m
        alertname: OncegateFleetCanRunTwice
      - eval_time: 12m
        alertname: OncegateFleetCanRunTwice
      - eval_time: 16m
        alertname: OncegateFleetCanRunTwice
        exp_alerts:
          - exp_labels: {job: oncegate, severity: page}
            exp_annotations:
              summary: Gateways on one store differ in a way that can let a key run twice.
              runbook: docs/operations/runbook.md#oncegatefleetcanruntwice
      - eval_time: 29m
        alertname: OncegateFleetDiffers
      - eval_time: 31m
        alertname: OncegateFleetDiffers
        exp_alerts:
          - exp_labels: {job: oncegate, severity: ticket}
            exp_annotations:
              summary: Gateways on one store have differed for half an hour.
              runbook: docs/operations/runbook.md#oncegatefleetdiffers
      - eval_time: 3m
        alertname: OncegateCredentialFileFails
      - eval_time: 10m
        alertname: OncegateCredentialFileFails
        exp_alerts:
          - exp_labels: {job: oncegate, instance: a, severity: ticket}
            exp_annotations:
              summary: a cannot use a file with a password or token.
              runbook: docs/operations/runbook.md#oncegatecredentialfilefails

  # One certificate expires after an hour. Another lives six days, and has two of them left.
  - interval: 1m
    input_series:
      - series: oncegate_certificate_not_after_timestamp_seconds{job="oncegate", instance="a", file="old.pem"}
        values: 3600+0x70
      - series: oncegate_certificate_not_before_timestamp_seconds{job="oncegate", instance="a", file="old.pem"}
        values: -7772400+0x70
      - series: oncegate_certificate_not_after_timestamp_seconds{job="oncegate", instance="a", file="short.pem"}
        values: 172800+0x70
      - series: oncegate_certificate_not_before_timestamp_seconds{job="oncegate", instance="a", file="short.pem"}
        values: -345600+0x70
      - series: oncegate_certificate_renewal_failing{job="oncegate", instance="a", file="old.pem"}
        values: 1 0x5 1x60
    alert_rule_test:
      - eval_time: 30m
        alertname: OncegateCertificateExpiresSoon
        exp_alerts:
          - exp_labels: {job: oncegate, instance: a, file: old.pem, severity: ticket}
            exp_annotations:
              summary: The certificate old.pem of a expires soon.
              runbook: docs/operations/runbook.md#oncegatecertificateexpiressoon
      - eval_time: 30m
        alertname: OncegateCertificateExpired
      - eval_time: 65m
        alertname: OncegateCertificateExpiresSoon
      - eval_time: 65m
        alertname: OncegateCertificateExpired
        exp_alerts:
          - exp_labels: {job: oncegate, instance: a, file: old.pem, severity: page}
            exp_annotations:
              summary: The certificate old.pem of a has expired.
              runbook: docs/operations/runbook.md#oncegatecertificateexpired
      - eval_time: 6m
        alertname: OncegateCertificateRenewalFails
      - eval_time: 30m
        alertname: OncegateCertificateRenewalFails
        exp_alerts:
          - exp_labels: {job: oncegate, instance: a, file: old.pem, severity: ticket}
            exp_annotations:
              summary: a cannot use the new content of old.pem.
              runbook: docs/operations/runbook.md#oncegatecertificaterenewalfails

  # A gateway that starts anew counts from 0: that is no event.
  - interval: 1m
    input_series:
      - series: oncegate_violations_total{job="oncegate", instance="a", reason="superseded"}
        values: 3x70 0x70
    alert_rule_test:
      - eval_time: 90m
        alertname: OncegateRanTwice

  - interval: 1m
    input_series:
      - series: oncegate_violations_total{job="oncegate", instance="a", reason="superseded"}
        values: 0x70 1x30
      - series: oncegate_violations_total{job="oncegate", instance="a", reason="restored"}
        values: 0x101
    alert_rule_test:
      - eval_time: 70m
        alertname: OncegateRanTwice
      - eval_time: 72m
        alertname: OncegateRanTwice
        exp_alerts:
          - exp_labels: {job: oncegate, severity: page}
            exp_annotations:
              summary: An operation was executed twice.
              runbook: docs/operations/runbook.md#oncegaterantwice
      - eval_time: 72m
        alertname: OncegateStoreForgot

  # Every gateway was started anew, on a store that was emptied. One that has not reached it yet, and
  # a new one beside the others, wake nobody.
  - interval: 1m
    input_series:
      - series: oncegate_store_heartbeats{job="oncegate", instance="a"}
        values: 100+6x30 _x100
      - series: oncegate_store_heartbeats{job="oncegate", instance="b"}
        values: _x10 0x5 160+6x14 _x2 1+6x60
    alert_rule_test:
      - eval_time: 25m
        alertname: OncegateStoreReplaced
      - eval_time: 40m
        alertname: OncegateStoreReplaced
        exp_alerts:
          - exp_labels: {job: oncegate, severity: page}
            exp_annotations:
              summary: The store was replaced, or went back to an earlier state, in the last 15 minutes.
              runbook: docs/operations/runbook.md#oncegatestorereplaced
      - eval_time: 70m
        alertname: OncegateStoreReplaced

  # A failover that takes half a minute wakes nobody.
  - interval: 15s
    input_series:
      - series: oncegate_store_ready{job="oncegate", instance="a"}
        values: 1x8 0x1 1x20
      - series: oncegate_store_ready{job="oncegate", instance="b"}
        values: 1x8 0x20
    alert_rule_test:
      - eval_time: 5m
        alertname: OncegateStoreAway
        exp_alerts:
          - exp_labels: {job: oncegate, instance: b, severity: page}
            exp_annotations:
              summary: "b cannot use its store: guarded requests are refused."
              runbook: docs/operations/runbook.md#oncegatestoreaway

  # A standby that stays away. A single refusal wakes nobody.
  - interval: 15s
    input_series:
      - series: oncegate_store_errors_total{job="oncegate", instance="a", command="reserve", reason="store-not-replicated"}
        values: 0+5x24
      - series: oncegate_store_errors_total{job="oncegate", instance="a", command="reserve", reason="store-refused"}
        values: 0x18 1x6
    alert_rule_test:
      - eval_time: 5m
        alertname: OncegateStoreRefusesWrites
        exp_alerts:
          - exp_labels: {job: oncegate, reason: store-not-replicated, severity: page}
            exp_annotations:
              summary: "The store takes no new keys: store-not-replicated."
              runbook: docs/operations/runbook.md#oncegatestorerefuseswrites

  # One retry gets through on a guarded route, and many on a route without a guard.
  - interval: 1m
    input_series:
      - series: oncegate_missed_retries_total{job="oncegate", instance="a", operation="pay", cause="other-caller"}
        values: _x5 1x90
      - series: oncegate_missed_retries_total{job="oncegate", instance="a", operation="rest", cause="unguarded"}
        values: 0+9x95
    alert_rule_test:
      - eval_time: 7m
        alertname: OncegateRetriesGetThrough
        exp_alerts:
          - exp_labels: {job: oncegate, operation: pay, cause: other-caller, severity: ticket}
            exp_annotations:
              summary: "Retries of pay reach the API again: other-caller."
              runbook: docs/operations/runbook.md#oncegateretriesgetthrough
      - eval_time: 80m
        alertname: OncegateRetriesGetThrough

  # One gateway keeps refusing traffic, and another has a single burst.
  - interval: 1m
    input_series:
      - series: oncegate_problems{job="oncegate", instance="a", operation="-", code="traffic-refused", severity="critical"}
        values: 1x5
      - series: oncegate_problems{job="oncegate", instance="b", operation="-", code="traffic-refused", severity="critical"}
        values: _x3 1 1 stale
    alert_rule_test:
      - eval_time: 4m
        alertname: OncegateRefusesTraffic
        exp_alerts:
          - exp_labels: {job: oncegate, instance: a, operation: "-", code: traffic-refused, severity: page}
            exp_annotations:
              summary: a refuses much of its traffic.
              runbook: docs/operations/runbook.md#oncegaterefusestraffic

  # A route loses its keys for good, another for five minutes, and a new store is no reason for an alert.
  - interval: 1m
    input_series:
      - series: oncegate_problems{job="oncegate", instance="a", operation="pay", code="no-key", severity="critical"}
        values: 1x20
      - series: oncegate_problems{job="oncegate", instance="a", operation="tip", code="no-key", severity="critical"}
        values: 1x5 stale
      - series: oncegate_problems{job="oncegate", instance="a", operation="-", code="store-new", severity="notice"}
        values: 1x20
      - series: oncegate_problems{job="oncegate", instance="a", operation="-", code="store-at-risk", severity="notice"}
        values: 1x20
      - series: oncegate_problems{job="oncegate", instance="b", operation="-", code="store-changed", severity="warning"}
        values: 1x20
    alert_rule_test:
      - eval_time: 12m
        alertname: OncegateProblem
        exp_alerts:
          - exp_labels: {job: oncegate, operation: pay, code: no-key, severity: ticket}
            exp_annotations:
              summary: "A gateway has reported the problem no-key for ten minutes."
              runbook: docs/operations/runbook.md#oncegateproblem
          - exp_labels: {job: oncegate, operation: "-", code: store-changed, severity: ticket}
            exp_annotations:
              summary: "A gateway has reported the problem store-changed for ten minutes."
              runbook: docs/operations/runbook.md#oncegateproblem

  # Two in a hundred executions came under a fresh key for the same request.
  - interval: 1m
    input_series:
      - series: oncegate_executions_total{job="oncegate", instance="a", operation="pay", ending="completed"}
        values: 0+100x90
      - series: oncegate_key_misuse_total{job="oncegate", instance="a", operation="pay", kind="new-key"}
        values: 0+2x90
    alert_rule_test:
      - eval_time: 80m
        alertname: OncegateKeyPerAttempt
        exp_alerts:
          - exp_labels: {job: oncegate, operation: pay, severity: ticket}
            exp_annotations:
              summary: Clients of pay make a new key for each attempt.
              runbook: docs/operations/runbook.md#oncegatekeyperattempt

  # One of two consumers gets no records: what waits for it grows old, while the other one works.
  - interval: 1m
    input_series:
      - series: oncegate_events_oldest_unfinished_seconds{job="oncegate-events", instance="a", task="billing"}
        values: 0+60x30
      - series: oncegate_events_oldest_unfinished_seconds{job="oncegate-events", instance="b", task="billing"}
        values: 1x30
    alert_rule_test:
      - eval_time: 14m
        alertname: OncegateEventsLate
      - eval_time: 17m
        alertname: OncegateEventsLate
        exp_alerts:
          - exp_labels: {job: oncegate-events, task: billing, severity: page}
            exp_annotations:
              summary: An event of billing has waited for more than ten minutes.
              runbook: docs/guide/events-operations.md#oncegateeventslate

  # A relay loses its database for good, and the gateway for two minutes.
  - interval: 1m
    input_series:
      - series: oncegate_events_cut_off{job="oncegate-events", instance="a", task="orders", peer="database"}
        values: 0x4 1x20
      - series: oncegate_events_cut_off{job="oncegate-events", instance="a", task="orders", peer="gateway"}
        values: 0x9 1 1 0x10
    alert_rule_test:
      - eval_time: 8m
        alertname: OncegateEventsCutOff
      - eval_time: 11m
        alertname: OncegateEventsCutOff
        exp_alerts:
          - exp_labels: {job: oncegate-events, instance: a, task: orders, peer: database, severity: page}
            exp_annotations:
              summary: orders cannot use its database.
              runbook: docs/guide/events-operations.md#oncegateeventscutoff

  # The process of one job is replaced. That of another ends, and crashes each time it is started.
  - interval: 1m
    input_series:
      - series: oncegate_events_stopped{job="oncegate-events", instance="a", task="orders"}
        values: 0x9 stale
      - series: oncegate_events_stopped{job="oncegate-events", instance="b", task="orders"}
        values: _x11 0x20
      - series: oncegate_events_stopped{job="oncegate-events", instance="c", task="billing"}
        values: 0x9 stale _ _ 0 stale
    alert_rule_test:
      - eval_time: 9m
        alertname: OncegateEventsGone
      - eval_time: 16m
        alertname: OncegateEventsGone
        exp_alerts:
          - exp_labels: {job: oncegate-events, task: billing, severity: page}
            exp_annotations:
              summary: No process runs billing.
              runbook: docs/guide/events-operations.md#oncegateeventsgone

  # The first loss of a consumer is seen although there was no counter before it.
  - interval: 1m
    input_series:
      - series: oncegate_events_losses_total{job="oncegate-events", instance="a", task="billing"}
        values: _x5 1x30
    alert_rule_test:
      - eval_time: 6m
        alertname: OncegateEventsLost
        exp_alerts:
          - exp_labels: {job: oncegate-events, task: billing, severity: page}
            exp_annotations:
              summary: A topic of billing has lost records.
              runbook: docs/guide/events-operations.md#oncegateeventslost

  # A dead-letter topic that is corrected within minutes raises no alert.
  - interval: 1m
    input_series:
      - series: oncegate_events_dead_letters_at_risk{job="oncegate-events", instance="a", task="billing"}
        values: 1x10
      - series: oncegate_events_dead_letters_at_risk{job="oncegate-events", instance="a", task="audit"}
        values: 1x2 0x8
    alert_rule_test:
      - eval_time: 6m
        alertname: OncegateEventsDeadLettersAtRisk
        exp_alerts:
          - exp_labels: {job: oncegate-events, task: billing, severity: ticket}
            exp_annotations:
              summary: The dead-letter topic of billing does not keep its records.
              runbook: docs/guide/events-operations.md#oncegateeventsdeadlettersatrisk
