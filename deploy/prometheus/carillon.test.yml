# `promtool test rules carillon.test.yml`: each alert is silent for four healthy minutes, and fires when its trouble has lasted.
rule_files: [carillon.rules.yml]
evaluation_interval: 30s

tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="carillon",cluster="c",instance="1"}', values: 1x20}
      - {series: 'carillon_raft_is_leader{cluster="c",instance="1"}', values: 1x4 0x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonNoLeader"}', exp_samples: []}
      - {eval_time: 6m, expr: 'count(ALERTS{alertname="CarillonNoLeader", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_raft_is_leader{cluster="c",instance="1"}', values: 1x20}
      - {series: 'carillon_raft_is_leader{cluster="c",instance="2"}', values: 0x4 1x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonSeveralLeaders"}', exp_samples: []}
      - {eval_time: 6m, expr: 'count(ALERTS{alertname="CarillonSeveralLeaders", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'up{job="carillon"}', values: 1x4 0x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonNodeDown"}', exp_samples: []}
      - {eval_time: 6m, expr: 'count(ALERTS{alertname="CarillonNodeDown", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_ready', values: 1x4 0x25}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonNodeNotReady"}', exp_samples: []}
      - {eval_time: 20m, expr: 'count(ALERTS{alertname="CarillonNodeNotReady", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="carillon"}', values: 1x4 2+1x5}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonNodeRestarts"}', exp_samples: []}
      - {eval_time: 8m, expr: 'count(ALERTS{alertname="CarillonNodeRestarts", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_edge_link_live{cluster="c",instance="4"}', values: 1x4 0x15}
      - {series: 'carillon_raft_is_leader{cluster="c",instance="1"}', values: 1x20}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonEdgeUnlinked"}', exp_samples: []}
      - {eval_time: 6m, expr: 'count(ALERTS{alertname="CarillonEdgeUnlinked", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_api_calls_total{code="Ok"}', values: 0+100x20}
      - {series: 'carillon_api_calls_total{code="Unavailable"}', values: 0x4 50+50x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonCallsFail"}', exp_samples: []}
      - {eval_time: 12m, expr: 'count(ALERTS{alertname="CarillonCallsFail", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_member_reachable{member="2"}', values: 1x4 0x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonMemberUnreachable"}', exp_samples: []}
      - {eval_time: 6m, expr: 'count(ALERTS{alertname="CarillonMemberUnreachable", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_member_voter{member="1"}', values: 1x40}
      - {series: 'carillon_member_voter{member="2"}', values: 1x4 0x35}
      - {series: 'carillon_member_voter{member="3"}', values: 1x4 stale}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonVoterCount"}', exp_samples: []}
      - {eval_time: 36m, expr: 'count(ALERTS{alertname="CarillonVoterCount", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_member_voter{member="1"}', values: 1x40}
      - {series: 'carillon_member_voter{member="2"}', values: 1x40}
      - {series: 'carillon_member_voter{member="3"}', values: 1x40}
      - {series: 'carillon_member_voter{member="4"}', values: 0x4 1x35}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonVoterCount"}', exp_samples: []}
      - {eval_time: 36m, expr: 'count(ALERTS{alertname="CarillonVoterCount", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_setting_fingerprint{key="push.retention",instance="1"}', values: 7x40}
      - {series: 'carillon_setting_fingerprint{key="push.retention",instance="2"}', values: 7x4 9x35}
      - {series: 'carillon_setting_fingerprint{key="push.ttl_max",instance="1"}', values: 8x40}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonSettingDiffers"}', exp_samples: []}
      - {eval_time: 36m, expr: 'count(ALERTS{alertname="CarillonSettingDiffers", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_member_lag_entries{member="2"}', values: 3x4 20000x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonMemberBehind"}', exp_samples: []}
      - {eval_time: 10m, expr: 'count(ALERTS{alertname="CarillonMemberBehind", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_raft_index{position="committed"}', values: 0+6000x20}
      - {series: 'carillon_raft_index{position="applied"}', values: 0+6000x4 24000x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonApplyBehind"}', exp_samples: []}
      - {eval_time: 7m, expr: 'count(ALERTS{alertname="CarillonApplyBehind", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_raft_term', values: 1x4 2+1x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonFrequentElections"}', exp_samples: []}
      - {eval_time: 11m, expr: 'count(ALERTS{alertname="CarillonFrequentElections", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_member_clock_ahead_seconds{member="2"}', values: 0x4 -30x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonClockWrong"}', exp_samples: []}
      - {eval_time: 7m, expr: 'count(ALERTS{alertname="CarillonClockWrong", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_replica_differs', values: 0x4 1x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonReplicaDiffers"}', exp_samples: []}
      - {eval_time: 10m, expr: 'count(ALERTS{alertname="CarillonReplicaDiffers", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_replica_mended_total', values: 0x4 1x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonReplicaMended"}', exp_samples: []}
      - {eval_time: 6m, expr: 'count(ALERTS{alertname="CarillonReplicaMended", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_push_applied_seconds_bucket{le="0.1"}', values: 0+100x4 400x25}
      - {series: 'carillon_push_applied_seconds_bucket{le="30"}', values: 0+100x30}
      - {series: 'carillon_push_applied_seconds_bucket{le="+Inf"}', values: 0+100x30}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonCommitsSlow"}', exp_samples: []}
      - {eval_time: 18m, expr: 'count(ALERTS{alertname="CarillonCommitsSlow", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_push_written_seconds_bucket{le="0.1"}', values: 0+100x4 400x25}
      - {series: 'carillon_push_written_seconds_bucket{le="30"}', values: 0+100x30}
      - {series: 'carillon_push_written_seconds_bucket{le="+Inf"}', values: 0+100x30}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonDeliveriesSlow"}', exp_samples: []}
      - {eval_time: 18m, expr: 'count(ALERTS{alertname="CarillonDeliveriesSlow", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_dispatch_position{position="accepted"}', values: 0+100x20}
      - {series: 'carillon_dispatch_position{position="dispatched"}', values: 0+100x4 400x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonDispatchStuck"}', exp_samples: []}
      - {eval_time: 8m, expr: 'count(ALERTS{alertname="CarillonDispatchStuck", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_app_outcomes_total{state="delivered"}', values: 0+10x40}
      - {series: 'carillon_app_outcomes_total{state="dropped"}', values: 0x4 500+500x35}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonPushesDropped"}', exp_samples: []}
      - {eval_time: 22m, expr: 'count(ALERTS{alertname="CarillonPushesDropped", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_wake_attempts_total{service="webpush",result="accepted"}', values: 0+10x45}
      - {series: 'carillon_wake_attempts_total{service="webpush",result="address-forbidden"}', values: 0x4 0+300x40}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonWakesFailing"}', exp_samples: []}
      - {eval_time: 40m, expr: 'count(ALERTS{alertname="CarillonWakesFailing", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_wake_attempts_total{service="fcm",result="accepted"}', values: 0+10x45}
      - {series: 'carillon_wake_attempts_total{service="fcm",result="address-gone"}', values: 0+20x45}
      - {series: 'carillon_wake_attempts_total{service="fcm",result="retry"}', values: 0x4 0+300x40}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonWakesFailing"}', exp_samples: []}
      - {eval_time: 40m, expr: 'count(ALERTS{alertname="CarillonWakesFailing", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_fallback_webhook_lag_ms{app="1"}', values: 0x4 200000x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonFallbackBehind"}', exp_samples: []}
      - {eval_time: 9m, expr: 'count(ALERTS{alertname="CarillonFallbackBehind", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_fallback_webhook_lag_ms{app="1"}', values: 0x4 200000x15}
      - {series: 'carillon_fallback_paused{app="1"}', values: 0x4 1x15}
      - {series: 'carillon_fallback_webhook_lag_ms{app="2"}', values: 0x4 200000x15}
      - {series: 'carillon_fallback_budget_items{app="2"}', values: 100x20}
      - {series: 'carillon_fallback_budget_used{app="2"}', values: 99x4 100x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname=~"CarillonFallback.*"}', exp_samples: []}
      - {eval_time: 16m, expr: 'count(ALERTS{alertname="CarillonFallbackPaused", alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 16m, expr: 'count(ALERTS{alertname="CarillonFallbackBudgetReached", alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 16m, expr: 'ALERTS{alertname="CarillonFallbackBehind"}', exp_samples: []}

  - interval: 1m
    input_series:
      - {series: 'carillon_app_handed_over_total{app="steady"}', values: 0+200x1500}
      - {series: 'carillon_app_handed_over_total{app="shop"}', values: 0+1x1489 5000x10}
    promql_expr_test:
      - {eval_time: 1480m, expr: 'ALERTS{alertname="CarillonFallbackSurge"}', exp_samples: []}
      - {eval_time: 1492m, expr: 'count(ALERTS{alertname="CarillonFallbackSurge", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_webhook_lag_ms{app="1"}', values: 0x4 400000x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonWebhookBehind"}', exp_samples: []}
      - {eval_time: 10m, expr: 'count(ALERTS{alertname="CarillonWebhookBehind", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_events_webhook_lag_ms{app="1"}', values: 0x4 400000x15}
      - {series: 'carillon_webhook_skipped_total{app="1"}', values: _x5 1x15}
    promql_expr_test:
      - {eval_time: 10m, expr: 'count(ALERTS{alertname="CarillonWebhookBehind", alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 10m, expr: 'count(ALERTS{alertname="CarillonWebhookSkipped", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_held_releases', values: 0x4 2x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonReleasesHeld"}', exp_samples: []}
      - {eval_time: 16m, expr: 'count(ALERTS{alertname="CarillonReleasesHeld", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_backup_overdue_seconds', values: 0+60x70 0x5}
    promql_expr_test:
      - {eval_time: 59m, expr: 'ALERTS{alertname="CarillonBackupOverdue"}', exp_samples: []}
      - {eval_time: 65m, expr: 'count(ALERTS{alertname="CarillonBackupOverdue", alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 73m, expr: 'ALERTS{alertname="CarillonBackupOverdue"}', exp_samples: []}

  - interval: 1m
    input_series:
      - {series: 'carillon_paused{what="delivery"}', values: 0x4 1x15}
      - {series: 'carillon_dispatch_position{position="accepted"}', values: 0+100x20}
      - {series: 'carillon_dispatch_position{position="dispatched"}', values: 0+100x4 400x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonPaused"}', exp_samples: []}
      - {eval_time: 16m, expr: 'count(ALERTS{alertname="CarillonPaused", alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 16m, expr: 'ALERTS{alertname="CarillonDispatchStuck"}', exp_samples: []}

  - interval: 1m
    input_series:
      - {series: 'carillon_health{code="overdue",name="purge_pushes",instance="1"}', values: 0x4 1x2 stale}
      - {series: 'carillon_health{code="overdue",name="purge_pushes",instance="2"}', values: _x8 1x4 2x4 stale}
      - {series: 'carillon_health{code="link",instance="3"}', values: 2x20}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname=~"CarillonHealth.*"}', exp_samples: []}
      - {eval_time: 11m, expr: 'count(ALERTS{alertname="CarillonHealthWarning", alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 11m, expr: 'ALERTS{alertname="CarillonHealthProblem"}', exp_samples: []}
      - {eval_time: 15m, expr: 'count(ALERTS{alertname="CarillonHealthProblem", alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 15m, expr: 'ALERTS{alertname="CarillonHealthWarning"}', exp_samples: []}
      - {eval_time: 19m, expr: 'ALERTS{alertname=~"CarillonHealth.*"}', exp_samples: []}

  - interval: 1m
    input_series:
      - {series: 'carillon_health{code="token-expired",app="shop",name="shop",instance="4"}', values: _x5 2x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonHealthProblem"}', exp_samples: []}
      - {eval_time: 7m, expr: 'count(ALERTS{alertname="CarillonHealthProblem", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_events_webhook_skipped_total{app="1"}', values: 0x4 1x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonWebhookSkipped"}', exp_samples: []}
      - {eval_time: 7m, expr: 'count(ALERTS{alertname="CarillonWebhookSkipped", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_disk_free_bytes', values: 9000000000x4 900000000x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonDiskNearlyFull"}', exp_samples: []}
      - {eval_time: 6m, expr: 'count(ALERTS{alertname="CarillonDiskNearlyFull", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_disk_free_bytes', values: 90000000000x4 89000000000-1000000000x45}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonDiskFillsUp"}', exp_samples: []}
      - {eval_time: 40m, expr: 'count(ALERTS{alertname="CarillonDiskFillsUp", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'process_open_fds{job="carillon"}', values: 100x4 900x15}
      - {series: 'process_max_fds{job="carillon"}', values: 1000x20}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonFilesRunOut"}', exp_samples: []}
      - {eval_time: 10m, expr: 'count(ALERTS{alertname="CarillonFilesRunOut", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_edge_turned_away_total{reason="full"}', values: 0x4 600+600x25}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonTerminalsTurnedAway"}', exp_samples: []}
      - {eval_time: 17m, expr: 'count(ALERTS{alertname="CarillonTerminalsTurnedAway", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_certificate_expires_timestamp', values: 9000000x4 1000000x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonCertificateExpiresSoon"}', exp_samples: []}
      - {eval_time: 6m, expr: 'count(ALERTS{alertname="CarillonCertificateExpiresSoon", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_certificate_expires_timestamp', values: 1000000x4 100000x15}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonCertificateExpires"}', exp_samples: []}
      - {eval_time: 6m, expr: 'count(ALERTS{alertname="CarillonCertificateExpires", alertstate="firing"})', exp_samples: [{value: 1}]}

  - interval: 1m
    input_series:
      - {series: 'carillon_trace_spans_total{outcome="failed"}', values: 0x4 5+5x25}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="CarillonSpansDropped"}', exp_samples: []}
      - {eval_time: 22m, expr: 'count(ALERTS{alertname="CarillonSpansDropped", alertstate="firing"})', exp_samples: [{value: 1}]}
