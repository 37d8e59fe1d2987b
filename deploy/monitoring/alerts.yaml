# The gravest alert comes first. What to do about each: docs/operations/runbook.md.
# `X unless X offset …` covers a series that begins with its first event, which `increase` does not see.
groups:
  - name: oncegate
    rules:
      - alert: OncegateRanTwice
        expr: "sum by (job) ((oncegate_violations_total{reason=\"superseded\"} unless oncegate_violations_total{reason=\"superseded\"} offset 1h) or increase(oncegate_violations_total{reason=\"superseded\"}[1h])) > 0"
        for: 0m
        labels:
          severity: page
        annotations:
          summary: "An operation was executed twice."
          runbook: docs/operations/runbook.md#oncegaterantwice
      - alert: OncegateStoreForgot
        expr: "sum by (job, reason) ((oncegate_violations_total{reason=~\"restored|reasserted|store-.*\"} unless oncegate_violations_total{reason=~\"restored|reasserted|store-.*\"} offset 1h) or increase(oncegate_violations_total{reason=~\"restored|reasserted|store-.*\"}[1h])) > 0"
        for: 0m
        labels:
          severity: page
        annotations:
          summary: "The store lost a write that it had acknowledged; operations may run twice."
          runbook: docs/operations/runbook.md#oncegatestoreforgot
      - alert: OncegateStoreReplaced
        expr: "max by (job) (oncegate_store_heartbeats > 0) < max by (job) (oncegate_store_heartbeats offset 15m)"
        for: 0m
        labels:
          severity: page
        annotations:
          summary: "The store was replaced, or went back to an earlier state, in the last 15 minutes."
          runbook: docs/operations/runbook.md#oncegatestorereplaced
      - alert: OncegateFleetCanRunTwice
        expr: "max by (job) (oncegate_fleet_differences{can_run_twice=\"true\"}) > 0"
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "Gateways on one store differ in a way that can let a key run twice."
          runbook: docs/operations/runbook.md#oncegatefleetcanruntwice
      - alert: OncegateReceiptsDistrusted
        expr: "max by (job, operation) (oncegate_receipts_distrusted) > 0"
        for: 0m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.operation }} has fallen back to at most once: its upstream did not confirm a receipt."
          runbook: docs/operations/runbook.md#oncegatereceiptsdistrusted
      - alert: OncegateStoreAway
        expr: "oncegate_store_ready == 0"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} cannot use its store: guarded requests are refused."
          runbook: docs/operations/runbook.md#oncegatestoreaway
      - alert: OncegateStoreRefusesWrites
        expr: "sum by (job, reason) (rate(oncegate_store_errors_total{command=\"reserve\", reason=~\"store-refused|store-not-replicated\"}[1m])) > 0"
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "The store takes no new keys: {{ $labels.reason }}."
          runbook: docs/operations/runbook.md#oncegatestorerefuseswrites
      - alert: OncegateDown
        expr: "up{job=\"oncegate\"} == 0"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} does not respond."
          runbook: docs/operations/runbook.md#oncegatedown
      - alert: OncegateRefusesTraffic
        expr: "oncegate_problems{code=\"traffic-refused\"} > 0"
        for: 3m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} refuses much of its traffic."
          runbook: docs/operations/runbook.md#oncegaterefusestraffic
      - alert: OncegateRetriesGetThrough
        expr: "sum by (job, operation, cause) ((oncegate_missed_retries_total{cause!=\"unguarded\"} unless oncegate_missed_retries_total{cause!=\"unguarded\"} offset 1h) or increase(oncegate_missed_retries_total{cause!=\"unguarded\"}[1h])) > 0"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "Retries of {{ $labels.operation }} reach the API again: {{ $labels.cause }}."
          runbook: docs/operations/runbook.md#oncegateretriesgetthrough
      # The other codes have their own alerts.
      - alert: OncegateProblem
        expr: "max by (job, operation, code) (oncegate_problems{code=~\"no-.*|unlisted-.*|other-path|not-authenticated|unused-key-.*|body-cut|connections-fail|clock-differs|store-can-lose-writes|store-at-risk|store-changed|overlap-still-needed\", severity!=\"notice\"}) > 0"
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "A gateway has reported the problem {{ $labels.code }} for ten minutes."
          runbook: docs/operations/runbook.md#oncegateproblem
      - alert: OncegateUndecided
        expr: "sum by (job, operation) ((oncegate_executions_total{ending=\"unknown\"} unless oncegate_executions_total{ending=\"unknown\"} offset 10m) or increase(oncegate_executions_total{ending=\"unknown\"}[10m])) > 0"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.operation }} was sent to the upstream, and its outcome is unknown."
          runbook: docs/operations/runbook.md#oncegateundecided
      - alert: OncegateReceiptsUnconfirmed
        expr: "sum by (job, operation) ((oncegate_requests_total{outcome=\"unconfirmed\"} unless oncegate_requests_total{outcome=\"unconfirmed\"} offset 10m) or increase(oncegate_requests_total{outcome=\"unconfirmed\"}[10m])) > 0"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.operation }} has requests that its upstream did not confirm: a handler without receipts may have run several times."
          runbook: docs/operations/runbook.md#oncegatereceiptsunconfirmed
      - alert: OncegateUnknownLeft
        expr: "max by (job, operation) (sum by (job, instance, operation) (oncegate_unknown_keys)) > 0"
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $value }} outcomes of {{ $labels.operation }} are unknown."
          runbook: docs/operations/runbook.md#oncegateunknownleft
      - alert: OncegateUnknownExpires
        expr: "min by (job) (oncegate_unknown_first_expiry_timestamp_seconds > 0) - time() < 4 * 3600"
        for: 15m
        labels:
          severity: page
        annotations:
          summary: A record with an unknown outcome expires within four hours, and a retry then runs again.
          runbook: docs/operations/runbook.md#oncegateunknownexpires
      - alert: OncegateUnprotected
        expr: "sum by (job, operation, reason) ((oncegate_unprotected_total{reason=~\"store-error|plugin-error\"} unless oncegate_unprotected_total{reason=~\"store-error|plugin-error\"} offset 10m) or increase(oncegate_unprotected_total{reason=~\"store-error|plugin-error\"}[10m])) > 0"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.operation }} is forwarded without protection: {{ $labels.reason }}."
          runbook: docs/operations/runbook.md#oncegateunprotected
      - alert: OncegatePoliciesRefused
        expr: "sum by (job) ((oncegate_reloads_total{result=\"refused\"} unless oncegate_reloads_total{result=\"refused\"} offset 15m) or increase(oncegate_reloads_total{result=\"refused\"}[15m])) > 0"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "A policy reload was refused; the previous policies are still active."
          runbook: docs/operations/runbook.md#oncegatepoliciesrefused
      - alert: OncegateFleetDiffers
        expr: "max by (job) (oncegate_fleet_differences{can_run_twice=\"false\"}) > 0"
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: "Gateways on one store have differed for half an hour."
          runbook: docs/operations/runbook.md#oncegatefleetdiffers
      - alert: OncegateCredentialFileFails
        expr: "oncegate_credential_files_failing > 0"
        for: 2m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} cannot use a file with a password or token."
          runbook: docs/operations/runbook.md#oncegatecredentialfilefails
      - alert: OncegateCertificateExpiresSoon
        expr: "(oncegate_certificate_not_after_timestamp_seconds - time() >= 0) < clamp_max((oncegate_certificate_not_after_timestamp_seconds - oncegate_certificate_not_before_timestamp_seconds) / 6, 14 * 86400)"
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "The certificate {{ $labels.file }} of {{ $labels.instance }} expires soon."
          runbook: docs/operations/runbook.md#oncegatecertificateexpiressoon
      - alert: OncegateCertificateExpired
        expr: "oncegate_certificate_not_after_timestamp_seconds < time()"
        for: 0m
        labels:
          severity: page
        annotations:
          summary: "The certificate {{ $labels.file }} of {{ $labels.instance }} has expired."
          runbook: docs/operations/runbook.md#oncegatecertificateexpired
      - alert: OncegateCertificateRenewalFails
        expr: "oncegate_certificate_renewal_failing > 0"
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} cannot use the new content of {{ $labels.file }}."
          runbook: docs/operations/runbook.md#oncegatecertificaterenewalfails
      - alert: OncegatePluginFails
        expr: "sum by (job, plugin, reason) ((oncegate_plugin_failures_total unless oncegate_plugin_failures_total offset 10m) or increase(oncegate_plugin_failures_total[10m])) > 0"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "The plugin {{ $labels.plugin }} fails: {{ $labels.reason }}."
          runbook: docs/operations/runbook.md#oncegatepluginfails
      - alert: OncegateStoreSlow
        expr: "histogram_quantile(0.99, sum by (job, le) (rate(oncegate_store_command_duration_seconds_bucket[5m]))) > 0.1"
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "One store command in a hundred takes longer than 100 ms."
          runbook: docs/operations/runbook.md#oncegatestoreslow
      - alert: OncegateKeyPerAttempt
        expr: "sum by (job, operation) (rate(oncegate_key_misuse_total{kind=\"new-key\"}[30m])) > 0.01 * sum by (job, operation) (rate(oncegate_executions_total[30m]))"
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: "Clients of {{ $labels.operation }} make a new key for each attempt."
          runbook: docs/operations/runbook.md#oncegatekeyperattempt
      - alert: OncegateOwnFault
        expr: "sum by (job, reason) ((oncegate_violations_total{reason=~\"lease-ran-out|.*-dropped\"} unless oncegate_violations_total{reason=~\"lease-ran-out|.*-dropped\"} offset 1h) or increase(oncegate_violations_total{reason=~\"lease-ran-out|.*-dropped\"}[1h])) > 0"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "The gateway detected an internal fault and took the safe action: {{ $labels.reason }}."
          runbook: docs/operations/runbook.md#oncegateownfault
      - alert: OncegateTokenGuessed
        expr: "sum by (job) (increase(oncegate_admin_unauthorized_total[10m])) > 30"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "Somebody calls the admin API with wrong tokens."
          runbook: docs/operations/runbook.md#oncegatetokenguessed
      - alert: OncegateEventsLost
        expr: "sum by (job, task) ((oncegate_events_losses_total unless oncegate_events_losses_total offset 1h) or increase(oncegate_events_losses_total[1h])) > 0"
        for: 0m
        labels:
          severity: page
        annotations:
          summary: "A topic of {{ $labels.task }} has lost records."
          runbook: docs/guide/events-operations.md#oncegateeventslost
      - alert: OncegateEventsStopped
        expr: "oncegate_events_stopped == 1"
        for: 0m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.task }} has stopped, and delivers no events."
          runbook: docs/guide/events-operations.md#oncegateeventsstopped
      - alert: OncegateEventsCutOff
        expr: "oncegate_events_cut_off == 1"
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.task }} cannot use its {{ $labels.peer }}."
          runbook: docs/guide/events-operations.md#oncegateeventscutoff
      # A process counts when it has run for a minute, so that one that keeps crashing does not.
      - alert: OncegateEventsGone
        expr: "max by (job, task) (max_over_time(oncegate_events_stopped[1d])) unless max by (job, task) (oncegate_events_stopped and oncegate_events_stopped offset 1m)"
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "No process runs {{ $labels.task }}."
          runbook: docs/guide/events-operations.md#oncegateeventsgone
      - alert: OncegateEventsLate
        expr: "max by (job, task) (oncegate_events_oldest_unfinished_seconds) > 600"
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "An event of {{ $labels.task }} has waited for more than ten minutes."
          runbook: docs/guide/events-operations.md#oncegateeventslate
      - alert: OncegateEventsStuck
        expr: "max by (job, task) (oncegate_events_oldest_publishing_seconds) > 900"
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "A row of {{ $labels.task }} has been PUBLISHING for a quarter of an hour."
          runbook: docs/guide/events-operations.md#oncegateeventsstuck
      - alert: OncegateEventsDeadLettersAtRisk
        expr: "max by (job, task) (oncegate_events_dead_letters_at_risk) == 1"
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "The dead-letter topic of {{ $labels.task }} does not keep its records."
          runbook: docs/guide/events-operations.md#oncegateeventsdeadlettersatrisk
      - alert: OncegateEventsParked
        expr: "sum by (job, task) ((oncegate_events_attempts_total{outcome=\"parked\"} unless oncegate_events_attempts_total{outcome=\"parked\"} offset 15m) or increase(oncegate_events_attempts_total{outcome=\"parked\"}[15m])) > 0"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.task }} has an event that cannot be delivered."
          runbook: docs/guide/events-operations.md#oncegateeventsparked
