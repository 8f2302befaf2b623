# Alerts for Carillon. They need the job `carillon` and the label `cluster`, as prometheus.yml gives them.
# critical: pushes or terminals are affected now. warning: they soon will be, or one more failure would cause an outage.
groups:
  - name: carillon-service
    rules:
      - alert: CarillonNoLeader
        expr: max by (cluster) (up{job="carillon"}) unless on (cluster) carillon_raft_is_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has no leader"
          description: "Without a leader, no push is accepted and no terminal can connect. Start the control nodes that are down, to restore the quorum; `carillon doctor` lists them."

      - alert: CarillonSeveralLeaders
        expr: sum by (cluster) (carillon_raft_is_leader) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has several leaders"
          description: "Split brain: the nodes belong to different clusters, for example after a restore on several nodes. Run `carillon doctor` with all nodes in --api."

      - alert: CarillonNodeDown
        expr: up{job="carillon"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: "The node is down, refuses Prometheus' token, or has a certificate that Prometheus does not trust. Prometheus' targets page shows the error."

      - alert: CarillonNodeNotReady
        expr: carillon_ready == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: "The node's /readyz gives the reason. A drained node stays unready until you run `carillon cluster undrain`."

      - alert: CarillonNodeRestarts
        expr: changes(process_start_time_seconds{job="carillon"}[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps restarting"
          description: "The last lines of the node's log before each restart show why it exited."

      - alert: CarillonEdgeUnlinked
        expr: carillon_edge_link_live == 0 and on (cluster) carillon_raft_is_leader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Edge {{ $labels.instance }} cannot reach the leader"
          description: "Terminals on this edge receive no pushes. Check the edge's cluster.seeds and certificate, and that UDP reaches the control nodes' link.address."

      - alert: CarillonCallsFail
        expr: |
          sum by (cluster) (rate(carillon_api_calls_total{code=~"Unavailable|Unknown|Internal"}[5m]))
            / sum by (cluster) (rate(carillon_api_calls_total[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the API calls to {{ $labels.cluster }} fail"
          description: "These are server errors (Unavailable, Unknown, Internal). Check for leader elections and slow disks."

  - name: carillon-control-group
    rules:
      - alert: CarillonMemberUnreachable
        expr: min by (cluster, member) (carillon_member_reachable) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Control node {{ $labels.member }} does not respond to the leader"
          description: "One more failure may cost the quorum. Start or replace the node; `carillon cluster status` shows the leader's view."

      - alert: CarillonVoterCount
        expr: sum by (cluster) (carillon_member_voter) < 3 or sum by (cluster) (carillon_member_voter) % 2 == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The number of voters in cluster {{ $labels.cluster }} is {{ $value }}"
          description: "With fewer than three voters, the loss of one stops the cluster, and an even number tolerates no more failures than one less. Grow to three or five; `carillon doctor` says how."

      - alert: CarillonSettingDiffers
        expr: max by (cluster, key) (carillon_setting_fingerprint) != min by (cluster, key) (carillon_setting_fingerprint)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.key }} differs between the nodes of cluster {{ $labels.cluster }}"
          description: "Behaviour depends on which node a client reaches, or which node is the leader. `carillon doctor` lists the values. If the nodes differ on purpose, silence this alert by the label key."

      - alert: CarillonMemberBehind
        expr: max by (cluster, member) (carillon_member_lag_entries) > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Control node {{ $labels.member }} is {{ $value }} log entries behind"
          description: "Unless the node is new or was down, its disk or network is too slow for the load."

      - alert: CarillonApplyBehind
        expr: carillon_raft_index{position="committed"} - ignoring (position) carillon_raft_index{position="applied"} > 5000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not applied {{ $value }} committed entries"
          description: "Check the node's CPU and disk."

      - alert: CarillonFrequentElections
        expr: max by (cluster) (changes(carillon_raft_term[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has frequent leader elections"
          description: "Check the control nodes for disk, CPU or network stalls. If they are far apart, raise raft.election_timeout_min and raft.election_timeout_max."

      - alert: CarillonClockWrong
        expr: max by (cluster, member) (abs(carillon_member_clock_ahead_seconds)) > 2
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clock of control node {{ $labels.member }} is off by {{ $value }} s"
          description: "A node with a wrong clock is kept from leading. Correct the clock and synchronise it with NTP."

      - alert: CarillonReplicaDiffers
        expr: carillon_replica_differs == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The replica on {{ $labels.instance }} has diverged"
          description: "See \"Diverged replicas\" in docs/operate/failures.md."

      - alert: CarillonReplicaMended
        expr: increase(carillon_replica_mended_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The replica on {{ $labels.instance }} had diverged and was repaired"
          description: "Check the node's memory and disk for faults."

  - name: carillon-pushes
    rules:
      - alert: CarillonCommitsSlow
        expr: histogram_quantile(0.99, sum by (cluster, le) (rate(carillon_push_applied_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Accepting a push takes {{ $value | humanizeDuration }} (p99)"
          description: "If carillon_push_on_disk_seconds is as high, check the control nodes' disks and network. Otherwise the leader is slow to apply entries: check its CPU."

      - alert: CarillonDeliveriesSlow
        expr: histogram_quantile(0.99, sum by (cluster, le) (rate(carillon_push_written_seconds_bucket[5m]))) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Connected terminals wait {{ $value | humanizeDuration }} for a push (p99)"
          description: "Check the edges' CPU, and add edges if they are busy. Otherwise terminals are slow to acknowledge earlier pushes."

      - alert: CarillonDispatchStuck
        expr: |
          carillon_dispatch_position{position="dispatched"}
            < ignoring (position) carillon_dispatch_position{position="accepted"} offset 1m
          unless on (cluster) carillon_paused{what="delivery"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} accepts pushes but dispatches them minutes late or not at all"
          description: "Read the leader's log, and move the leadership with `carillon cluster transfer-leader`."

      - alert: CarillonPushesDropped
        expr: |
          sum by (cluster, app) (rate(carillon_app_outcomes_total{state="dropped"}[15m]))
            / sum by (cluster, app) (rate(carillon_app_outcomes_total[15m])) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the deliveries of app {{ $labels.app }} are dropped"
          description: "`carillon status PUSH` gives the reasons. Drops are expected if the app sends QoS 0 pushes to offline terminals."

      - alert: CarillonWebhookBehind
        expr: >-
          max by (cluster, app) (carillon_webhook_lag_ms) / 1000 > 300
          or max by (cluster, app) (carillon_events_webhook_lag_ms) / 1000 > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The webhook of app number {{ $labels.app }} is {{ $value | humanizeDuration }} behind"
          description: "The receiver is failing or slow. Run `carillon webhook show`, with and without --events. Receipts and events are kept for receipts.retention."

      - alert: CarillonWebhookSkipped
        expr: >-
          sum by (cluster, app) (increase(carillon_events_webhook_skipped_total[1h])) > 0
          or sum by (cluster, app) (increase(carillon_webhook_skipped_total[1h])) > 0
          or sum by (cluster, app) (carillon_events_webhook_skipped_total unless carillon_events_webhook_skipped_total offset 1h) > 0
          or sum by (cluster, app) (carillon_webhook_skipped_total unless carillon_webhook_skipped_total offset 1h) > 0
        labels: {severity: warning}
        annotations:
          summary: "A webhook of app number {{ $labels.app }} has skipped an item"
          description: "The receiver refused an item as too large. `carillon webhook show` names the item and the cursor from which to read it."

      - alert: CarillonFallbackBehind
        expr: >-
          max by (cluster, app) (carillon_fallback_webhook_lag_ms) / 1000 > 120
          unless on (cluster, app) (carillon_fallback_paused == 1 or carillon_fallback_budget_used >= carillon_fallback_budget_items)
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "The fallback webhook of app number {{ $labels.app }} is {{ $value | humanizeDuration }} behind"
          description: "Users whom a push has not reached get their SMS or mail late. Items wait for 30 days. Run `carillon webhook show --fallback`."

      # Adapt both numbers to what your messages cost.
      - alert: CarillonFallbackSurge
        expr: >-
          sum by (cluster, app) (increase(carillon_app_handed_over_total[10m])) > 1000
          unless on (cluster, app) sum by (cluster, app) (rate(carillon_app_handed_over_total[10m]))
          < 5 * sum by (cluster, app) (rate(carillon_app_handed_over_total[1d] offset 10m))
        labels: {severity: warning}
        annotations:
          summary: "App {{ $labels.app }} has handed {{ $value | humanize }} terminals over to its fallback in 10 minutes"
          description: "That is over five times the rate of the last day. `carillon fallback pause` stops the messages and keeps the items."

      - alert: CarillonFallbackBudgetReached
        expr: max by (cluster, app) (carillon_fallback_budget_used >= carillon_fallback_budget_items)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "App number {{ $labels.app }} has used up its fallback budget"
          description: "Further SMS or mail waits for the next period. `carillon fallback show` counts the waiting items, and `carillon fallback set` raises the budget."

      - alert: CarillonFallbackPaused
        expr: max by (cluster, app) (carillon_fallback_paused) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The fallback of app number {{ $labels.app }} is paused"
          description: "Users whom a push has not reached get no SMS or mail. Items wait for 30 days. Run `carillon fallback resume`, if necessary after `carillon fallback discard`."

      - alert: CarillonWakesFailing
        expr: >-
          sum by (cluster, service) (rate(carillon_wake_attempts_total{result=~"retry|unknown|no-response|address-rejected|address-forbidden|message-rejected"}[20m]))
          / sum by (cluster, service) (rate(carillon_wake_attempts_total[20m])) > 0.5
        for: 25m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the wakes through {{ $labels.service }} fail"
          description: "Sleeping terminals get their pushes late or not at all. Run `carillon doctor`, and `carillon wake test` for one terminal."

      - alert: CarillonBackupOverdue
        expr: max by (cluster) (carillon_backup_overdue_seconds) > 3600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The scheduled backup of cluster {{ $labels.cluster }} is {{ $value | humanizeDuration }} late"
          description: "A restore would lose more than planned. `carillon doctor` gives the cause, and `carillon backup now` retries."

      - alert: CarillonPaused
        expr: max by (cluster, what) (carillon_paused) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A restore or recovery has paused {{ $labels.what }} traffic of cluster {{ $labels.cluster }}"
          description: "`carillon cluster status` gives the reason. If the cluster is meant for production, run `carillon cluster resume`."

      - alert: CarillonReleasesHeld
        expr: max by (cluster) (carillon_held_releases) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Scheduled pushes held by a restore or recovery of cluster {{ $labels.cluster }}: {{ $value }}"
          description: "The old cluster may have sent or recalled them. `carillon doctor` lists them: run `carillon resume PUSH` or `carillon cancel PUSH` for each."

  # CarillonEdgeUnlinked, CarillonMemberUnreachable and CarillonReplicaDiffers cover the codes link, peer and digests.
  # CarillonFallbackBudgetReached and CarillonFallbackPaused cover fallback-budget and fallback-paused.
  - name: carillon-health
    rules:
      - alert: CarillonHealthProblem
        expr: max by (cluster, code, app, name) (carillon_health{code!~"link|peer|digests"}) == 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} reports a problem: {{ $labels.code }}{{ with $labels.name }} {{ . }}{{ end }}{{ with $labels.app }} of app {{ . }}{{ end }}"
          description: "`carillon doctor` and the console's overview give the node, the cause and the remedy."

      - alert: CarillonHealthWarning
        expr: >-
          max by (cluster, code, app, name) (carillon_health{code!~"link|peer|digests|fallback-budget|fallback-paused"}) >= 1
          unless on (cluster, code, app, name) ALERTS{alertname="CarillonHealthProblem", alertstate="firing"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} reports a warning: {{ $labels.code }}{{ with $labels.name }} {{ . }}{{ end }}{{ with $labels.app }} of app {{ . }}{{ end }}"
          description: "`carillon doctor` and the console's overview give the node, the cause and the remedy."

  - name: carillon-resources
    rules:
      - alert: CarillonDiskNearlyFull
        expr: carillon_disk_free_bytes < 1024 * 1024 * 1024
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk space left"
          description: "Below storage.disk_reserve (512 MB by default) a node is not ready, and refuses pushes if it has to be the leader. Enlarge the disk."

      - alert: CarillonDiskFillsUp
        expr: predict_linear(carillon_disk_free_bytes[6h], 24 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day"
          description: "Enlarge the disk, or shorten push.retention and receipts.retention."

      - alert: CarillonFilesRunOut
        expr: process_open_fds{job="carillon"} / process_max_fds{job="carillon"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its limit on open files"
          description: "At the limit, the node refuses MQTT connections. Raise LimitNOFILE, or add an edge."

      - alert: CarillonTerminalsTurnedAway
        expr: sum by (cluster, instance, reason) (rate(carillon_edge_turned_away_total{reason=~"full|accept|handshakes|connect-rate"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses MQTT connections: {{ $labels.reason }}"
          description: "Raise the limit that the reason names, or add an edge."

      - alert: CarillonCertificateExpiresSoon
        expr: carillon_certificate_expires_timestamp - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.file }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Renew the certificate, and send the node SIGHUP. For the file acme, see `carillon cluster certificate`."

      - alert: CarillonCertificateExpires
        expr: carillon_certificate_expires_timestamp - time() < 2 * 86400
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.file }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Renew the certificate now, and send the node SIGHUP. For the file acme, see `carillon cluster certificate`."

      - alert: CarillonSpansDropped
        expr: sum by (cluster, instance) (rate(carillon_trace_spans_total{outcome!="sent"}[5m])) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} drops trace spans"
          description: "The OpenTelemetry collector is down or too slow, so traces have gaps. Pushes are not affected."
