# Unit tests of skerry.yml: promtool test rules skerry_test.yml. Every alert must
# fire in one of them, and none where all is well.
rule_files: [skerry.yml]
evaluation_interval: 1m
tests:
  - name: all is well
    interval: 1m
    input_series:
      - {series: 'up{cluster="m", instance="c1", job="skerry-coordinator"}', values: '1x60'}
      - {series: 'skerry_raft_leader{cluster="m", instance="c1", job="skerry-coordinator"}', values: '1x60'}
      - {series: 'skerry_raft_members{state="voter", cluster="m", instance="c1", job="skerry-coordinator"}', values: '3x60'}
      - {series: 'skerry_raft_members_healthy{cluster="m", instance="c1", job="skerry-coordinator"}', values: '3x60'}
      - {series: 'skerry_raft_term{cluster="m", instance="c1", job="skerry-coordinator"}', values: '2x60'}
      - {series: 'skerry_raft_stalled{cluster="m", instance="c1", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_coordinator_runners{state="down", cluster="m", instance="c1", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_coordinator_panics_total{cluster="m", instance="c1", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_coordinator_replicas_behind{cluster="m", instance="c1", job="skerry-coordinator"}', values: '5x60'}
      - {series: 'skerry_coordinator_replications_total{result="error", cluster="m", instance="c1", job="skerry-coordinator"}', values: '3x60'}
      - {series: 'process_start_time_seconds{cluster="m", instance="c1", job="skerry-coordinator"}', values: '100x60'}
      - {series: 'skerry_certificate_expires_timestamp_seconds{certificate="coordinator", cluster="m", instance="c1", job="skerry-coordinator"}', values: '86400x60'}
      - {series: 'skerry_certificate_expires_timestamp_seconds{certificate="authority", cluster="m", instance="c1", job="skerry-coordinator"}', values: '315360000x60'}
      - {series: 'up{cluster="m", instance="c2", job="skerry-coordinator"}', values: '1x60'}
      - {series: 'skerry_raft_leader{cluster="m", instance="c2", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_raft_members{state="voter", cluster="m", instance="c2", job="skerry-coordinator"}', values: '3x60'}
      - {series: 'skerry_raft_members_healthy{cluster="m", instance="c2", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_raft_term{cluster="m", instance="c2", job="skerry-coordinator"}', values: '2x60'}
      - {series: 'skerry_raft_stalled{cluster="m", instance="c2", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_coordinator_runners{state="down", cluster="m", instance="c2", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_coordinator_panics_total{cluster="m", instance="c2", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_coordinator_replicas_behind{cluster="m", instance="c2", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_coordinator_replications_total{result="error", cluster="m", instance="c2", job="skerry-coordinator"}', values: '3x60'}
      - {series: 'process_start_time_seconds{cluster="m", instance="c2", job="skerry-coordinator"}', values: '100x60'}
      - {series: 'skerry_certificate_expires_timestamp_seconds{certificate="coordinator", cluster="m", instance="c2", job="skerry-coordinator"}', values: '86400x60'}
      - {series: 'skerry_certificate_expires_timestamp_seconds{certificate="authority", cluster="m", instance="c2", job="skerry-coordinator"}', values: '315360000x60'}
      - {series: 'up{cluster="m", instance="c3", job="skerry-coordinator"}', values: '1x60'}
      - {series: 'skerry_raft_leader{cluster="m", instance="c3", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_raft_members{state="voter", cluster="m", instance="c3", job="skerry-coordinator"}', values: '3x60'}
      - {series: 'skerry_raft_members_healthy{cluster="m", instance="c3", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_raft_term{cluster="m", instance="c3", job="skerry-coordinator"}', values: '2x60'}
      - {series: 'skerry_raft_stalled{cluster="m", instance="c3", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_coordinator_runners{state="down", cluster="m", instance="c3", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_coordinator_panics_total{cluster="m", instance="c3", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_coordinator_replicas_behind{cluster="m", instance="c3", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_coordinator_replications_total{result="error", cluster="m", instance="c3", job="skerry-coordinator"}', values: '3x60'}
      - {series: 'process_start_time_seconds{cluster="m", instance="c3", job="skerry-coordinator"}', values: '100x60'}
      - {series: 'skerry_certificate_expires_timestamp_seconds{certificate="coordinator", cluster="m", instance="c3", job="skerry-coordinator"}', values: '86400x60'}
      - {series: 'skerry_certificate_expires_timestamp_seconds{certificate="authority", cluster="m", instance="c3", job="skerry-coordinator"}', values: '315360000x60'}
      - {series: 'skerry_raft_commit_duration_seconds_count{cluster="m", instance="c1", job="skerry-coordinator"}', values: '0+600x60'}
      - {series: 'skerry_raft_commit_duration_seconds_bucket{le="0.05", cluster="m", instance="c1", job="skerry-coordinator"}', values: '0+598x60'}
      - {series: 'skerry_raft_commit_duration_seconds_bucket{le="1", cluster="m", instance="c1", job="skerry-coordinator"}', values: '0+600x60'}
      - {series: 'skerry_raft_commit_duration_seconds_bucket{le="+Inf", cluster="m", instance="c1", job="skerry-coordinator"}', values: '0+600x60'}
      - {series: 'skerry_coordinator_rpc_duration_seconds_count{code="ok", method="A/B", cluster="m", instance="c1", job="skerry-coordinator"}', values: '0+600x60'}
      - {series: 'skerry_coordinator_rpc_duration_seconds_count{code="not_found", method="A/B", cluster="m", instance="c1", job="skerry-coordinator"}', values: '0+100x60'}
      - {series: 'skerry_coordinator_rpc_duration_seconds_count{code="internal", method="A/B", cluster="m", instance="c1", job="skerry-coordinator"}', values: '0+1x60'}
      - {series: 'up{cluster="m", instance="r1", job="skerry-runner"}', values: '1x60'}
      - {series: 'skerry_runner_attached{cluster="m", instance="r1", job="skerry-runner"}', values: '1x60'}
      - {series: 'skerry_runner_slots{cluster="m", instance="r1", job="skerry-runner"}', values: '4x60'}
      - {series: 'skerry_runner_executions_running{cluster="m", instance="r1", job="skerry-runner"}', values: '4x60'}
      - {series: 'skerry_runner_executions_queued{cluster="m", instance="r1", job="skerry-runner"}', values: '0 9 3 0 4 1 0x54'}
      - {series: 'skerry_runner_executions_total{state="unknown", verdict="lost", cluster="m", instance="r1", job="skerry-runner"}', values: '2x60'}
      - {series: 'skerry_runner_executions_total{state="failed", verdict="exited", cluster="m", instance="r1", job="skerry-runner"}', values: '0+5x60'}
      - {series: 'skerry_runner_commit_failures_total{cluster="m", instance="r1", job="skerry-runner"}', values: '1x60'}
      - {series: 'skerry_runner_store_disk_free_bytes{cluster="m", instance="r1", job="skerry-runner"}', values: '100000000000-1000000x60'}
      - {series: 'skerry_runner_store_refused_total{cluster="m", instance="r1", job="skerry-runner"}', values: '7x60'}
      - {series: 'skerry_runner_store_damaged_records_total{cluster="m", instance="r1", job="skerry-runner"}', values: '0x60'}
      - {series: 'skerry_runner_cache_mismatches_total{cluster="m", instance="r1", job="skerry-runner"}', values: '0x60'}
      - {series: 'skerry_runner_store_collections_total{result="error", cluster="m", instance="r1", job="skerry-runner"}', values: '0x60'}
      - {series: 'skerry_transfers_ended_total{state="completed", cluster="m", instance="r1", job="skerry-runner"}', values: '0+3x60'}
      - {series: 'skerry_transfers_ended_total{state="failed", cluster="m", instance="r1", job="skerry-runner"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples: []

  - name: no coordinator leads
    interval: 1m
    input_series:
      - {series: 'up{cluster="m", instance="c1", job="skerry-coordinator"}', values: '1x60'}
      - {series: 'up{cluster="m", instance="c2", job="skerry-coordinator"}', values: '1x60'}
      - {series: 'up{cluster="m", instance="c3", job="skerry-coordinator"}', values: '1x60'}
      - {series: 'skerry_raft_leader{cluster="m", instance="c1", job="skerry-coordinator"}', values: '1x30 0x29'}
      - {series: 'skerry_raft_leader{cluster="m", instance="c2", job="skerry-coordinator"}', values: '0x30 0x29'}
      - {series: 'skerry_raft_leader{cluster="m", instance="c3", job="skerry-coordinator"}', values: '0x30 0x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryNoLeader"}', value: 1}

  - name: no coordinator runs
    interval: 1m
    input_series:
      - {series: 'up{cluster="m", instance="c1", job="skerry-coordinator"}', values: '1x30 0x29'}
      - {series: 'up{cluster="m", instance="c2", job="skerry-coordinator"}', values: '1x30 0x29'}
      - {series: 'up{cluster="m", instance="c3", job="skerry-coordinator"}', values: '1x30 0x29'}
      - {series: 'skerry_raft_leader{cluster="m", instance="c1", job="skerry-coordinator"}', values: '1x30 stale'}
      - {series: 'skerry_raft_leader{cluster="m", instance="c2", job="skerry-coordinator"}', values: '0x30 stale'}
      - {series: 'skerry_raft_leader{cluster="m", instance="c3", job="skerry-coordinator"}', values: '0x30 stale'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryNoLeader"}', value: 1}
          - {labels: '{alertname="SkerryTargetDown"}', value: 3}

  - name: one coordinator of three is lost
    interval: 1m
    input_series:
      - {series: 'up{cluster="m", instance="c1", job="skerry-coordinator"}', values: '1x60'}
      - {series: 'up{cluster="m", instance="c2", job="skerry-coordinator"}', values: '1x60'}
      - {series: 'up{cluster="m", instance="c3", job="skerry-coordinator"}', values: '1x30 0x29'}
      - {series: 'skerry_raft_leader{cluster="m", instance="c1", job="skerry-coordinator"}', values: '1x60'}
      - {series: 'skerry_raft_leader{cluster="m", instance="c2", job="skerry-coordinator"}', values: '0x60'}
      - {series: 'skerry_raft_members{state="voter", cluster="m", instance="c1", job="skerry-coordinator"}', values: '3x60'}
      - {series: 'skerry_raft_members{state="voter", cluster="m", instance="c2", job="skerry-coordinator"}', values: '3x60'}
      - {series: 'skerry_raft_members_healthy{cluster="m", instance="c1", job="skerry-coordinator"}', values: '3x30 2x29'}
      - {series: 'skerry_raft_members_healthy{cluster="m", instance="c2", job="skerry-coordinator"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryMembersUnhealthy"}', value: 1}
          - {labels: '{alertname="SkerryTargetDown"}', value: 1}

  - name: elections without end
    interval: 1m
    input_series:
      # Another cluster's coordinator keeps SkerryNoTargets out of the tests that have no target.
      - &scraped {series: 'up{cluster="other", instance="c", job="skerry-coordinator"}', values: '1x600'}
      - &leading {series: 'skerry_raft_leader{cluster="other", instance="c", job="skerry-coordinator"}', values: '1x600'}
      - {series: 'skerry_raft_term{cluster="m", instance="c1", job="skerry-coordinator"}', values: '2x30 2+1x29'}
      - {series: 'skerry_raft_term{cluster="m", instance="c2", job="skerry-coordinator"}', values: '2x30 2+1x29'}
      - {series: 'skerry_raft_term{cluster="m", instance="c3", job="skerry-coordinator"}', values: '2x30 2+1x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="SkerryElections"}', value: 1}

  - name: a disk stalls
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_raft_stalled{cluster="m", instance="c1", job="skerry-coordinator"}', values: '0x30 1 0x28'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 32m
        exp_samples:
          - {labels: '{alertname="SkerryDiskStalled"}', value: 1}

  - name: a voter's disk fills up and is freed
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_raft_disk_unwritable{cluster="m", instance="c1", job="skerry-coordinator"}', values: '0x30'}
      - {series: 'skerry_raft_disk_unwritable{cluster="m", instance="c2", job="skerry-coordinator"}', values: '0x9 1x9 0x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="SkerryDiskUnwritable"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 21m
        exp_samples: []

  - name: a coordinator's disk is nearly full
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_coordinator_disk_free_bytes{cluster="m", instance="c1", job="skerry-coordinator"}', values: '3000000000x20 2000000000x39'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="SkerryCoordinatorShortOfRoom"}', value: 1}

  - name: commits are slow
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_raft_commit_duration_seconds_count{cluster="m", instance="c1", job="skerry-coordinator"}', values: '0+600x60'}
      - {series: 'skerry_raft_commit_duration_seconds_bucket{le="0.05", cluster="m", instance="c1", job="skerry-coordinator"}', values: '0+500x60'}
      - {series: 'skerry_raft_commit_duration_seconds_bucket{le="1", cluster="m", instance="c1", job="skerry-coordinator"}', values: '0+600x60'}
      - {series: 'skerry_raft_commit_duration_seconds_bucket{le="+Inf", cluster="m", instance="c1", job="skerry-coordinator"}', values: '0+600x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SkerryCommitSlow"}', value: 1}

  - name: calls fail inside
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_coordinator_rpc_duration_seconds_count{code="ok", method="A/B", cluster="m", instance="c1", job="skerry-coordinator"}', values: '0+60x60'}
      - {series: 'skerry_coordinator_rpc_duration_seconds_count{code="internal", method="A/B", cluster="m", instance="c2", job="skerry-coordinator"}', values: '0+10x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SkerryCallsFail"}', value: 1}

  - name: a handler panics
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_coordinator_panics_total{cluster="m", instance="c1", job="skerry-coordinator"}', values: '0x30 1x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryPanics"}', value: 1}

  - name: both daemons recover from panics
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_recovered_panics_total{cluster="m", instance="r1", job="skerry-runner"}', values: '0x30 1x29'}
      - {series: 'skerry_recovered_panics_total{cluster="m", instance="c1", job="skerry-coordinator"}', values: '0x30 1x29'}
      - {series: 'skerry_coordinator_panics_total{cluster="m", instance="c1", job="skerry-coordinator"}', values: '0x30 1x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryPanics"}', value: 2}

  - name: runners are down
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'up{cluster="m", instance="r1", job="skerry-runner"}', values: '1x60'}
      - {series: 'skerry_coordinator_runners{state="down", cluster="m", instance="c1", job="skerry-coordinator"}', values: '0x30 2x29'}
      - {series: 'skerry_coordinator_runners{state="down", cluster="m", instance="c2", job="skerry-coordinator"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 33m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="SkerryRunnerDown"}', value: 1}

  - name: a runner finds no coordinator
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_attached{cluster="m", instance="r1", job="skerry-runner"}', values: '1x30 0x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 33m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="SkerryRunnerDetached"}', value: 1}

  - name: a queue grows
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_slots{cluster="m", instance="r1", job="skerry-runner"}', values: '4x60'}
      - {series: 'skerry_runner_executions_running{cluster="m", instance="r1", job="skerry-runner"}', values: '4x60'}
      - {series: 'skerry_runner_executions_queued{cluster="m", instance="r1", job="skerry-runner"}', values: '0x10 0+1x49'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="SkerryQueueGrows"}', value: 1}

  - name: a queue grows that waits for a workspace and not for slots
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_slots{cluster="m", instance="r1", job="skerry-runner"}', values: '4x60'}
      - {series: 'skerry_runner_executions_running{cluster="m", instance="r1", job="skerry-runner"}', values: '1x60'}
      - {series: 'skerry_runner_executions_queued{cluster="m", instance="r1", job="skerry-runner"}', values: '0x10 0+1x49'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: []

  - name: executions are lost or do not start
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_executions_total{state="unknown", verdict="lost", cluster="m", instance="r1", job="skerry-runner"}', values: '0x30 1x29'}
      - {series: 'skerry_runner_executions_total{state="failed", verdict="start_failed", cluster="m", instance="r1", job="skerry-runner"}', values: '0x30 3x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryExecutionsLost"}', value: 2}

  - name: a missing program is the task's fault, and a sandbox that cannot start is the host's
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_executions_total{state="failed", verdict="start_failed", cluster="m", instance="r1", job="skerry-runner"}', values: '0x10 5x19 6x29'}
      - {series: 'skerry_runner_execution_faults_total{verdict="start_failed", cluster="m", instance="r1", job="skerry-runner"}', values: '0x30 1x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryExecutionsLost"}', value: 1}

  - name: a commit fails
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_commit_failures_total{cluster="m", instance="r1", job="skerry-runner"}', values: '0x30 1x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryCommitFailures"}', value: 1}

  - name: a workspace stays stuck
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_workspaces_stuck{cluster="m", instance="r1", job="skerry-runner"}', values: '0x10 1x2 0x10 2x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryWorkspacesStuck"}', value: 1}

  - name: a disk is nearly full
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_store_disk_free_bytes{cluster="m", instance="r1", job="skerry-runner"}', values: '1000000000x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SkerryStoreShortOfRoom"}', value: 1}

  - name: a disk gets full fast
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_store_disk_free_bytes{cluster="m", instance="r1", job="skerry-runner"}', values: '90000000000x20 90000000000-1000000000x39'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="SkerryStoreShortOfRoom"}', value: 1}

  - name: a store has no room
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_store_refused_total{cluster="m", instance="r1", job="skerry-runner"}', values: '0x30 4x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryStoreRefuses"}', value: 1}

  - name: a store is damaged
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_store_damaged_records_total{cluster="m", instance="r1", job="skerry-runner"}', values: '0x30 1x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryStoreDamaged"}', value: 1}

  - name: a file changed behind its time stamps
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_cache_mismatches_total{cluster="m", instance="r1", job="skerry-runner"}', values: '0x30 1x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryStoreDamaged"}', value: 1}

  - name: garbage stays
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_store_collections_total{result="error", cluster="m", instance="r1", job="skerry-runner"}', values: '0x30 1x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryUpkeepFails"}', value: 1}

  - name: transfers fail
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_transfers_ended_total{state="failed", cluster="m", instance="r1", job="skerry-runner"}', values: '0x30 1x29'}
      - {series: 'skerry_transfers_ended_total{state="partial", cluster="m", instance="r1", job="skerry-runner"}', values: '0x30 1x29'}
      - {series: 'skerry_transfers_ended_total{state="unknown", cluster="m", instance="r1", job="skerry-runner"}', values: '0x30 1x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryTransfersFail"}', value: 1}

  - name: transfers are cancelled, which is no fault
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_transfers_ended_total{state="cancelled", cluster="m", instance="r1", job="skerry-runner"}', values: '0x30 1x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: []

  - name: replication does not get on
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_coordinator_replicas_behind{cluster="m", instance="c1", job="skerry-coordinator"}', values: '3x90'}
      - {series: 'skerry_coordinator_replications_total{result="error", cluster="m", instance="c1", job="skerry-coordinator"}', values: '0+6x90'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="SkerryReplicasBehind"}', value: 1}

  - name: damage and a restore that stay, and damage that is repaired
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_store_damaged_objects{cluster="m", instance="r1", job="skerry-runner"}', values: '2x30'}
      - {series: 'skerry_runner_store_damaged_objects{cluster="m", instance="r2", job="skerry-runner"}', values: '1x2 0x28'}
      - {series: 'skerry_coordinator_restores_blocked{cluster="m", instance="c1", job="skerry-coordinator"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SkerryDamageNotRepaired"}', value: 1}
          - {labels: '{alertname="SkerryRestoreBlocked"}', value: 1}

  - name: a runner's disk fails and is repaired
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_disk_failed{cluster="m", instance="r1", job="skerry-runnerd"}', values: '0 0 1 0x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="SkerryRunnerDiskFailed"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []

  - name: a cleaner deletes unpacked files
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_image_damaged_trees_total{cluster="m", instance="r1", job="skerry-runnerd"}', values: '0 0 3x90'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="SkerryImageFilesDeleted"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: []

  - name: replication that lags but succeeds
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_coordinator_replicas_behind{cluster="m", instance="c1", job="skerry-coordinator"}', values: '3x90'}
      - {series: 'skerry_coordinator_replications_total{result="error", cluster="m", instance="c1", job="skerry-coordinator"}', values: '5x90'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples: []

  - name: a daemon starts again and again
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'process_start_time_seconds{cluster="m", instance="r1", job="skerry-runner"}', values: '100x10 1000x10 2000x10 3000x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="SkerryDaemonRestarts"}', value: 1}

  - name: the cluster's UIDs run out
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_cluster_uids_left{cluster="m", instance="r1", job="skerry-runner"}', values: '500x10 499x10'}
      - {series: 'skerry_runner_cluster_uids_left{cluster="m", instance="r2", job="skerry-runner"}', values: '4000x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SkerryUIDsRunOut"}', value: 1}

  - name: a certificate is not renewed
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_certificate_expires_timestamp_seconds{certificate="runner", cluster="m", instance="r1", job="skerry-runner"}', values: '14400x60'}
      - {series: 'skerry_certificate_expires_timestamp_seconds{certificate="coordinator", cluster="m", instance="c1", job="skerry-coordinator"}', values: '86400x60'}
    alert_rule_test:
      - alertname: SkerryCertificateExpires
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, certificate: runner, cluster: m, instance: r1, job: skerry-runner}
            exp_annotations:
              summary: The runner certificate of r1 ends in 3h 30m 0s
              description: It should have been renewed before. When it ends, connections that need it are refused.
              runbook: docs/operate/alerts.md#skerrycertificateexpires
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SkerryCertificateExpires"}', value: 1}

  - name: the operator's certificates end
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_certificate_expires_timestamp_seconds{certificate="api", cluster="m", instance="c1", job="skerry-coordinator"}', values: '1000000x60'}
      - {series: 'skerry_certificate_expires_timestamp_seconds{certificate="authority", cluster="m", instance="c1", job="skerry-coordinator"}', values: '15000000x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SkerryCertificateExpires"}', value: 2}

  - name: a device is withdrawn, and a drained one is no fault
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_npu_devices{state="withdrawn", cluster="m", instance="r1", job="skerry-runner"}', values: '1x30'}
      - {series: 'skerry_npu_devices{state="withdrawn", cluster="m", instance="r2", job="skerry-runner"}', values: '0x30'}
      - {series: 'skerry_npu_devices{state="drained", cluster="m", instance="r2", job="skerry-runner"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SkerryDeviceWithdrawn"}', value: 1}

  - name: a device is quarantined, and a busy one is no fault
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_npu_devices{state="quarantined", cluster="m", instance="r1", job="skerry-runner"}', values: '1x30'}
      - {series: 'skerry_npu_devices{state="quarantined", cluster="m", instance="r2", job="skerry-runner"}', values: '0x30'}
      - {series: 'skerry_npu_devices{state="busy", cluster="m", instance="r2", job="skerry-runner"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SkerryDeviceQuarantined"}', value: 1}

  - name: one device is hot
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_npu_temperature_celsius{device="a0", cluster="m", instance="r1", job="skerry-runner"}', values: '92x30'}
      - {series: 'skerry_npu_temperature_celsius{device="a1", cluster="m", instance="r1", job="skerry-runner"}', values: '80x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SkerryDeviceHot"}', value: 1}

  - name: one leased device is idle, one works in bursts, and one is free
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_npu_held{device="a0", cluster="m", instance="r1", job="skerry-runner"}', values: '1x90'}
      - {series: 'skerry_npu_utilization_ratio{device="a0", cluster="m", instance="r1", job="skerry-runner"}', values: '0x90'}
      - {series: 'skerry_npu_held{device="a1", cluster="m", instance="r1", job="skerry-runner"}', values: '1x90'}
      - {series: 'skerry_npu_utilization_ratio{device="a1", cluster="m", instance="r1", job="skerry-runner"}', values: '0x40 0.9 0x48'}
      - {series: 'skerry_npu_utilization_ratio{device="a2", cluster="m", instance="r1", job="skerry-runner"}', values: '0x90'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="SkerryDeviceIdle"}', value: 1}

  - name: a scan fails for changing reasons
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_npu_scan_failed{driver="ascend", reason="a", cluster="m", instance="r1", job="skerry-runner"}', values: '1x3 stale'}
      - {series: 'skerry_npu_scan_failed{driver="ascend", reason="b", cluster="m", instance="r1", job="skerry-runner"}', values: '_x4 1x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="SkerryDeviceScanFails"}', value: 1}

  - name: a request waits long for devices
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_npu_longest_wait_seconds{cluster="m", instance="r1", job="skerry-runner"}', values: '0+60x90'}
      - {series: 'skerry_npu_longest_wait_seconds{cluster="m", instance="r2", job="skerry-runner"}', values: '120x90'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 55m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="SkerryDeviceQueueLong"}', value: 1}

  - name: images lack replicas in one cluster, and get them in another
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_coordinator_image_replicas_behind{cluster="m", instance="c1", job="skerry-coordinator"}', values: '2x70'}
      - {series: 'skerry_coordinator_image_replicas_behind{cluster="n", instance="c2", job="skerry-coordinator"}', values: '2x30 0x5 1x35'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="SkerryImageReplicasBehind"}', value: 1}

  - name: an instance is lost, and others time out
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_instance_stops_total{cause="lost", cluster="m", instance="r1", job="skerry-runner"}', values: '0x5 1x10'}
      - {series: 'skerry_runner_instance_stops_total{cause="timeout", cluster="m", instance="r2", job="skerry-runner"}', values: '0+1x15'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SkerryInstancesLost"}', value: 1}

  - name: faults hit a large share on one runner, a small share on another, and a single instance on a third
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_coordinator_instances_total{runner="r1", cluster="m", instance="c1"}', values: '0+10x15'}
      - {series: 'skerry_coordinator_instance_faults_total{runner="r1", cause="host_memory", cluster="m", instance="c1"}', values: '0+1x15'}
      - {series: 'skerry_coordinator_instances_total{runner="r2", cluster="m", instance="c1"}', values: '0+1000x15'}
      - {series: 'skerry_coordinator_instance_faults_total{runner="r2", cause="host_memory", cluster="m", instance="c1"}', values: '0+1x15'}
      - {series: 'skerry_coordinator_instances_total{runner="r3", cluster="m", instance="c1"}', values: '0+1x15'}
      - {series: 'skerry_coordinator_instance_faults_total{runner="r3", cause="host_memory", cluster="m", instance="c1"}', values: '0x5 1x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SkerryInstancesHit"}', value: 1}

  - name: one runner is nearly full of instances, one has stopped ones, and one allows none
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_instances{state="running", cluster="m", instance="r1", job="skerry-runner"}', values: '80x40'}
      - {series: 'skerry_runner_instances{state="paused", cluster="m", instance="r1", job="skerry-runner"}', values: '11x40'}
      - {series: 'skerry_runner_instances_limit{cluster="m", instance="r1", job="skerry-runner"}', values: '100x40'}
      - {series: 'skerry_runner_instances{state="running", cluster="m", instance="r2", job="skerry-runner"}', values: '5x40'}
      - {series: 'skerry_runner_instances{state="stopped", cluster="m", instance="r2", job="skerry-runner"}', values: '500x40'}
      - {series: 'skerry_runner_instances_limit{cluster="m", instance="r2", job="skerry-runner"}', values: '100x40'}
      - {series: 'skerry_runner_instances{state="running", cluster="m", instance="r3", job="skerry-runner"}', values: '0x40'}
      - {series: 'skerry_runner_instances_limit{cluster="m", instance="r3", job="skerry-runner"}', values: '0x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryInstancesNearLimit"}', value: 1}

  - name: pulls fail on one runner, and mostly work on another
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_image_pulls_total{result="error", cluster="m", instance="r1", job="skerry-runner"}', values: '0+1x40'}
      - {series: 'skerry_runner_image_pulls_total{result="ok", cluster="m", instance="r1", job="skerry-runner"}', values: '0x40'}
      - {series: 'skerry_runner_image_pulls_total{result="error", cluster="m", instance="r2", job="skerry-runner"}', values: '0+1x40'}
      - {series: 'skerry_runner_image_pulls_total{result="ok", cluster="m", instance="r2", job="skerry-runner"}', values: '0+3x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SkerryImagePullsFail"}', value: 1}

  - name: servers in instances take no slots
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_executions_queued{cluster="m", instance="r1", job="skerry-runner"}', values: '0+1x40'}
      - {series: 'skerry_runner_executions_running{cluster="m", instance="r1", job="skerry-runner"}', values: '100x40'}
      - {series: 'skerry_runner_executions_without_slot{cluster="m", instance="r1", job="skerry-runner"}', values: '92x40'}
      - {series: 'skerry_runner_slots{cluster="m", instance="r1", job="skerry-runner"}', values: '8x40'}
      - {series: 'skerry_runner_executions_queued{cluster="m", instance="r2", job="skerry-runner"}', values: '0+1x40'}
      - {series: 'skerry_runner_executions_running{cluster="m", instance="r2", job="skerry-runner"}', values: '100x40'}
      - {series: 'skerry_runner_executions_without_slot{cluster="m", instance="r2", job="skerry-runner"}', values: '99x40'}
      - {series: 'skerry_runner_slots{cluster="m", instance="r2", job="skerry-runner"}', values: '8x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="SkerryQueueGrows"}', value: 1}

  - name: conda fails, and pip mostly works
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_runner_environment_changes_total{manager="conda", state="failed", cluster="m", instance="r1", job="skerry-runner"}', values: '0+1x40'}
      - {series: 'skerry_runner_environment_changes_total{manager="conda", state="ready", cluster="m", instance="r1", job="skerry-runner"}', values: '0x40'}
      - {series: 'skerry_runner_environment_changes_total{manager="pip", state="failed", cluster="m", instance="r1", job="skerry-runner"}', values: '0+1x40'}
      - {series: 'skerry_runner_environment_changes_total{manager="pip", state="ready", cluster="m", instance="r1", job="skerry-runner"}', values: '0+3x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SkerryInstallsFail"}', value: 1}

  - name: snapshots stop in one cluster, are current in another, and are disabled in a third
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_coordinator_snapshot_last_timestamp_seconds{cluster="m", instance="c1", job="skerry-coordinator"}', values: '0x90'}
      - {series: 'skerry_coordinator_snapshot_interval_seconds{cluster="m", instance="c1", job="skerry-coordinator"}', values: '600x90'}
      - {series: 'skerry_coordinator_snapshot_last_timestamp_seconds{cluster="n", instance="c1", job="skerry-coordinator"}', values: '0x90'}
      - {series: 'skerry_coordinator_snapshot_last_timestamp_seconds{cluster="n", instance="c2", job="skerry-coordinator"}', values: '0+60x90'}
      - {series: 'skerry_coordinator_snapshot_interval_seconds{cluster="n", instance="c1", job="skerry-coordinator"}', values: '600x90'}
      - {series: 'skerry_coordinator_snapshot_last_timestamp_seconds{cluster="o", instance="c1", job="skerry-coordinator"}', values: '0x90'}
      - {series: 'skerry_coordinator_snapshot_interval_seconds{cluster="o", instance="c1", job="skerry-coordinator"}', values: '0x90'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="SkerrySnapshotOld"}', value: 1}

  - name: a reload is rejected
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_config_last_reload_successful{cluster="m", instance="r1", job="skerry-runner"}', values: '1x5 0x20'}
      - {series: 'skerry_config_last_reload_successful{cluster="m", instance="c1", job="skerry-coordinator"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SkerryReloadFailed"}', value: 1}

  - name: one pool cannot submit, the provisioner of another stops, and that of an unused one too
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_coordinator_pool_problem{cluster="m", pool="a"}', values: '0x5 1x30'}
      - {series: 'skerry_coordinator_pool_pilots{cluster="m", pool="a", state="up"}', values: '1x35'}
      - {series: 'skerry_coordinator_pool_provisioner_seen_timestamp_seconds{cluster="m", pool="a"}', values: '0+60x35'}
      - {series: 'skerry_coordinator_pool_waiting{cluster="m", pool="b"}', values: '2x35'}
      - {series: 'skerry_coordinator_pool_provisioner_seen_timestamp_seconds{cluster="m", pool="b"}', values: '0x35'}
      - {series: 'skerry_coordinator_pool_waiting{cluster="m", pool="c"}', values: '0x35'}
      - {series: 'skerry_coordinator_pool_provisioner_seen_timestamp_seconds{cluster="m", pool="c"}', values: '0x35'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SkerryPoolCannotGrow"}', value: 1}
          - {labels: '{alertname="SkerryProvisionerDown"}', value: 1}

  - name: discovery finds nothing
    interval: 1m
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="SkerryNoTargets"}', value: 1}

  - name: discovery finds none of a cluster's runners
    interval: 1m
    input_series:
      - *scraped
      - *leading
      - {series: 'skerry_coordinator_runners{state="up", cluster="other", instance="c", job="skerry-coordinator"}', values: '0x10 2x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SkerryNoTargets"}', value: 1}

  - name: a lost leader leaves its targets behind, and one runner is down
    interval: 1m
    input_series:
      - {series: 'up{cluster="m", instance="c1", job="skerry-coordinator"}', values: '0x10'}
      - {series: 'up{cluster="m", instance="c2", job="skerry-coordinator"}', values: '1x10'}
      - {series: 'skerry_raft_leader{cluster="m", instance="c2", job="skerry-coordinator"}', values: '1x10'}
      - {series: 'up{cluster="m", instance="removed", job="skerry-runner", scraped_via="c1"}', values: '0x10'}
      - {series: 'up{cluster="m", instance="r1", job="skerry-runner", scraped_via="c1"}', values: '0x10'}
      - {series: 'up{cluster="m", instance="r1", job="skerry-runner", scraped_via="c2"}', values: '1x10'}
      - {series: 'up{cluster="m", instance="r2", job="skerry-runner", scraped_via="c1"}', values: '0x10'}
      - {series: 'up{cluster="m", instance="r2", job="skerry-runner", scraped_via="c2"}', values: '0x10'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{instance="c1"}', value: 1}
          - {labels: '{instance="r2"}', value: 1}
