# Prometheus alert rules. docs/operate/alerts.md says what to do about each.
# Each cluster is one job, whose name begins with "aqueduct".
#
# All nodes report the replicated counts of channels and proxies, so the rules take their maximum.
# They compare it with an earlier one, because increase() would take a node that restarts from its
# snapshot for a burst. A series that the leader did not have at the earlier time counts from 0,
# unless it may have been omitted. Without a scrape of the leader at that time, it is not compared.
groups:
  - name: aqueduct-cluster
    rules:
      - alert: AqueductNodeDown
        expr: up{job=~"aqueduct.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: docs/operate/alerts.md#aqueductnodedown
      - alert: AqueductNodeOutOfService
        expr: aqueduct_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} runs and takes no part; its /readyz says why"
          runbook: docs/operate/alerts.md#aqueductnodeoutofservice
      - alert: AqueductNodeNotReady
        expr: aqueduct_ready == 0 and aqueduct_up == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs and is not ready; its /readyz says why"
          runbook: docs/operate/alerts.md#aqueductnodenotready
      # Each election interrupts a stall, so the rule does not wait for an unbroken one.
      - alert: AqueductNodeStalled
        expr: max_over_time(aqueduct_stalled[10m]) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has stalled: its disk hangs, or log entries do not arrive"
          runbook: docs/operate/alerts.md#aqueductnodestalled
      - alert: AqueductClusterHeld
        expr: max by (job) (aqueduct_cluster_held) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} was restored or recovered, and refuses its users until it is released"
          runbook: docs/operate/alerts.md#aqueductclusterheld
      - alert: AqueductNoLeader
        expr: sum by (job) (aqueduct_leader) != 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader, or more than one"
          runbook: docs/operate/alerts.md#aqueductnoleader
      # Service discovery drops the target of a pod that is gone, and its series "up" with it.
      - alert: AqueductVoterMissing
        expr: max by (job) (aqueduct_voters_missing) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} lacks {{ $value }} of its voters"
          runbook: docs/operate/alerts.md#aqueductvotermissing
      - alert: AqueductTargetsGone
        expr: count by (job) (last_over_time(aqueduct_up[1d])) unless count by (job) (up)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no scrape target left"
          runbook: docs/operate/alerts.md#aqueducttargetsgone
      - alert: AqueductStateDiffers
        expr: max by (job) (max_over_time(aqueduct_states_differing[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "The nodes of {{ $labels.job }} have different states"
          runbook: docs/operate/alerts.md#aqueductstatediffers
      - alert: AqueductSettingsDiffer
        expr: max by (job) (aqueduct_settings_differing) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The nodes of {{ $labels.job }} have different settings"
          runbook: docs/operate/alerts.md#aqueductsettingsdiffer
      - alert: AqueductNodeBehind
        expr: |
          aqueduct_applied_index
            < on (job) group_left max by (job) (aqueduct_committed_index offset 1m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks log entries that were committed a minute ago"
          runbook: docs/operate/alerts.md#aqueductnodebehind
      - alert: AqueductSnapshotsRepeated
        expr: increase(aqueduct_snapshots_sent_total[1h]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sends snapshots again and again"
          runbook: docs/operate/alerts.md#aqueductsnapshotsrepeated
      - alert: AqueductLeaderOverloaded
        expr: aqueduct_leader_overloaded == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The leader {{ $labels.instance }} is overloaded ({{ $labels.cause }}) and stays"
          runbook: docs/operate/alerts.md#aqueductleaderoverloaded
      - alert: AqueductOverloadHandover
        expr: increase(aqueduct_overload_handovers_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} was overloaded ({{ $labels.cause }}) and handed over"
          runbook: docs/operate/alerts.md#aqueductoverloadhandover
      - alert: AqueductClockWrong
        expr: |
          abs(aqueduct_clock_offset_seconds
            - on (job) group_left quantile by (job) (0.5, aqueduct_clock_offset_seconds)) > 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from those of the other nodes"
          runbook: docs/operate/alerts.md#aqueductclockwrong
      - alert: AqueductClusterTimeWrong
        expr: |
          -max by (job) (aqueduct_clock_offset_seconds) > 5
            or min by (job) (aqueduct_clock_offset_seconds) > 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The time of {{ $labels.job }} is {{ $value | humanizeDuration }} off the clocks of all its nodes"
          runbook: docs/operate/alerts.md#aqueductclustertimewrong

  - name: aqueduct-disk
    rules:
      - alert: AqueductDiskLow
        expr: aqueduct_disk_free_bytes < 2 * aqueduct_disk_floor_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The free space of {{ $labels.instance }} nears its floor"
          runbook: docs/operate/alerts.md#aqueductdisklow
      - alert: AqueductDiskShort
        expr: aqueduct_disk_short == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has too little disk space"
          runbook: docs/operate/alerts.md#aqueductdiskshort
      - alert: AqueductPublishesRefused
        expr: aqueduct_publishes_refused == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses publishes for want of disk space on a majority"
          runbook: docs/operate/alerts.md#aqueductpublishesrefused
      - alert: AqueductMemoryLow
        expr: aqueduct_memory_used_bytes > 0.8 * (aqueduct_memory_threshold_bytes > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The memory of {{ $labels.instance }} nears the use at which publishes stop"
          runbook: docs/operate/alerts.md#aqueductmemorylow
      - alert: AqueductMemoryShort
        expr: aqueduct_memory_short == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is short of memory, so publishes are refused"
          runbook: docs/operate/alerts.md#aqueductmemoryshort
      - alert: AqueductDamageFound
        expr: increase(aqueduct_damage_found_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} returned other bytes than were written"
          runbook: docs/operate/alerts.md#aqueductdamagefound
      - alert: AqueductEventsDamaged
        expr: aqueduct_damaged_events > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has damaged events that no member could replace"
          runbook: docs/operate/alerts.md#aqueducteventsdamaged

  - name: aqueduct-archives
    rules:
      # Only the leader reports the lag, so the rule looks back over a change of leader.
      - alert: AqueductArchiveLate
        expr: max by (job, archive) (max_over_time(aqueduct_archive_lag_seconds[2m])) >= 300
        labels: {severity: warning}
        annotations:
          summary: "The archive {{ $labels.archive }} is {{ $value | humanizeDuration }} behind"
          runbook: docs/operate/alerts.md#aqueductarchivelate
      - alert: AqueductArchiveNotPruned
        expr: max by (job, archive) (max_over_time(aqueduct_archive_pruning_failing[2m])) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The archive {{ $labels.archive }} is not pruned, so erased events stay in it"
          runbook: docs/operate/alerts.md#aqueductarchivenotpruned

  - name: aqueduct-channels
    rules:
      - alert: AqueductBacklogGrowing
        expr: |
          max by (job, channel, consumer) (min_over_time(aqueduct_pending[5m]))
            > max by (job, channel, consumer) (max_over_time(aqueduct_pending[5m] offset 10m))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The backlog of {{ $labels.channel }}/{{ $labels.consumer }} keeps growing"
          runbook: docs/operate/alerts.md#aqueductbackloggrowing
      # No node reports these ages during an election, which must not end the two alerts.
      - alert: AqueductOldestEventLate
        expr: max by (job, channel, consumer) (max_over_time(aqueduct_oldest_due_seconds[2m])) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An event of {{ $labels.channel }}/{{ $labels.consumer }} has been due for over 15 minutes"
          runbook: docs/operate/alerts.md#aqueductoldesteventlate
      - alert: AqueductJobStuck
        expr: max by (job, channel, consumer) (max_over_time(aqueduct_longest_running_seconds[2m])) > 600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A job of {{ $labels.channel }}/{{ $labels.consumer }} has run for over 10 minutes"
          runbook: docs/operate/alerts.md#aqueductjobstuck
      - alert: AqueductJobsFailing
        expr: |
          sum by (job, channel, consumer) (rate(aqueduct_failed_attempts_total[5m]))
            > 0.1 * max by (job, channel, consumer) (rate(aqueduct_settled_total{outcome="acked"}[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.channel }}/{{ $labels.consumer }} has more than one failed attempt for ten successes"
          runbook: docs/operate/alerts.md#aqueductjobsfailing
      - alert: AqueductChannelNearLimit
        expr: max by (job, channel, limit) (aqueduct_channel_limit_usage{limit!="max_queue_bytes"}) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.channel }} uses over 80 % of its limit {{ $labels.limit }}"
          runbook: docs/operate/alerts.md#aqueductchannelnearlimit
      - alert: AqueductClusterNearLimit
        expr: max by (job, limit) (aqueduct_cluster_limit_usage) > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The cluster uses over 80 % of its limit on {{ $labels.limit }}"
          runbook: docs/operate/alerts.md#aqueductclusternearlimit
      - alert: AqueductChannelNearlyFull
        expr: max by (job, channel) ((aqueduct_pending_bytes - aqueduct_replay_allowance_bytes or aqueduct_pending_bytes) / aqueduct_max_queue_bytes) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.channel }} is over 80 % full"
          runbook: docs/operate/alerts.md#aqueductchannelnearlyfull
      - alert: AqueductQuotaNearLimit
        expr: max by (job, quota, resource) (avg_over_time(aqueduct_quota_used[2m]) / aqueduct_quota_limit) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Quota {{ $labels.quota }} uses over 80 % of its max_{{ $labels.resource }}"
          runbook: docs/operate/alerts.md#aqueductquotanearlimit
      - alert: AqueductEventsDeadLettered
        expr: |
          max by (job, channel, consumer) (aqueduct_settled_total{outcome="dead_lettered"})
            > max by (job, channel, consumer) (
              aqueduct_settled_total{outcome="dead_lettered"} offset 10m
              or 0 * aqueduct_settled_total{outcome="dead_lettered"}
                and on (job) (aqueduct_leader offset 10m == 1 and aqueduct_metrics_proxies_omitted offset 10m == 0)
            )
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.channel }}/{{ $labels.consumer }} gave up events"
          runbook: docs/operate/alerts.md#aqueducteventsdeadlettered
      - alert: AqueductDeadLettersWaiting
        expr: max by (job, channel) (aqueduct_dead_letters) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.channel }} has dead letters"
          runbook: docs/operate/alerts.md#aqueductdeadletterswaiting
      - alert: AqueductDeadLettersFull
        expr: max by (job, channel) (aqueduct_spent_jobs) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.channel }} has no room for more dead letters"
          runbook: docs/operate/alerts.md#aqueductdeadlettersfull
      - alert: AqueductDeadLettersPushedOut
        expr: |
          max by (job, channel) (aqueduct_dead_letters_pushed_out_total)
            > max by (job, channel) (
              aqueduct_dead_letters_pushed_out_total offset 10m
              or 0 * aqueduct_dead_letters_pushed_out_total
                and on (job) aqueduct_leader offset 10m == 1
            )
            unless on (job, channel) aqueduct_dead_letters_kept_until_acked
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.channel }} lost letters that nobody looked at"
          runbook: docs/operate/alerts.md#aqueductdeadletterspushedout
      - alert: AqueductProxiesExpired
        expr: |
          max by (job, channel) (aqueduct_proxies_expired_total)
            > max by (job, channel) (
              aqueduct_proxies_expired_total offset 10m
              or 0 * aqueduct_proxies_expired_total
                and on (job) aqueduct_leader offset 10m == 1
            )
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.channel }} deleted proxies that had no client for too long"
          runbook: docs/operate/alerts.md#aqueductproxiesexpired
      - alert: AqueductNoInterest
        expr: |
          max by (job, channel) (aqueduct_no_interest_total)
            > max by (job, channel) (
              aqueduct_no_interest_total offset 10m
              or 0 * aqueduct_no_interest_total
                and on (job) aqueduct_leader offset 10m == 1
            )
            unless on (job, channel) aqueduct_needs_no_proxy
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.channel }} accepts events while it has no durable consumer"
          runbook: docs/operate/alerts.md#aqueductnointerest
      - alert: AqueductDedupIdsForgotten
        expr: max by (job, channel) (increase(aqueduct_dedup_ids_forgotten_early_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.channel }} forgets ids within its dedup_window"
          runbook: docs/operate/alerts.md#aqueductdedupidsforgotten
      - alert: AqueductProxiesOmitted
        expr: max by (job) (aqueduct_metrics_proxies_omitted) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job }} has more proxies than metrics_proxies_max"
          runbook: docs/operate/alerts.md#aqueductproxiesomitted
      - alert: AqueductScheduleStalled
        expr: max by (job, channel, schedule, cause) (aqueduct_schedule_stalled_seconds) > 600
        labels: {severity: warning}
        annotations:
          summary: "Schedule {{ $labels.channel }}/{{ $labels.schedule }} does not fire: it is {{ $labels.cause }}"
          runbook: docs/operate/alerts.md#aqueductschedulestalled

  - name: aqueduct-filters
    rules:
      - alert: AqueductFilterErrors
        expr: |
          max by (job, channel, consumer) (aqueduct_filter_errors_total)
            > max by (job, channel, consumer) (
              aqueduct_filter_errors_total offset 10m
              or 0 * aqueduct_filter_errors_total
                and on (job) (aqueduct_leader offset 10m == 1 and aqueduct_metrics_proxies_omitted offset 10m == 0)
            )
        labels: {severity: warning}
        annotations:
          summary: "The filter of {{ $labels.channel }}/{{ $labels.consumer }} fails for some events"
          runbook: docs/operate/alerts.md#aqueductfiltererrors
      - alert: AqueductSubscriberFilterErrors
        expr: |
          sum by (job, channel) (
            increase(aqueduct_subscriber_filter_errors_total[10m]) > 0
            or aqueduct_subscriber_filter_errors_total unless aqueduct_subscriber_filter_errors_total offset 10m
          )
        labels: {severity: warning}
        annotations:
          summary: "Filters of plain subscribers of {{ $labels.channel }} fail for some events"
          runbook: docs/operate/alerts.md#aqueductsubscriberfiltererrors
      - alert: AqueductFilterBehind
        expr: |
          max by (job, channel, consumer) (min_over_time(aqueduct_filter_unevaluated[5m]))
            > max by (job, channel, consumer) (max_over_time(aqueduct_filter_unevaluated[5m] offset 10m))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The filter of {{ $labels.channel }}/{{ $labels.consumer }} does not keep up"
          runbook: docs/operate/alerts.md#aqueductfilterbehind

  - name: aqueduct-adapters
    rules:
      - alert: AqueductBridgeStopped
        expr: max by (job, bridge) (aqueduct_bridge_running) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The bridge {{ $labels.bridge }} does not run"
          runbook: docs/operate/alerts.md#aqueductbridgestopped
      - alert: AqueductBridgeLagging
        expr: max by (job, bridge) (aqueduct_bridge_lag_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Events wait for the bridge {{ $labels.bridge }} for over 5 minutes"
          runbook: docs/operate/alerts.md#aqueductbridgelagging
      - alert: AqueductBridgeLagUnknown
        expr: max by (job, bridge) (aqueduct_bridge_lag_known) == 0 and max by (job, bridge) (aqueduct_bridge_running) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The other cluster of the bridge {{ $labels.bridge }} does not report its lag"
          runbook: docs/operate/alerts.md#aqueductbridgelagunknown
      - alert: AqueductBridgeDropsEvents
        expr: >-
          sum by (job, bridge) (
            increase(aqueduct_bridge_discarded_total[10m]) + increase(aqueduct_bridge_expired_total[10m])
            + increase(aqueduct_bridge_dead_lettered_total[10m]) + increase(aqueduct_bridge_hops_refused_total[10m])
          ) > 0
        labels: {severity: warning}
        annotations:
          summary: "Events for the bridge {{ $labels.bridge }} have ended without crossing"
          runbook: docs/operate/alerts.md#aqueductbridgedropsevents
      - alert: AqueductBridgeProxyLost
        expr: sum by (job, bridge) (increase(aqueduct_bridge_proxies_lost_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "An import of the bridge {{ $labels.bridge }} found its proxy gone: events may be missing"
          runbook: docs/operate/alerts.md#aqueductbridgeproxylost
      - alert: AqueductMemberSilent
        expr: min by (job, member) (aqueduct_member_last_contact_seconds) > 300
        labels: {severity: warning}
        annotations:
          summary: "The member cluster {{ $labels.member }} has not reported for 5 minutes"
          runbook: docs/operate/alerts.md#aqueductmembersilent
      - alert: AqueductPoolDown
        expr: max by (job, pool) (aqueduct_pool_hosts_up + aqueduct_pool_hosts_held) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The pool {{ $labels.pool }} has no host that is up"
          runbook: docs/operate/alerts.md#aqueductpooldown
      - alert: AqueductPoolHeld
        expr: max by (job, pool) (aqueduct_pool_hosts_held) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The agents of the pool {{ $labels.pool }} are silent; its weights are held for an hour at most"
          runbook: docs/operate/alerts.md#aqueductpoolheld
      - alert: AqueductBalancerStale
        expr: min by (job, pool, balancer) (aqueduct_balancer_weights_age_seconds) > 60
        labels: {severity: warning}
        annotations:
          summary: "The balancer {{ $labels.balancer }} has stale weights"
          runbook: docs/operate/alerts.md#aqueductbalancerstale
      - alert: AqueductHostNameConflict
        expr: max by (job, host) (aqueduct_host_name_conflict) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Several agents report as the host {{ $labels.host }}"
          runbook: docs/operate/alerts.md#aqueducthostnameconflict
      - alert: AqueductWebhookFailing
        expr: max by (job, channel, consumer) (aqueduct_webhook_state{state=~"failing|blocked"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The webhook of {{ $labels.channel }}/{{ $labels.consumer }} is failing or blocked"
          runbook: docs/operate/alerts.md#aqueductwebhookfailing
      - alert: AqueductDatagramsDropped
        expr: increase(aqueduct_datagrams_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops datagrams ({{ $labels.reason }})"
          runbook: docs/operate/alerts.md#aqueductdatagramsdropped
      - alert: AqueductDatagramsDroppedByKernel
        expr: increase(aqueduct_datagrams_kernel_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The kernel of {{ $labels.instance }} drops datagrams"
          runbook: docs/operate/alerts.md#aqueductdatagramsdroppedbykernel
      - alert: AqueductHttpUnavailable
        expr: sum by (job, instance) (rate(aqueduct_http_requests_total{code=~"429|503|504"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps answering with 429, 503 or 504"
          runbook: docs/operate/alerts.md#aqueducthttpunavailable

  - name: aqueduct-security
    rules:
      - alert: AqueductCertificateExpiring
        expr: aqueduct_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.setting }} of {{ $labels.instance }} expires within 30 days"
          runbook: docs/operate/alerts.md#aqueductcertificateexpiring
      - alert: AqueductTokenExpiring
        expr: max by (job, user, credential) (aqueduct_token_expiry_timestamp_seconds) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A credential of user {{ $labels.user }} expires within 14 days: {{ $labels.credential }}"
          runbook: docs/operate/alerts.md#aqueducttokenexpiring
      - alert: AqueductIssuerKeysOld
        expr: aqueduct_oidc_keys_age_seconds > 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not fetched the keys of the issuer {{ $labels.issuer }} for an hour"
          runbook: docs/operate/alerts.md#aqueductissuerkeysold
      - alert: AqueductReloadFailed
        expr: aqueduct_last_reload_successful == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not reload, and runs with its old files"
          runbook: docs/operate/alerts.md#aqueductreloadfailed
      - alert: AqueductAccessRefused
        expr: rate(aqueduct_access_refusals_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps refusing connections or requests"
          runbook: docs/operate/alerts.md#aqueductaccessrefused
