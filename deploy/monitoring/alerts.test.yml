# promtool test rules alerts.test.yml
# Each alert has series for which it fires in the job "aqueduct", and similar ones for which it does
# not in "aqueduct-quiet". There is one value a minute.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: AqueductNodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="aqueduct",instance="n1"}', values: 0x60}
      - {series: 'up{job="aqueduct-quiet",instance="n1"}', values: 1x60}
    alert_rule_test:
      - alertname: AqueductNodeDown
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "n1 does not answer"
              runbook: docs/operate/alerts.md#aqueductnodedown
  - name: AqueductNodeOutOfService
    interval: 1m
    input_series:
      - {series: 'aqueduct_up{job="aqueduct",instance="n1"}', values: 0x60}
      - {series: 'aqueduct_up{job="aqueduct-quiet",instance="n1"}', values: 1x60}
    alert_rule_test:
      - alertname: AqueductNodeOutOfService
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "n1 runs and takes no part; its /readyz says why"
              runbook: docs/operate/alerts.md#aqueductnodeoutofservice
  - name: AqueductNodeNotReady
    interval: 1m
    input_series:
      - {series: 'aqueduct_ready{job="aqueduct",instance="n1"}', values: 0x60}
      - {series: 'aqueduct_up{job="aqueduct",instance="n1"}', values: 1x60}
      - {series: 'aqueduct_ready{job="aqueduct-quiet",instance="n1"}', values: 1x39 0x20}
      - {series: 'aqueduct_up{job="aqueduct-quiet",instance="n1"}', values: 1x60}
      - {series: 'aqueduct_ready{job="aqueduct-quiet",instance="n2"}', values: 0x60}
      - {series: 'aqueduct_up{job="aqueduct-quiet",instance="n2"}', values: 0x60}
    alert_rule_test:
      - alertname: AqueductNodeNotReady
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "n1 runs and is not ready; its /readyz says why"
              runbook: docs/operate/alerts.md#aqueductnodenotready
  - name: AqueductNodeStalled
    interval: 1m
    input_series:
      - {series: 'aqueduct_stalled{job="aqueduct",instance="n1"}', values: 0x40 1 0 1 0x10}
      - {series: 'aqueduct_stalled{job="aqueduct-quiet",instance="n1"}', values: 1x30 0x30}
    alert_rule_test:
      - alertname: AqueductNodeStalled
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "n1 has stalled: its disk hangs, or log entries do not arrive"
              runbook: docs/operate/alerts.md#aqueductnodestalled
  - name: AqueductNoLeader
    interval: 1m
    input_series:
      - {series: 'aqueduct_leader{job="aqueduct",instance="n1"}', values: 0x60}
      - {series: 'aqueduct_leader{job="aqueduct",instance="n2"}', values: 0x60}
      - {series: 'aqueduct_leader{job="aqueduct-quiet",instance="n1"}', values: 1x60}
      - {series: 'aqueduct_leader{job="aqueduct-quiet",instance="n2"}', values: 0x60}
    alert_rule_test:
      - alertname: AqueductNoLeader
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct}
            exp_annotations:
              summary: "aqueduct has no leader, or more than one"
              runbook: docs/operate/alerts.md#aqueductnoleader
  - name: AqueductVoterMissing
    interval: 1m
    input_series:
      - {series: 'up{job="aqueduct",instance="n3"}', values: 1x39 stale}
      - {series: 'aqueduct_voters_missing{job="aqueduct",instance="n1"}', values: 0x39 1x3 stale}
      - {series: 'aqueduct_voters_missing{job="aqueduct",instance="n2"}', values: _x44 1x10}
      - {series: 'aqueduct_voters_missing{job="aqueduct-quiet",instance="n1"}', values: 0x43 1 1 0x10}
    alert_rule_test:
      - alertname: AqueductVoterMissing
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct}
            exp_annotations:
              summary: "aqueduct lacks 1 of its voters"
              runbook: docs/operate/alerts.md#aqueductvotermissing
  - name: AqueductTargetsGone
    interval: 1m
    input_series:
      - {series: 'up{job="aqueduct",instance="n1"}', values: 1x30 stale}
      - {series: 'aqueduct_up{job="aqueduct",instance="n1"}', values: 1x30 stale}
      - {series: 'aqueduct_up{job="aqueduct-quiet",instance="n1"}', values: 1x30 stale}
      - {series: 'up{job="aqueduct-quiet",instance="n2"}', values: 1x60}
    alert_rule_test:
      - alertname: AqueductTargetsGone
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct}
            exp_annotations:
              summary: "aqueduct has no scrape target left"
              runbook: docs/operate/alerts.md#aqueducttargetsgone
  - name: AqueductStateDiffers
    interval: 1m
    input_series:
      - {series: 'aqueduct_states_differing{job="aqueduct",instance="n1"}', values: 0x40 1 1 stale}
      - {series: 'aqueduct_states_differing{job="aqueduct-quiet",instance="n1"}', values: 1x20 0x40}
    alert_rule_test:
      - alertname: AqueductStateDiffers
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct}
            exp_annotations:
              summary: "The nodes of aqueduct have different states"
              runbook: docs/operate/alerts.md#aqueductstatediffers
  - name: AqueductSettingsDiffer
    interval: 1m
    input_series:
      - {series: 'aqueduct_settings_differing{job="aqueduct",instance="n1"}', values: 2x60}
      - {series: 'aqueduct_settings_differing{job="aqueduct-quiet",instance="n1"}', values: 0x42 1x3 0x10}
    alert_rule_test:
      - alertname: AqueductSettingsDiffer
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct}
            exp_annotations:
              summary: "The nodes of aqueduct have different settings"
              runbook: docs/operate/alerts.md#aqueductsettingsdiffer
  - name: AqueductNodeBehind
    interval: 1m
    input_series:
      - {series: 'aqueduct_applied_index{job="aqueduct",instance="n1"}', values: 7x60}
      - {series: 'aqueduct_committed_index{job="aqueduct",instance="n2"}', values: 50+100x60}
      - {series: 'aqueduct_applied_index{job="aqueduct-quiet",instance="n1"}', values: 0+100x60}
      - {series: 'aqueduct_committed_index{job="aqueduct-quiet",instance="n2"}', values: 50+100x60}
    alert_rule_test:
      - alertname: AqueductNodeBehind
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "n1 lacks log entries that were committed a minute ago"
              runbook: docs/operate/alerts.md#aqueductnodebehind
  - name: AqueductSnapshotsRepeated
    interval: 1m
    input_series:
      - {series: 'aqueduct_snapshots_sent_total{job="aqueduct",instance="n1"}', values: 0+1x60}
      - {series: 'aqueduct_snapshots_sent_total{job="aqueduct-quiet",instance="n1"}', values: 5x40 6x20}
    alert_rule_test:
      - alertname: AqueductSnapshotsRepeated
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "n1 sends snapshots again and again"
              runbook: docs/operate/alerts.md#aqueductsnapshotsrepeated
  - name: AqueductLeaderOverloaded
    interval: 1m
    input_series:
      - {series: 'aqueduct_leader_overloaded{job="aqueduct",instance="n1",cause="sync"}', values: 1x60}
      - {series: 'aqueduct_leader_overloaded{job="aqueduct-quiet",instance="n1",cause="sync"}', values: 0x60}
    alert_rule_test:
      - alertname: AqueductLeaderOverloaded
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n1, cause: sync}
            exp_annotations:
              summary: "The leader n1 is overloaded (sync) and stays"
              runbook: docs/operate/alerts.md#aqueductleaderoverloaded
  - name: AqueductOverloadHandover
    interval: 1m
    input_series:
      - {series: 'aqueduct_overload_handovers_total{job="aqueduct",instance="n1",cause="sync"}', values: 5x40 6x20}
      - {series: 'aqueduct_overload_handovers_total{job="aqueduct-quiet",instance="n1",cause="sync"}', values: 5x60}
    alert_rule_test:
      - alertname: AqueductOverloadHandover
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n1, cause: sync}
            exp_annotations:
              summary: "n1 was overloaded (sync) and handed over"
              runbook: docs/operate/alerts.md#aqueductoverloadhandover
  - name: AqueductClockWrong and AqueductClusterTimeWrong
    interval: 1m
    input_series:
      - {series: 'aqueduct_clock_offset_seconds{job="aqueduct",instance="n1"}', values: 0x60}
      - {series: 'aqueduct_clock_offset_seconds{job="aqueduct",instance="n2"}', values: 0x60}
      - {series: 'aqueduct_clock_offset_seconds{job="aqueduct",instance="n3"}', values: -60x60}
      - {series: 'aqueduct_clock_offset_seconds{job="aqueduct-ahead",instance="n1"}', values: -7200x60}
      - {series: 'aqueduct_clock_offset_seconds{job="aqueduct-ahead",instance="n2"}', values: -7201x60}
      - {series: 'aqueduct_clock_offset_seconds{job="aqueduct-ahead",instance="n3"}', values: -7200x60}
      - {series: 'aqueduct_clock_offset_seconds{job="aqueduct-behind",instance="n1"}', values: 90x60}
      - {series: 'aqueduct_clock_offset_seconds{job="aqueduct-quiet",instance="n1"}', values: 0x60}
      - {series: 'aqueduct_clock_offset_seconds{job="aqueduct-quiet",instance="n2"}', values: 3x60}
      - {series: 'aqueduct_clock_offset_seconds{job="aqueduct-quiet",instance="n3"}', values: -2x60}
    alert_rule_test:
      - alertname: AqueductClockWrong
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n3}
            exp_annotations:
              summary: "The clock of n3 differs from those of the other nodes"
              runbook: docs/operate/alerts.md#aqueductclockwrong
      - alertname: AqueductClusterTimeWrong
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct-ahead}
            exp_annotations:
              summary: "The time of aqueduct-ahead is 2h 0m 0s off the clocks of all its nodes"
              runbook: docs/operate/alerts.md#aqueductclustertimewrong
          - exp_labels: {severity: warning, job: aqueduct-behind}
            exp_annotations:
              summary: "The time of aqueduct-behind is 1m 30s off the clocks of all its nodes"
              runbook: docs/operate/alerts.md#aqueductclustertimewrong
  - name: AqueductDiskLow
    interval: 1m
    input_series:
      - {series: 'aqueduct_disk_free_bytes{job="aqueduct",instance="n1"}', values: 900x60}
      - {series: 'aqueduct_disk_floor_bytes{job="aqueduct",instance="n1"}', values: 500x60}
      - {series: 'aqueduct_disk_free_bytes{job="aqueduct-quiet",instance="n1"}', values: 1100x60}
      - {series: 'aqueduct_disk_floor_bytes{job="aqueduct-quiet",instance="n1"}', values: 500x60}
    alert_rule_test:
      - alertname: AqueductDiskLow
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "The free space of n1 nears its floor"
              runbook: docs/operate/alerts.md#aqueductdisklow
  - name: AqueductDiskShort
    interval: 1m
    input_series:
      - {series: 'aqueduct_disk_short{job="aqueduct",instance="n1"}', values: 1x60}
      - {series: 'aqueduct_disk_short{job="aqueduct-quiet",instance="n1"}', values: 0x60}
    alert_rule_test:
      - alertname: AqueductDiskShort
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "n1 has too little disk space"
              runbook: docs/operate/alerts.md#aqueductdiskshort
  - name: AqueductPublishesRefused
    interval: 1m
    input_series:
      - {series: 'aqueduct_publishes_refused{job="aqueduct",instance="n1"}', values: 1x60}
      - {series: 'aqueduct_publishes_refused{job="aqueduct-quiet",instance="n1"}', values: 0x60}
    alert_rule_test:
      - alertname: AqueductPublishesRefused
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "n1 refuses publishes for want of disk space on a majority"
              runbook: docs/operate/alerts.md#aqueductpublishesrefused
  - name: AqueductMemoryLow
    interval: 1m
    input_series:
      - {series: 'aqueduct_memory_used_bytes{job="aqueduct",instance="n1"}', values: 90x60}
      - {series: 'aqueduct_memory_threshold_bytes{job="aqueduct",instance="n1"}', values: 100x60}
      - {series: 'aqueduct_memory_used_bytes{job="aqueduct-quiet",instance="n1"}', values: 90x60}
      - {series: 'aqueduct_memory_threshold_bytes{job="aqueduct-quiet",instance="n1"}', values: 0x60}
    alert_rule_test:
      - alertname: AqueductMemoryLow
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "The memory of n1 nears the use at which publishes stop"
              runbook: docs/operate/alerts.md#aqueductmemorylow
  - name: AqueductMemoryShort
    interval: 1m
    input_series:
      - {series: 'aqueduct_memory_short{job="aqueduct",instance="n1"}', values: 1x60}
      - {series: 'aqueduct_memory_short{job="aqueduct-quiet",instance="n1"}', values: 0x60}
    alert_rule_test:
      - alertname: AqueductMemoryShort
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "n1 is short of memory, so publishes are refused"
              runbook: docs/operate/alerts.md#aqueductmemoryshort
  - name: AqueductDamageFound
    interval: 1m
    input_series:
      - {series: 'aqueduct_damage_found_total{job="aqueduct",instance="n1"}', values: 5x40 6x20}
      - {series: 'aqueduct_damage_found_total{job="aqueduct-quiet",instance="n1"}', values: 5x60}
    alert_rule_test:
      - alertname: AqueductDamageFound
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "The disk of n1 returned other bytes than were written"
              runbook: docs/operate/alerts.md#aqueductdamagefound
  - name: AqueductEventsDamaged
    interval: 1m
    input_series:
      - {series: 'aqueduct_damaged_events{job="aqueduct",instance="n1"}', values: 1x60}
      - {series: 'aqueduct_damaged_events{job="aqueduct-quiet",instance="n1"}', values: 0x60}
    alert_rule_test:
      - alertname: AqueductEventsDamaged
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "n1 has damaged events that no member could replace"
              runbook: docs/operate/alerts.md#aqueducteventsdamaged
  # The cluster is released after ten minutes.
  - name: AqueductClusterHeld
    interval: 1m
    input_series:
      - {series: 'aqueduct_cluster_held{job="aqueduct",instance="n1"}', values: 1x10 0x10}
      - {series: 'aqueduct_cluster_held{job="aqueduct",instance="n2"}', values: _x2 1x8 0x10}
      - {series: 'aqueduct_cluster_held{job="aqueduct-quiet",instance="n1"}', values: 0x20}
    alert_rule_test:
      - {alertname: AqueductClusterHeld, eval_time: 4m}
      - alertname: AqueductClusterHeld
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct}
            exp_annotations:
              summary: "aqueduct was restored or recovered, and refuses its users until it is released"
              runbook: docs/operate/alerts.md#aqueductclusterheld
      - {alertname: AqueductClusterHeld, eval_time: 13m}
  # The archiver stops at the start. No node leads at minute 11, n2 leads after that, and the
  # archive is current again from minute 21 on.
  - name: AqueductArchiveLate
    interval: 1m
    input_series:
      - {series: 'aqueduct_archive_lag_seconds{job="aqueduct",instance="n1",archive="s3://b/p"}', values: 0+60x10 stale}
      - {series: 'aqueduct_archive_lag_seconds{job="aqueduct",instance="n2",archive="s3://b/p"}', values: _x12 720+60x8 5x30}
      - {series: 'aqueduct_archive_lag_seconds{job="aqueduct-quiet",instance="n1",archive="s3://b/p"}', values: 290x60}
    alert_rule_test:
      - {alertname: AqueductArchiveLate, eval_time: 4m}
      - alertname: AqueductArchiveLate
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, archive: "s3://b/p"}
            exp_annotations:
              summary: "The archive s3://b/p is 5m 0s behind"
              runbook: docs/operate/alerts.md#aqueductarchivelate
      - alertname: AqueductArchiveLate
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, archive: "s3://b/p"}
            exp_annotations:
              summary: "The archive s3://b/p is 10m 0s behind"
              runbook: docs/operate/alerts.md#aqueductarchivelate
      - alertname: AqueductArchiveLate
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, archive: "s3://b/p"}
            exp_annotations:
              summary: "The archive s3://b/p is 12m 0s behind"
              runbook: docs/operate/alerts.md#aqueductarchivelate
      - {alertname: AqueductArchiveLate, eval_time: 23m}
  # Pruning fails until minute 40, and the leader changes at minute 11.
  - name: AqueductArchiveNotPruned
    interval: 1m
    input_series:
      - {series: 'aqueduct_archive_pruning_failing{job="aqueduct",instance="n1",archive="s3://b/p"}', values: 1x10 stale}
      - {series: 'aqueduct_archive_pruning_failing{job="aqueduct",instance="n2",archive="s3://b/p"}', values: _x12 1x28 0x20}
      - {series: 'aqueduct_archive_pruning_failing{job="aqueduct-quiet",instance="n1",archive="s3://b/p"}', values: 1x20 0x40}
    alert_rule_test:
      - {alertname: AqueductArchiveNotPruned, eval_time: 29m}
      - alertname: AqueductArchiveNotPruned
        eval_time: 31m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, archive: "s3://b/p"}
            exp_annotations:
              summary: "The archive s3://b/p is not pruned, so erased events stay in it"
              runbook: docs/operate/alerts.md#aqueductarchivenotpruned
      - {alertname: AqueductArchiveNotPruned, eval_time: 44m}
  - name: AqueductBacklogGrowing
    interval: 1m
    input_series:
      - {series: 'aqueduct_pending{job="aqueduct",instance="n1",channel="orders",consumer="billing"}', values: 0+10x60}
      - {series: 'aqueduct_pending{job="aqueduct-quiet",instance="n1",channel="orders",consumer="billing"}', values: 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300 0 900 300}
    alert_rule_test:
      - alertname: AqueductBacklogGrowing
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: orders, consumer: billing}
            exp_annotations:
              summary: "The backlog of orders/billing keeps growing"
              runbook: docs/operate/alerts.md#aqueductbackloggrowing
  - name: AqueductOldestEventLate
    interval: 1m
    input_series:
      - {series: 'aqueduct_oldest_due_seconds{job="aqueduct",instance="n1",channel="orders",consumer="billing"}', values: 0+60x60}
      - {series: 'aqueduct_oldest_due_seconds{job="aqueduct-quiet",instance="n1",channel="orders",consumer="billing"}', values: 800x60}
    alert_rule_test:
      - alertname: AqueductOldestEventLate
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: orders, consumer: billing}
            exp_annotations:
              summary: "An event of orders/billing has been due for over 15 minutes"
              runbook: docs/operate/alerts.md#aqueductoldesteventlate
  - name: AqueductJobStuck
    interval: 1m
    input_series:
      # The leader changes, and one scrape finds none.
      - {series: 'aqueduct_longest_running_seconds{job="aqueduct",instance="n1",channel="orders",consumer="billing"}', values: 0+60x43 stale}
      - {series: 'aqueduct_longest_running_seconds{job="aqueduct",instance="n2",channel="orders",consumer="billing"}', values: _x45 2700+60x15}
      - {series: 'aqueduct_longest_running_seconds{job="aqueduct-quiet",instance="n1",channel="orders",consumer="billing"}', values: 500x60}
    alert_rule_test:
      - alertname: AqueductJobStuck
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: orders, consumer: billing}
            exp_annotations:
              summary: "A job of orders/billing has run for over 10 minutes"
              runbook: docs/operate/alerts.md#aqueductjobstuck
  - name: AqueductJobsFailing
    interval: 1m
    input_series:
      # The leader changes, and one scrape finds none.
      - {series: 'aqueduct_failed_attempts_total{job="aqueduct",instance="n1",channel="orders",consumer="billing"}', values: 0+20x41 stale}
      - {series: 'aqueduct_failed_attempts_total{job="aqueduct",instance="n2",channel="orders",consumer="billing"}', values: _x43 860+20x17}
      - {series: 'aqueduct_settled_total{job="aqueduct",instance="n1",channel="orders",consumer="billing",outcome="acked"}', values: 0+100x60}
      - {series: 'aqueduct_failed_attempts_total{job="aqueduct-quiet",instance="n1",channel="orders",consumer="billing"}', values: 0+5x60}
      - {series: 'aqueduct_settled_total{job="aqueduct-quiet",instance="n1",channel="orders",consumer="billing",outcome="acked"}', values: 0+100x60}
    alert_rule_test:
      - alertname: AqueductJobsFailing
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: orders, consumer: billing}
            exp_annotations:
              summary: "orders/billing has more than one failed attempt for ten successes"
              runbook: docs/operate/alerts.md#aqueductjobsfailing
  - name: AqueductChannelNearLimit
    interval: 1m
    input_series:
      - {series: 'aqueduct_channel_limit_usage{job="aqueduct",instance="n1",channel="orders",limit="max_queue_length"}', values: 0.9x60}
      - {series: 'aqueduct_channel_limit_usage{job="aqueduct-quiet",instance="n1",channel="orders",limit="max_queue_length"}', values: 0.7x60}
    alert_rule_test:
      - alertname: AqueductChannelNearLimit
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: orders, limit: max_queue_length}
            exp_annotations:
              summary: "orders uses over 80 % of its limit max_queue_length"
              runbook: docs/operate/alerts.md#aqueductchannelnearlimit
  - name: AqueductClusterNearLimit
    interval: 1m
    input_series:
      - {series: 'aqueduct_cluster_limit_usage{job="aqueduct",instance="n1",limit="lanes"}', values: 0.9x60}
      - {series: 'aqueduct_cluster_limit_usage{job="aqueduct-quiet",instance="n1",limit="lanes"}', values: 0.7x60}
    alert_rule_test:
      - alertname: AqueductClusterNearLimit
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, limit: lanes}
            exp_annotations:
              summary: "The cluster uses over 80 % of its limit on lanes"
              runbook: docs/operate/alerts.md#aqueductclusternearlimit
  - name: AqueductChannelNearlyFull
    interval: 1m
    input_series:
      - {series: 'aqueduct_pending_bytes{job="aqueduct",instance="n1",channel="orders"}', values: 90x60}
      - {series: 'aqueduct_max_queue_bytes{job="aqueduct",instance="n1",channel="orders"}', values: 100x60}
      - {series: 'aqueduct_pending_bytes{job="aqueduct-quiet",instance="n1",channel="orders"}', values: 70x60}
      - {series: 'aqueduct_max_queue_bytes{job="aqueduct-quiet",instance="n1",channel="orders"}', values: 100x60}
      - {series: 'aqueduct_pending_bytes{job="aqueduct-quiet",instance="n1",channel="replayed"}', values: 970x60}
      - {series: 'aqueduct_replay_allowance_bytes{job="aqueduct-quiet",instance="n1",channel="replayed"}', values: 900x60}
      - {series: 'aqueduct_max_queue_bytes{job="aqueduct-quiet",instance="n1",channel="replayed"}', values: 100x60}
    alert_rule_test:
      - alertname: AqueductChannelNearlyFull
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: orders}
            exp_annotations:
              summary: "orders is over 80 % full"
              runbook: docs/operate/alerts.md#aqueductchannelnearlyfull
  - name: AqueductEventsDeadLettered
    interval: 1m
    input_series:
      - {series: 'aqueduct_settled_total{job="aqueduct",instance="n1",channel="orders",consumer="billing",outcome="dead_lettered"}', values: 5x40 6x20}
      - {series: 'aqueduct_settled_total{job="aqueduct",instance="n1",channel="orders",consumer="billing",outcome="acked"}', values: 0+9x60}
      - {series: 'aqueduct_settled_total{job="aqueduct-quiet",instance="n1",channel="orders",consumer="billing",outcome="dead_lettered"}', values: 5x39 stale 2 5x19}
      - {series: 'aqueduct_settled_total{job="aqueduct-quiet",instance="n1",channel="orders",consumer="billing",outcome="acked"}', values: 0+9x60}
    alert_rule_test:
      - alertname: AqueductEventsDeadLettered
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: orders, consumer: billing}
            exp_annotations:
              summary: "orders/billing gave up events"
              runbook: docs/operate/alerts.md#aqueducteventsdeadlettered
  - name: AqueductEventsDeadLettered counts a new series from 0, and no old one
    interval: 1m
    input_series:
      - {series: 'aqueduct_settled_total{job="aqueduct",instance="n1",channel="orders",consumer="billing",outcome="dead_lettered"}', values: _x41 1x19}
      - {series: 'aqueduct_leader{job="aqueduct",instance="n1"}', values: 1x60}
      - {series: 'aqueduct_metrics_proxies_omitted{job="aqueduct",instance="n1"}', values: 0x60}
      - {series: 'aqueduct_settled_total{job="aqueduct-unscraped",instance="n1",channel="orders",consumer="billing",outcome="dead_lettered"}', values: 5x20 _x20 5x19}
      - {series: 'aqueduct_leader{job="aqueduct-unscraped",instance="n1"}', values: 1x20 _x20 1x19}
      - {series: 'aqueduct_metrics_proxies_omitted{job="aqueduct-unscraped",instance="n1"}', values: 0x20 _x20 0x19}
      - {series: 'aqueduct_settled_total{job="aqueduct-failover",instance="n1",channel="orders",consumer="billing",outcome="dead_lettered"}', values: 5x39 stale}
      - {series: 'aqueduct_leader{job="aqueduct-failover",instance="n1"}', values: 1x39 stale}
      - {series: 'aqueduct_metrics_proxies_omitted{job="aqueduct-failover",instance="n1"}', values: 0x39 stale}
      - {series: 'aqueduct_settled_total{job="aqueduct-failover",instance="n2",channel="orders",consumer="billing",outcome="dead_lettered"}', values: _x41 5x19}
      - {series: 'aqueduct_leader{job="aqueduct-failover",instance="n2"}', values: 0x40 1x19}
      - {series: 'aqueduct_metrics_proxies_omitted{job="aqueduct-failover",instance="n2"}', values: 0x60}
      - {series: 'aqueduct_settled_total{job="aqueduct-restarted",instance="n1",channel="orders",consumer="billing",outcome="dead_lettered"}', values: 5x30 stale _x9 5x19}
      - {series: 'aqueduct_leader{job="aqueduct-restarted",instance="n1"}', values: 1x30 0x9 1x19}
      - {series: 'aqueduct_metrics_proxies_omitted{job="aqueduct-restarted",instance="n1"}', values: 0x60}
      - {series: 'aqueduct_settled_total{job="aqueduct-omitted",instance="n1",channel="orders",consumer="billing",outcome="dead_lettered"}', values: _x41 5x19}
      - {series: 'aqueduct_leader{job="aqueduct-omitted",instance="n1"}', values: 1x60}
      - {series: 'aqueduct_metrics_proxies_omitted{job="aqueduct-omitted",instance="n1"}', values: 1x40 0x19}
    alert_rule_test:
      - alertname: AqueductEventsDeadLettered
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: orders, consumer: billing}
            exp_annotations:
              summary: "orders/billing gave up events"
              runbook: docs/operate/alerts.md#aqueducteventsdeadlettered
      - {alertname: AqueductEventsDeadLettered, eval_time: 52m, exp_alerts: []}
  - name: AqueductDeadLettersWaiting
    interval: 1m
    input_series:
      - {series: 'aqueduct_dead_letters{job="aqueduct",instance="n1",channel="orders.dead"}', values: 1x60}
      - {series: 'aqueduct_dead_letters{job="aqueduct-quiet",instance="n1",channel="orders.dead"}', values: 0x30 2x30}
    alert_rule_test:
      - alertname: AqueductDeadLettersWaiting
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: orders.dead}
            exp_annotations:
              summary: "orders.dead has dead letters"
              runbook: docs/operate/alerts.md#aqueductdeadletterswaiting
  - name: AqueductDeadLettersFull
    interval: 1m
    input_series:
      - {series: 'aqueduct_spent_jobs{job="aqueduct",instance="n1",channel="orders"}', values: 0x40 7x20}
      - {series: 'aqueduct_spent_jobs{job="aqueduct-quiet",instance="n1",channel="orders"}', values: 0x60}
    alert_rule_test:
      - alertname: AqueductDeadLettersFull
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct, channel: orders}
            exp_annotations:
              summary: "orders has no room for more dead letters"
              runbook: docs/operate/alerts.md#aqueductdeadlettersfull
  - name: AqueductDeadLettersPushedOut
    interval: 1m
    input_series:
      - {series: 'aqueduct_dead_letters_pushed_out_total{job="aqueduct",instance="n1",channel="orders.dead"}', values: 5x40 6x20}
      - {series: 'aqueduct_dead_letters_pushed_out_total{job="aqueduct-quiet",instance="n1",channel="orders.dead"}', values: 5x60}
      - {series: 'aqueduct_dead_letters_pushed_out_total{job="aqueduct",instance="n1",channel="mails.dead"}', values: 5x40 6x20}
      - {series: 'aqueduct_dead_letters_kept_until_acked{job="aqueduct",instance="n1",channel="mails.dead"}', values: 1x60}
    alert_rule_test:
      - alertname: AqueductDeadLettersPushedOut
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct, channel: orders.dead}
            exp_annotations:
              summary: "orders.dead lost letters that nobody looked at"
              runbook: docs/operate/alerts.md#aqueductdeadletterspushedout
  - name: AqueductDeadLettersPushedOut counts a new series from 0, and no old one
    interval: 1m
    input_series:
      - {series: 'aqueduct_dead_letters_pushed_out_total{job="aqueduct",instance="n1",channel="orders.dead"}', values: _x41 1x19}
      - {series: 'aqueduct_leader{job="aqueduct",instance="n1"}', values: 1x60}
      - {series: 'aqueduct_dead_letters_pushed_out_total{job="aqueduct-unscraped",instance="n1",channel="orders.dead"}', values: 5x20 _x20 5x19}
      - {series: 'aqueduct_leader{job="aqueduct-unscraped",instance="n1"}', values: 1x20 _x20 1x19}
      - {series: 'aqueduct_dead_letters_pushed_out_total{job="aqueduct-failover",instance="n1",channel="orders.dead"}', values: 5x39 stale}
      - {series: 'aqueduct_leader{job="aqueduct-failover",instance="n1"}', values: 1x39 stale}
      - {series: 'aqueduct_dead_letters_pushed_out_total{job="aqueduct-failover",instance="n2",channel="orders.dead"}', values: _x41 5x19}
      - {series: 'aqueduct_leader{job="aqueduct-failover",instance="n2"}', values: 0x40 1x19}
    alert_rule_test:
      - alertname: AqueductDeadLettersPushedOut
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct, channel: orders.dead}
            exp_annotations:
              summary: "orders.dead lost letters that nobody looked at"
              runbook: docs/operate/alerts.md#aqueductdeadletterspushedout
      - {alertname: AqueductDeadLettersPushedOut, eval_time: 52m, exp_alerts: []}
  - name: AqueductProxiesExpired
    interval: 1m
    input_series:
      - {series: 'aqueduct_proxies_expired_total{job="aqueduct",instance="n1",channel="orders"}', values: 5x40 6x20}
      - {series: 'aqueduct_proxies_expired_total{job="aqueduct-quiet",instance="n1",channel="orders"}', values: 5x60}
    alert_rule_test:
      - alertname: AqueductProxiesExpired
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: info, job: aqueduct, channel: orders}
            exp_annotations:
              summary: "orders deleted proxies that had no client for too long"
              runbook: docs/operate/alerts.md#aqueductproxiesexpired
  - name: AqueductProxiesExpired counts a new series from 0, and no old one
    interval: 1m
    input_series:
      - {series: 'aqueduct_proxies_expired_total{job="aqueduct",instance="n1",channel="orders"}', values: _x41 1x19}
      - {series: 'aqueduct_leader{job="aqueduct",instance="n1"}', values: 1x60}
      - {series: 'aqueduct_proxies_expired_total{job="aqueduct-unscraped",instance="n1",channel="orders"}', values: 5x20 _x20 5x19}
      - {series: 'aqueduct_leader{job="aqueduct-unscraped",instance="n1"}', values: 1x20 _x20 1x19}
      - {series: 'aqueduct_proxies_expired_total{job="aqueduct-failover",instance="n1",channel="orders"}', values: 5x39 stale}
      - {series: 'aqueduct_leader{job="aqueduct-failover",instance="n1"}', values: 1x39 stale}
      - {series: 'aqueduct_proxies_expired_total{job="aqueduct-failover",instance="n2",channel="orders"}', values: _x41 5x19}
      - {series: 'aqueduct_leader{job="aqueduct-failover",instance="n2"}', values: 0x40 1x19}
    alert_rule_test:
      - alertname: AqueductProxiesExpired
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: info, job: aqueduct, channel: orders}
            exp_annotations:
              summary: "orders deleted proxies that had no client for too long"
              runbook: docs/operate/alerts.md#aqueductproxiesexpired
      - {alertname: AqueductProxiesExpired, eval_time: 52m, exp_alerts: []}
  - name: AqueductNoInterest
    interval: 1m
    input_series:
      - {series: 'aqueduct_no_interest_total{job="aqueduct",instance="n1",channel="orders"}', values: 5x40 6x20}
      - {series: 'aqueduct_no_interest_total{job="aqueduct-quiet",instance="n1",channel="orders"}', values: 5x60}
      - {series: 'aqueduct_no_interest_total{job="aqueduct",instance="n1",channel="results"}', values: 5x40 6x20}
      - {series: 'aqueduct_needs_no_proxy{job="aqueduct",instance="n1",channel="results"}', values: 1x60}
    alert_rule_test:
      - alertname: AqueductNoInterest
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: info, job: aqueduct, channel: orders}
            exp_annotations:
              summary: "orders accepts events while it has no durable consumer"
              runbook: docs/operate/alerts.md#aqueductnointerest
  - name: AqueductNoInterest counts a new series from 0, and no old one
    interval: 1m
    input_series:
      - {series: 'aqueduct_no_interest_total{job="aqueduct",instance="n1",channel="orders"}', values: _x41 1x19}
      - {series: 'aqueduct_leader{job="aqueduct",instance="n1"}', values: 1x60}
      - {series: 'aqueduct_no_interest_total{job="aqueduct-unscraped",instance="n1",channel="orders"}', values: 5x20 _x20 5x19}
      - {series: 'aqueduct_leader{job="aqueduct-unscraped",instance="n1"}', values: 1x20 _x20 1x19}
      - {series: 'aqueduct_no_interest_total{job="aqueduct-failover",instance="n1",channel="orders"}', values: 5x39 stale}
      - {series: 'aqueduct_leader{job="aqueduct-failover",instance="n1"}', values: 1x39 stale}
      - {series: 'aqueduct_no_interest_total{job="aqueduct-failover",instance="n2",channel="orders"}', values: _x41 5x19}
      - {series: 'aqueduct_leader{job="aqueduct-failover",instance="n2"}', values: 0x40 1x19}
    alert_rule_test:
      - alertname: AqueductNoInterest
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: info, job: aqueduct, channel: orders}
            exp_annotations:
              summary: "orders accepts events while it has no durable consumer"
              runbook: docs/operate/alerts.md#aqueductnointerest
      - {alertname: AqueductNoInterest, eval_time: 52m, exp_alerts: []}
  - name: AqueductDedupIdsForgotten
    interval: 1m
    input_series:
      - {series: 'aqueduct_dedup_ids_forgotten_early_total{job="aqueduct",instance="n1",channel="orders"}', values: 5x40 6x20}
      - {series: 'aqueduct_dedup_ids_forgotten_early_total{job="aqueduct-quiet",instance="n1",channel="orders"}', values: 5x60}
    alert_rule_test:
      - alertname: AqueductDedupIdsForgotten
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: orders}
            exp_annotations:
              summary: "orders forgets ids within its dedup_window"
              runbook: docs/operate/alerts.md#aqueductdedupidsforgotten
  - name: AqueductProxiesOmitted
    interval: 1m
    input_series:
      - {series: 'aqueduct_metrics_proxies_omitted{job="aqueduct",instance="n1"}', values: 1x60}
      - {series: 'aqueduct_metrics_proxies_omitted{job="aqueduct-quiet",instance="n1"}', values: 0x60}
    alert_rule_test:
      - alertname: AqueductProxiesOmitted
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: info, job: aqueduct}
            exp_annotations:
              summary: "aqueduct has more proxies than metrics_proxies_max"
              runbook: docs/operate/alerts.md#aqueductproxiesomitted
  - name: AqueductFilterErrors
    interval: 1m
    input_series:
      - {series: 'aqueduct_filter_errors_total{job="aqueduct",instance="n1",channel="orders",consumer="billing"}', values: 5x40 6x20}
      - {series: 'aqueduct_filter_errors_total{job="aqueduct-quiet",instance="n1",channel="orders",consumer="billing"}', values: 5x60}
    alert_rule_test:
      - alertname: AqueductFilterErrors
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: orders, consumer: billing}
            exp_annotations:
              summary: "The filter of orders/billing fails for some events"
              runbook: docs/operate/alerts.md#aqueductfiltererrors
  - name: AqueductFilterErrors counts a new series from 0, and no old one
    interval: 1m
    input_series:
      - {series: 'aqueduct_filter_errors_total{job="aqueduct",instance="n1",channel="orders",consumer="billing"}', values: _x41 1x19}
      - {series: 'aqueduct_leader{job="aqueduct",instance="n1"}', values: 1x60}
      - {series: 'aqueduct_metrics_proxies_omitted{job="aqueduct",instance="n1"}', values: 0x60}
      - {series: 'aqueduct_filter_errors_total{job="aqueduct-unscraped",instance="n1",channel="orders",consumer="billing"}', values: 5x20 _x20 5x19}
      - {series: 'aqueduct_leader{job="aqueduct-unscraped",instance="n1"}', values: 1x20 _x20 1x19}
      - {series: 'aqueduct_metrics_proxies_omitted{job="aqueduct-unscraped",instance="n1"}', values: 0x20 _x20 0x19}
      - {series: 'aqueduct_filter_errors_total{job="aqueduct-failover",instance="n1",channel="orders",consumer="billing"}', values: 5x39 stale}
      - {series: 'aqueduct_leader{job="aqueduct-failover",instance="n1"}', values: 1x39 stale}
      - {series: 'aqueduct_metrics_proxies_omitted{job="aqueduct-failover",instance="n1"}', values: 0x39 stale}
      - {series: 'aqueduct_filter_errors_total{job="aqueduct-failover",instance="n2",channel="orders",consumer="billing"}', values: _x41 5x19}
      - {series: 'aqueduct_leader{job="aqueduct-failover",instance="n2"}', values: 0x40 1x19}
      - {series: 'aqueduct_metrics_proxies_omitted{job="aqueduct-failover",instance="n2"}', values: 0x60}
      - {series: 'aqueduct_filter_errors_total{job="aqueduct-omitted",instance="n1",channel="orders",consumer="billing"}', values: _x41 5x19}
      - {series: 'aqueduct_leader{job="aqueduct-omitted",instance="n1"}', values: 1x60}
      - {series: 'aqueduct_metrics_proxies_omitted{job="aqueduct-omitted",instance="n1"}', values: 1x40 0x19}
    alert_rule_test:
      - alertname: AqueductFilterErrors
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: orders, consumer: billing}
            exp_annotations:
              summary: "The filter of orders/billing fails for some events"
              runbook: docs/operate/alerts.md#aqueductfiltererrors
      - {alertname: AqueductFilterErrors, eval_time: 52m, exp_alerts: []}
  - name: AqueductSubscriberFilterErrors
    interval: 1m
    input_series:
      - {series: 'aqueduct_subscriber_filter_errors_total{job="aqueduct",instance="n1",channel="orders"}', values: _x41 1x19}
      - {series: 'aqueduct_subscriber_filter_errors_total{job="aqueduct-quiet",instance="n1",channel="orders"}', values: 5x60}
    alert_rule_test:
      - alertname: AqueductSubscriberFilterErrors
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: orders}
            exp_annotations:
              summary: "Filters of plain subscribers of orders fail for some events"
              runbook: docs/operate/alerts.md#aqueductsubscriberfiltererrors
  - name: AqueductFilterBehind
    interval: 1m
    input_series:
      - {series: 'aqueduct_filter_unevaluated{job="aqueduct",instance="n1",channel="orders",consumer="billing"}', values: 0+10x60}
      - {series: 'aqueduct_filter_unevaluated{job="aqueduct-quiet",instance="n1",channel="orders",consumer="billing"}', values: 5x60}
    alert_rule_test:
      - alertname: AqueductFilterBehind
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: orders, consumer: billing}
            exp_annotations:
              summary: "The filter of orders/billing does not keep up"
              runbook: docs/operate/alerts.md#aqueductfilterbehind
  - name: AqueductBridgeStopped
    interval: 1m
    input_series:
      - {series: 'aqueduct_bridge_running{job="aqueduct",instance="n1",bridge="hub"}', values: 0x60}
      - {series: 'aqueduct_bridge_running{job="aqueduct-quiet",instance="n1",bridge="hub"}', values: 1x60}
    alert_rule_test:
      - alertname: AqueductBridgeStopped
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, bridge: hub}
            exp_annotations:
              summary: "The bridge hub does not run"
              runbook: docs/operate/alerts.md#aqueductbridgestopped
  - name: AqueductBridgeLagging
    interval: 1m
    input_series:
      - {series: 'aqueduct_bridge_lag_seconds{job="aqueduct",instance="n1",bridge="hub"}', values: 0+60x60}
      - {series: 'aqueduct_bridge_lag_seconds{job="aqueduct-quiet",instance="n1",bridge="hub"}', values: 5x60}
    alert_rule_test:
      - alertname: AqueductBridgeLagging
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, bridge: hub}
            exp_annotations:
              summary: "Events wait for the bridge hub for over 5 minutes"
              runbook: docs/operate/alerts.md#aqueductbridgelagging
  - name: AqueductBridgeLagUnknown
    interval: 1m
    input_series:
      - {series: 'aqueduct_bridge_lag_known{job="aqueduct",instance="n1",bridge="hub"}', values: 0x60}
      - {series: 'aqueduct_bridge_lag_known{job="aqueduct-quiet",instance="n1",bridge="hub"}', values: 1x60}
      - {series: 'aqueduct_bridge_running{job="aqueduct",instance="n1",bridge="hub"}', values: 1x60}
      - {series: 'aqueduct_bridge_running{job="aqueduct-quiet",instance="n1",bridge="hub"}', values: 1x60}
    alert_rule_test:
      - alertname: AqueductBridgeLagUnknown
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, bridge: hub}
            exp_annotations:
              summary: "The other cluster of the bridge hub does not report its lag"
              runbook: docs/operate/alerts.md#aqueductbridgelagunknown
  - name: AqueductBridgeDropsEvents
    interval: 1m
    input_series:
      - {series: 'aqueduct_bridge_discarded_total{job="aqueduct",instance="n1",bridge="hub"}', values: 5x40 6x20}
      - {series: 'aqueduct_bridge_discarded_total{job="aqueduct-quiet",instance="n1",bridge="hub"}', values: 5x60}
      - {series: 'aqueduct_bridge_expired_total{job="aqueduct",instance="n1",bridge="hub"}', values: 5x60}
      - {series: 'aqueduct_bridge_expired_total{job="aqueduct-quiet",instance="n1",bridge="hub"}', values: 5x60}
      - {series: 'aqueduct_bridge_dead_lettered_total{job="aqueduct",instance="n1",bridge="hub"}', values: 5x60}
      - {series: 'aqueduct_bridge_dead_lettered_total{job="aqueduct-quiet",instance="n1",bridge="hub"}', values: 5x60}
      - {series: 'aqueduct_bridge_hops_refused_total{job="aqueduct",instance="n1",bridge="hub"}', values: 5x60}
      - {series: 'aqueduct_bridge_hops_refused_total{job="aqueduct-quiet",instance="n1",bridge="hub"}', values: 5x60}
    alert_rule_test:
      - alertname: AqueductBridgeDropsEvents
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, bridge: hub}
            exp_annotations:
              summary: "Events for the bridge hub have ended without crossing"
              runbook: docs/operate/alerts.md#aqueductbridgedropsevents
  - name: AqueductBridgeProxyLost
    interval: 1m
    input_series:
      - {series: 'aqueduct_bridge_proxies_lost_total{job="aqueduct",instance="n1",bridge="hub"}', values: 0x40 1x20}
      - {series: 'aqueduct_bridge_proxies_lost_total{job="aqueduct-quiet",instance="n1",bridge="hub"}', values: 1x60}
    alert_rule_test:
      - alertname: AqueductBridgeProxyLost
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, bridge: hub}
            exp_annotations:
              summary: "An import of the bridge hub found its proxy gone: events may be missing"
              runbook: docs/operate/alerts.md#aqueductbridgeproxylost
  - name: AqueductMemberSilent
    interval: 1m
    input_series:
      - {series: 'aqueduct_member_last_contact_seconds{job="aqueduct",instance="n1",member="eu"}', values: 0+60x60}
      - {series: 'aqueduct_member_last_contact_seconds{job="aqueduct-quiet",instance="n1",member="eu"}', values: 5x60}
    alert_rule_test:
      - alertname: AqueductMemberSilent
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, member: eu}
            exp_annotations:
              summary: "The member cluster eu has not reported for 5 minutes"
              runbook: docs/operate/alerts.md#aqueductmembersilent
  - name: AqueductPoolDown
    interval: 1m
    input_series:
      - {series: 'aqueduct_pool_hosts_up{job="aqueduct",instance="n1",pool="web"}', values: 0x60}
      - {series: 'aqueduct_pool_hosts_up{job="aqueduct-quiet",instance="n1",pool="web"}', values: 1x60}
      - {series: 'aqueduct_pool_hosts_held{job="aqueduct",instance="n1",pool="web"}', values: 0x60}
      - {series: 'aqueduct_pool_hosts_held{job="aqueduct-quiet",instance="n1",pool="web"}', values: 0x60}
    alert_rule_test:
      - alertname: AqueductPoolDown
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct, pool: web}
            exp_annotations:
              summary: "The pool web has no host that is up"
              runbook: docs/operate/alerts.md#aqueductpooldown
  - name: AqueductPoolHeld
    interval: 1m
    input_series:
      - {series: 'aqueduct_pool_hosts_held{job="aqueduct",instance="n1",pool="web"}', values: 3x60}
      - {series: 'aqueduct_pool_hosts_held{job="aqueduct-quiet",instance="n1",pool="web"}', values: 0x60}
    alert_rule_test:
      - alertname: AqueductPoolHeld
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: aqueduct, pool: web}
            exp_annotations:
              summary: "The agents of the pool web are silent; its weights are held for an hour at most"
              runbook: docs/operate/alerts.md#aqueductpoolheld
  - name: AqueductBalancerStale
    interval: 1m
    input_series:
      - {series: 'aqueduct_balancer_weights_age_seconds{job="aqueduct",instance="n1",balancer="lb1"}', values: 0+60x60}
      - {series: 'aqueduct_balancer_weights_age_seconds{job="aqueduct-quiet",instance="n1",balancer="lb1"}', values: 2x60}
    alert_rule_test:
      - alertname: AqueductBalancerStale
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, balancer: lb1}
            exp_annotations:
              summary: "The balancer lb1 has stale weights"
              runbook: docs/operate/alerts.md#aqueductbalancerstale
  - name: AqueductHostNameConflict
    interval: 1m
    input_series:
      - {series: 'aqueduct_host_name_conflict{job="aqueduct",instance="n1",host="web1"}', values: 1x60}
      - {series: 'aqueduct_host_name_conflict{job="aqueduct-quiet",instance="n1",host="web1"}', values: 0x60}
    alert_rule_test:
      - alertname: AqueductHostNameConflict
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, host: web1}
            exp_annotations:
              summary: "Several agents report as the host web1"
              runbook: docs/operate/alerts.md#aqueducthostnameconflict
  - name: AqueductQuotaNearLimit
    interval: 1m
    input_series:
      - {series: 'aqueduct_quota_used{job="aqueduct",instance="n1",quota="q",resource="bytes"}', values: 90x60}
      - {series: 'aqueduct_quota_limit{job="aqueduct",instance="n1",quota="q",resource="bytes"}', values: 100x60}
      - {series: 'aqueduct_quota_used{job="aqueduct-quiet",instance="n1",quota="q",resource="bytes"}', values: 70x60}
      - {series: 'aqueduct_quota_limit{job="aqueduct-quiet",instance="n1",quota="q",resource="bytes"}', values: 100x60}
    alert_rule_test:
      - alertname: AqueductQuotaNearLimit
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, quota: q, resource: bytes}
            exp_annotations:
              summary: "Quota q uses over 80 % of its max_bytes"
              runbook: docs/operate/alerts.md#aqueductquotanearlimit
  - name: AqueductScheduleStalled
    interval: 1m
    input_series:
      - {series: 'aqueduct_schedule_stalled_seconds{job="aqueduct",instance="n1",channel="c",schedule="s",cause="overlapping"}', values: 0+60x60}
      - {series: 'aqueduct_schedule_stalled_seconds{job="aqueduct-quiet",instance="n1",channel="c",schedule="s",cause="overlapping"}', values: 30x60}
    alert_rule_test:
      - alertname: AqueductScheduleStalled
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: c, schedule: s, cause: overlapping}
            exp_annotations:
              summary: "Schedule c/s does not fire: it is overlapping"
              runbook: docs/operate/alerts.md#aqueductschedulestalled
  - name: AqueductWebhookFailing
    interval: 1m
    input_series:
      - {series: 'aqueduct_webhook_state{job="aqueduct",instance="n1",channel="c",consumer="p",state="failing"}', values: 1x60}
      - {series: 'aqueduct_webhook_state{job="aqueduct-quiet",instance="n1",channel="c",consumer="p",state="running"}', values: 1x60}
    alert_rule_test:
      - alertname: AqueductWebhookFailing
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, channel: c, consumer: p}
            exp_annotations:
              summary: "The webhook of c/p is failing or blocked"
              runbook: docs/operate/alerts.md#aqueductwebhookfailing
  - name: AqueductDatagramsDropped
    interval: 1m
    input_series:
      - {series: 'aqueduct_datagrams_dropped_total{job="aqueduct",instance="n1",reason="queue_full"}', values: 5x40 6x20}
      - {series: 'aqueduct_datagrams_dropped_total{job="aqueduct-quiet",instance="n1",reason="queue_full"}', values: 5x60}
    alert_rule_test:
      - alertname: AqueductDatagramsDropped
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n1, reason: queue_full}
            exp_annotations:
              summary: "n1 drops datagrams (queue_full)"
              runbook: docs/operate/alerts.md#aqueductdatagramsdropped
  - name: AqueductDatagramsDroppedByKernel
    interval: 1m
    input_series:
      - {series: 'aqueduct_datagrams_kernel_dropped_total{job="aqueduct",instance="n1"}', values: 5x40 6x20}
      - {series: 'aqueduct_datagrams_kernel_dropped_total{job="aqueduct-quiet",instance="n1"}', values: 5x60}
    alert_rule_test:
      - alertname: AqueductDatagramsDroppedByKernel
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "The kernel of n1 drops datagrams"
              runbook: docs/operate/alerts.md#aqueductdatagramsdroppedbykernel
  - name: AqueductHttpUnavailable
    interval: 1m
    input_series:
      - {series: 'aqueduct_http_requests_total{job="aqueduct",instance="n1",code="503"}', values: 0+5x60}
      - {series: 'aqueduct_http_requests_total{job="aqueduct",instance="n1",code="200"}', values: 0+5x60}
      - {series: 'aqueduct_http_requests_total{job="aqueduct-quiet",instance="n1",code="503"}', values: 5x40 6x20}
      - {series: 'aqueduct_http_requests_total{job="aqueduct-quiet",instance="n1",code="200"}', values: 0+5x60}
    alert_rule_test:
      - alertname: AqueductHttpUnavailable
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "n1 keeps answering with 429, 503 or 504"
              runbook: docs/operate/alerts.md#aqueducthttpunavailable
  - name: AqueductCertificateExpiring
    interval: 1m
    input_series:
      - {series: 'aqueduct_certificate_expiry_timestamp_seconds{job="aqueduct",instance="n1",setting="tls_cert_file"}', values: 2500000x60}
      - {series: 'aqueduct_certificate_expiry_timestamp_seconds{job="aqueduct-quiet",instance="n1",setting="tls_cert_file"}', values: 2700000x60}
    alert_rule_test:
      - alertname: AqueductCertificateExpiring
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n1, setting: tls_cert_file}
            exp_annotations:
              summary: "The tls_cert_file of n1 expires within 30 days"
              runbook: docs/operate/alerts.md#aqueductcertificateexpiring
  - name: AqueductTokenExpiring
    interval: 1m
    input_series:
      - {series: 'aqueduct_token_expiry_timestamp_seconds{job="aqueduct",instance="n1",user="shop",credential="token"}', values: 1200000x60}
      - {series: 'aqueduct_token_expiry_timestamp_seconds{job="aqueduct",instance="n2",user="shop",credential="token"}', values: 1200000x60}
      - {series: 'aqueduct_token_expiry_timestamp_seconds{job="aqueduct-quiet",instance="n1",user="shop",credential="token"}', values: 1220000x60}
    alert_rule_test:
      - alertname: AqueductTokenExpiring
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, user: shop, credential: token}
            exp_annotations:
              summary: "A credential of user shop expires within 14 days: token"
              runbook: docs/operate/alerts.md#aqueducttokenexpiring
  - name: AqueductIssuerKeysOld
    interval: 1m
    input_series:
      - {series: 'aqueduct_oidc_keys_age_seconds{job="aqueduct",instance="n1",issuer="company"}', values: 1200+60x60}
      - {series: 'aqueduct_oidc_keys_age_seconds{job="aqueduct-quiet",instance="n1",issuer="company"}', values: 600x60}
    alert_rule_test:
      - alertname: AqueductIssuerKeysOld
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n1, issuer: company}
            exp_annotations:
              summary: "n1 has not fetched the keys of the issuer company for an hour"
              runbook: docs/operate/alerts.md#aqueductissuerkeysold
  - name: AqueductReloadFailed
    interval: 1m
    input_series:
      - {series: 'aqueduct_last_reload_successful{job="aqueduct",instance="n1"}', values: 0x60}
      - {series: 'aqueduct_last_reload_successful{job="aqueduct-quiet",instance="n1"}', values: 1x60}
    alert_rule_test:
      - alertname: AqueductReloadFailed
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "n1 could not reload, and runs with its old files"
              runbook: docs/operate/alerts.md#aqueductreloadfailed
  - name: AqueductAccessRefused
    interval: 1m
    input_series:
      - {series: 'aqueduct_access_refusals_total{job="aqueduct",instance="n1"}', values: 0+5x60}
      - {series: 'aqueduct_access_refusals_total{job="aqueduct-quiet",instance="n1"}', values: 5x40 6x20}
    alert_rule_test:
      - alertname: AqueductAccessRefused
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: aqueduct, instance: n1}
            exp_annotations:
              summary: "n1 keeps refusing connections or requests"
              runbook: docs/operate/alerts.md#aqueductaccessrefused
