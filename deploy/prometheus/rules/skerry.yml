# Recording and alert rules. Each alert's runbook is the section of its name in
# docs/operate/alerts.md; skerry_test.yml tests them (promtool test rules).
groups:
  - name: skerry-recorded
    rules:
      - record: cluster:skerry_raft_commits:rate5m
        expr: sum by (cluster) (rate(skerry_raft_commit_duration_seconds_count[5m]))
      - record: cluster:skerry_raft_commit_duration_seconds:p99_5m
        expr: histogram_quantile(0.99, sum by (cluster, le) (rate(skerry_raft_commit_duration_seconds_bucket[5m])))
      - record: cluster:skerry_coordinator_rpc_failures:ratio_rate5m
        expr: >-
          sum by (cluster) (rate(skerry_coordinator_rpc_duration_seconds_count{code=~"internal|unknown|data_loss"}[5m]))
          / sum by (cluster) (rate(skerry_coordinator_rpc_duration_seconds_count[5m]))
      - record: cluster:skerry_runner_executions_ended:rate5m
        expr: sum by (cluster, state, verdict) (rate(skerry_runner_executions_total[5m]))

  - name: skerry-coordinators
    rules:
      - alert: SkerryNoLeader
        # Zeroes from up: with all coordinators down there is none either.
        expr: sum by (cluster) (skerry_raft_leader or 0 * up{job="skerry-coordinator"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.cluster }} has no leader
          description: No coordinator leads. No call is answered (NOT_LEADER); executions that run go on.
          runbook: docs/operate/alerts.md#skerrynoleader
      - alert: SkerryMembersUnhealthy
        expr: >-
          max by (cluster) (skerry_raft_members{state="voter"} and on (cluster, instance) skerry_raft_leader == 1)
          - sum by (cluster) (skerry_raft_members_healthy) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} coordinators of {{ $labels.cluster }} are not healthy"
          description: They are unreachable, far behind, or cannot write to disk. The cluster tolerates fewer failures until they recover.
          runbook: docs/operate/alerts.md#skerrymembersunhealthy
      - alert: SkerryElections
        expr: max by (cluster) (delta(skerry_raft_term[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: Coordinators of {{ $labels.cluster }} elect leaders again and again
          description: The term grew by {{ $value | humanize }} in 15 minutes. Each election stops calls for seconds.
          runbook: docs/operate/alerts.md#skerryelections
      - alert: SkerryDiskStalled
        expr: max_over_time(skerry_raft_stalled[2m]) == 1
        labels: {severity: critical}
        annotations:
          summary: The disk of coordinator {{ $labels.instance }} does not take the log
          description: A write to the Raft log took longer than raft.stall_timeout. A leader gives way when that happens.
          runbook: docs/operate/alerts.md#skerrydiskstalled
      - alert: SkerryDiskUnwritable
        expr: skerry_raft_disk_unwritable == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The disk of coordinator {{ $labels.instance }} is full or refuses writes
          description: The coordinator cannot store the Raft log, so the cluster tolerates one failure less. skerry cluster status shows the cause.
          runbook: docs/operate/alerts.md#skerrydiskunwritable
      - alert: SkerryCoordinatorShortOfRoom
        expr: skerry_coordinator_disk_free_bytes < 2 * 1024 ^ 3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The data directory of coordinator {{ $labels.instance }} gets full
          description: "{{ $value | humanize1024 }}B are free. A coordinator that can't write leaves the cluster without its vote."
          runbook: docs/operate/alerts.md#skerrycoordinatorshortofroom
      - alert: SkerryCommitSlow
        expr: cluster:skerry_raft_commit_duration_seconds:p99_5m > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Changes of the state of {{ $labels.cluster }} are slow
          description: One of a hundred takes {{ $value | humanizeDuration }} or longer to be committed.
          runbook: docs/operate/alerts.md#skerrycommitslow
      - alert: SkerryCallsFail
        expr: cluster:skerry_coordinator_rpc_failures:ratio_rate5m > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Calls to {{ $labels.cluster }} fail by Skerry's own fault
          description: "{{ $value | humanizePercentage }} of all calls end internal, unknown or data_loss."
          runbook: docs/operate/alerts.md#skerrycallsfail
      - alert: SkerrySnapshotOld
        expr: >-
          time() - max by (cluster) (skerry_coordinator_snapshot_last_timestamp_seconds)
          > 2 * max by (cluster) (skerry_coordinator_snapshot_interval_seconds > 0)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has no recent snapshot"
          description: No coordinator has a scheduled snapshot from the last two intervals.
          runbook: docs/operate/alerts.md#skerrysnapshotold

  - name: skerry-runners
    rules:
      - alert: SkerryRunnerDown
        expr: sum by (cluster) (skerry_coordinator_runners{state="down"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} runners of {{ $labels.cluster }} are down"
          description: The leader has no link to them. Their workspaces can't be used until they are back, or are moved.
          runbook: docs/operate/alerts.md#skerryrunnerdown
      - alert: SkerryRunnerDetached
        expr: skerry_runner_attached == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Runner {{ $labels.instance }} runs but no coordinator sends it work
          description: It cannot reach a coordinator, or is refused.
          runbook: docs/operate/alerts.md#skerryrunnerdetached
      - alert: SkerryQueueGrows
        expr: >-
          delta(skerry_runner_executions_queued[15m]) > 0 and skerry_runner_executions_queued > 0
          and skerry_runner_executions_running >= skerry_runner_slots
          unless skerry_runner_executions_running - skerry_runner_executions_without_slot < skerry_runner_slots
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Runner {{ $labels.instance }} has more work than slots
          description: All slots are taken and the queue has grown for half an hour.
          runbook: docs/operate/alerts.md#skerryqueuegrows
      - alert: SkerryExecutionsLost
        # A missing program also ends as start_failed. Older runners have only the second metric, which includes those.
        expr: >-
          (sum by (cluster, job, instance, verdict) (increase(skerry_runner_execution_faults_total{verdict=~"lost|start_failed"}[15m]))
          or sum by (cluster, job, instance, verdict) (increase(skerry_runner_executions_total{verdict=~"lost|start_failed"}[15m]))) > 0
        labels: {severity: warning}
        annotations:
          summary: Executions on {{ $labels.instance }} end {{ $labels.verdict }}
          description: About {{ $value | humanize }} in 15 minutes, by the fault of the host or its set-up and not of the command.
          runbook: docs/operate/alerts.md#skerryexecutionslost
      - alert: SkerryCommitFailures
        expr: increase(skerry_runner_commit_failures_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: Workspaces on {{ $labels.instance }} can't be committed
          description: Their files are safe, but they refuse writers until a retry succeeds.
          runbook: docs/operate/alerts.md#skerrycommitfailures
      - alert: SkerryWorkspacesStuck
        expr: skerry_runner_workspaces_stuck > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} workspaces on {{ $labels.instance }} have changes that cannot be committed"
          description: Their commands do not finish, and they refuse new work until a commit succeeds.
          runbook: docs/operate/alerts.md#skerryworkspacesstuck
      - alert: SkerryStoreShortOfRoom
        expr: skerry_runner_store_disk_free_bytes < 2 * 1024 ^ 3 or predict_linear(skerry_runner_store_disk_free_bytes[1h], 4 * 3600) < 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The data directory of runner {{ $labels.instance }} gets full
          description: Less than 2 GiB are free, or none will be in four hours if it goes on as in the last one.
          runbook: docs/operate/alerts.md#skerrystoreshortofroom
      - alert: SkerryStoreRefuses
        expr: increase(skerry_runner_store_refused_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: Runner {{ $labels.instance }} refuses work for want of room
          description: Calls that write get LIMIT_EXCEEDED until there is more room than store.min_free and its like say.
          runbook: docs/operate/alerts.md#skerrystorerefuses
      - alert: SkerryRunnerDiskFailed
        expr: max_over_time(skerry_runner_disk_failed[5m]) == 1
        labels: {severity: critical}
        annotations:
          summary: The disk of runner {{ $labels.instance }} has failed
          description: It returns errors, hangs or is read-only. The runner takes no new work meanwhile, and skerry runner list shows the cause.
          runbook: docs/operate/alerts.md#skerryrunnerdiskfailed
      - alert: SkerryImageFilesDeleted
        expr: increase(skerry_runner_image_damaged_trees_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: Unpacked images on runner {{ $labels.instance }} have lost files
          description: A scratch cleaner probably deletes files in data_dir. Images are unpacked again, but running instances and workspaces lose files.
          runbook: docs/operate/alerts.md#skerryimagefilesdeleted
      - alert: SkerryStoreDamaged
        expr: increase(skerry_runner_store_damaged_records_total[1h]) > 0 or increase(skerry_runner_cache_mismatches_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: The store or a workspace of runner {{ $labels.instance }} is damaged
          description: Records don't have the digest that they were stored under, or files changed behind their time stamps. A disk or memory is failing.
          runbook: docs/operate/alerts.md#skerrystoredamaged
      - alert: SkerryDamageNotRepaired
        expr: skerry_runner_store_damaged_objects > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Runner {{ $labels.instance }} has damage that is not repaired
          description: The cluster has not replaced {{ $value }} damaged objects that snapshots, environments, replicas or artifacts need.
          runbook: docs/operate/alerts.md#skerrydamagenotrepaired
      - alert: SkerryUpkeepFails
        expr: increase(skerry_runner_store_collections_total{result="error"}[3h]) > 0
        labels: {severity: warning}
        annotations:
          summary: Runner {{ $labels.instance }} can't collect garbage
          description: What no snapshot needs stays on its disk. The log says why.
          runbook: docs/operate/alerts.md#skerryupkeepfails
      - alert: SkerryInstallsFail
        expr: >-
          sum by (cluster, job, instance, manager) (increase(skerry_runner_environment_changes_total{state="failed"}[1h])) >= 5
          and sum by (cluster, job, instance, manager) (increase(skerry_runner_environment_changes_total{state="failed"}[1h]))
          > sum by (cluster, job, instance, manager) (increase(skerry_runner_environment_changes_total{state="ready"}[1h]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Most {{ $labels.manager }} environment changes on {{ $labels.instance }} fail"
          description: At least five failed in the last hour, and fewer succeeded. A package source may be unreachable.
          runbook: docs/operate/alerts.md#skerryinstallsfail
      - alert: SkerryUIDsRunOut
        expr: min by (cluster) (skerry_runner_cluster_uids_left) < 500
        labels: {severity: warning}
        annotations:
          summary: The cluster has {{ $value }} UIDs left for new agents
          description: After that, each runner chooses UIDs itself, and two agents can have the same one on a shared volume.
          runbook: docs/operate/alerts.md#skerryuidsrunout

  - name: skerry-instances
    rules:
      - alert: SkerryInstancesLost
        expr: increase(skerry_runner_instance_stops_total{cause=~"lost|reboot"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Instances on {{ $labels.instance }} stopped unexpectedly
          description: About {{ $value | humanize }} in 15 minutes, with the cause {{ $labels.cause }}.
          runbook: docs/operate/alerts.md#skerryinstanceslost
      - alert: SkerryInstancesHit
        expr: |
          (sum by (cluster, runner, cause) (increase(skerry_coordinator_instance_faults_total[1h])) >= 3)
            / on (cluster, runner) group_left clamp_min(sum by (cluster, runner) (increase(skerry_coordinator_instances_total[1h])), 1) > 0.01
        labels: {severity: warning}
        annotations:
          summary: Faults of the cluster spoil results on {{ $labels.runner }}
          description: The cause {{ $labels.cause }} hit {{ $value | humanizePercentage }} of the last hour's instances.
          runbook: docs/operate/alerts.md#skerryinstanceshit
      - alert: SkerryInstancesNearLimit
        expr: sum without (state) (skerry_runner_instances{state=~"starting|running|paused"}) >= 0.9 * (skerry_runner_instances_limit > 0)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Runner {{ $labels.instance }} is near its limit of instances
          description: It has had at least 90% of instances.max for half an hour, so it may refuse the agents that have many.
          runbook: docs/operate/alerts.md#skerryinstancesnearlimit
      - alert: SkerryImagePullsFail
        expr: >-
          (increase(skerry_runner_image_pulls_total{result="error"}[1h]) >= 5)
          > ignoring (result) increase(skerry_runner_image_pulls_total{result="ok"}[1h])
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Most image pulls on {{ $labels.instance }} fail
          description: At least five failed in the last hour, and fewer succeeded. A registry may be unreachable.
          runbook: docs/operate/alerts.md#skerryimagepullsfail
      - alert: SkerryImageReplicasBehind
        expr: skerry_coordinator_image_replicas_behind > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Named images in {{ $labels.cluster }} have no replica
          description: Replication has been behind for an hour. {{ $value }} names would be lost with their runner.
          runbook: docs/operate/alerts.md#skerryimagereplicasbehind

  - name: skerry-devices
    rules:
      - alert: SkerryDeviceWithdrawn
        expr: skerry_npu_devices{state="withdrawn"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} devices of {{ $labels.instance }} are withdrawn"
          description: They failed a health check or a probe, and are not allocated.
          runbook: docs/operate/alerts.md#skerrydevicewithdrawn
      - alert: SkerryDeviceQuarantined
        expr: skerry_npu_devices{state="quarantined"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} devices of {{ $labels.instance }} are quarantined"
          description: A test program failed on them. They are not allocated until a reset works or an admin undrains them.
          runbook: docs/operate/alerts.md#skerrydevicequarantined
      - alert: SkerryDeviceHot
        expr: skerry_npu_temperature_celsius > 85
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Device {{ $labels.device }} of {{ $labels.instance }} is at {{ $value }} degrees Celsius"
          description: The device may throttle or shut down.
          runbook: docs/operate/alerts.md#skerrydevicehot
      - alert: SkerryDeviceIdle
        expr: skerry_npu_held and on (cluster, instance, device) skerry_npu_utilization_ratio < 0.02
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Device {{ $labels.device }} of {{ $labels.instance }} is leased but idle"
          description: Its utilization has been under 2% for an hour, and nobody else can use it.
          runbook: docs/operate/alerts.md#skerrydeviceidle
      - alert: SkerryDeviceScanFails
        expr: max without (reason) (skerry_npu_scan_failed) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.driver }} device scan fails on {{ $labels.instance }}"
          description: The management tool fails or its output cannot be parsed, so device health is unknown.
          runbook: docs/operate/alerts.md#skerrydevicescanfails
      - alert: SkerryDeviceQueueLong
        expr: skerry_npu_longest_wait_seconds > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A request on {{ $labels.instance }} has waited {{ $value | humanizeDuration }} for devices"
          description: Demand exceeds the available devices.
          runbook: docs/operate/alerts.md#skerrydevicequeuelong

  - name: skerry-moves
    rules:
      - alert: SkerryTransfersFail
        expr: sum by (cluster, job, instance) (increase(skerry_transfers_ended_total{state=~"failed|partial|unknown"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Transfers to runner {{ $labels.instance }} fail
          description: About {{ $value | humanize }} of the last 15 minutes did not bring all files.
          runbook: docs/operate/alerts.md#skerrytransfersfail
      - alert: SkerryReplicasBehind
        expr: >-
          min_over_time(skerry_coordinator_replicas_behind[30m]) > 0
          and on (cluster, instance) increase(skerry_coordinator_replications_total{result="error"}[30m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Replication in {{ $labels.cluster }} does not get on
          description: At least {{ $value }} workspaces have had no replica of their head for half an hour, and attempts fail. What a lost runner has beyond the replicas would be lost.
          runbook: docs/operate/alerts.md#skerryreplicasbehind
      - alert: SkerryRestoreBlocked
        expr: max by (cluster) (skerry_coordinator_restores_blocked) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Workspaces in {{ $labels.cluster }} cannot be restored
          description: The restores of {{ $value }} workspaces fail or wait, so their agents cannot work.
          runbook: docs/operate/alerts.md#skerryrestoreblocked

  - name: skerry-daemons
    rules:
      - alert: SkerryTargetDown
        # A coordinator that is down leaves its last list of runners behind, with its name in scraped_via.
        expr: >-
          max without (scraped_via) (up{job=~"skerry-.*"}
          unless on (cluster, scraped_via) label_replace(up{job="skerry-coordinator"} == 0, "scraped_via", "$1", "instance", "(.*)")) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} {{ $labels.instance }} does not answer"
          description: Its metrics can't be read. It does not run, or the network between is broken.
          runbook: docs/operate/alerts.md#skerrytargetdown
      - alert: SkerryNoTargets
        expr: >-
          absent(up{job="skerry-coordinator"})
          or (sum by (cluster) (skerry_coordinator_runners) > 0 unless on (cluster) up{job="skerry-runner"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus discovers no coordinators, or no runners
          description: The other alerts cannot fire for daemons that are not scraped.
          runbook: docs/operate/alerts.md#skerrynotargets
      - alert: SkerryPanics
        # Older coordinators have only the second metric.
        expr: increase(skerry_recovered_panics_total[1h]) > 0 or increase(skerry_coordinator_panics_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} {{ $labels.instance }} recovered from a panic"
          description: An operation failed and the daemon continues. Its log has the stack.
          runbook: docs/operate/alerts.md#skerrypanics
      - alert: SkerryDaemonRestarts
        expr: changes(process_start_time_seconds{job=~"skerry-.*"}[1h]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} {{ $labels.instance }} starts again and again"
          description: It started {{ $value }} times within an hour.
          runbook: docs/operate/alerts.md#skerrydaemonrestarts
      - alert: SkerryReloadFailed
        expr: skerry_config_last_reload_successful == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} {{ $labels.instance }} rejected its configuration"
          description: The daemon continues with the previous one, but may fail at its next start.
          runbook: docs/operate/alerts.md#skerryreloadfailed
      - alert: SkerryCertificateExpires
        # Members' certificates live a day and are renewed after two thirds of it.
        expr: >-
          skerry_certificate_expires_timestamp_seconds{certificate=~"coordinator|runner"} - time() < 4 * 3600
          or skerry_certificate_expires_timestamp_seconds{certificate="api"} - time() < 14 * 86400
          or skerry_certificate_expires_timestamp_seconds{certificate="authority"} - time() < 180 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The {{ $labels.certificate }} certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}
          description: It should have been renewed before. When it ends, connections that need it are refused.
          runbook: docs/operate/alerts.md#skerrycertificateexpires

  - name: skerry-pools
    rules:
      - alert: SkerryPoolCannotGrow
        expr: max by (cluster, pool) (skerry_coordinator_pool_problem) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Pool {{ $labels.pool }} cannot start pilots
          description: The scheduler refuses its jobs or is unreachable, or its pilots fail.
          runbook: docs/operate/alerts.md#skerrypoolcannotgrow
      - alert: SkerryProvisionerDown
        expr: >-
          time() - max by (cluster, pool) (skerry_coordinator_pool_provisioner_seen_timestamp_seconds) > 300
          and on (cluster, pool) (skerry_coordinator_pool_waiting > 0 or skerry_coordinator_pool_pilots > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Pool {{ $labels.pool }} has no provisioner
          description: It has pilots or waiting commands, but its provisioner has stopped calling.
          runbook: docs/operate/alerts.md#skerryprovisionerdown
