package main

var storage = board{uid: "skerry-storage", title: "Skerry storage and environments", coordinators: true,
	description: "Content stores, environments, transfers, replicas, artifacts and backups.",
	rows: []row{
		{"Store", []panel{
			{graph, "Store size", "bytes", "",
				[]query{{`topk(10, skerry_runner_store_bytes{RUNNERS})`, "{{instance}}"}}},
			{graph, "Free space", "bytes", "On the file system of data_dir.",
				[]query{{`bottomk(10, skerry_runner_store_disk_free_bytes{RUNNERS})`, "{{instance}}"}}},
			{graph, "Objects in stores", "short", "",
				[]query{{`topk(10, skerry_runner_store_objects{RUNNERS})`, "{{instance}}"}}},
			{graph, "Refused, damaged", "short", "Per 15 minutes. Normally 0.",
				[]query{
					{`increase(skerry_runner_store_refused_total{RUNNERS}[15m])`, "{{instance}} refused"},
					{`increase(skerry_runner_store_damaged_records_total{RUNNERS}[15m])`, "{{instance}} damaged"},
					{`increase(skerry_runner_store_collections_total{RUNNERS, result="error"}[15m])`, "{{instance}} collections failed"},
				}},
			{graph, "Garbage collection and scrubbing", "Bps", "",
				[]query{
					{`sum(rate(skerry_runner_store_freed_bytes_total{RUNNERS}[RATE]))`, "freed"},
					{`sum(rate(skerry_runner_store_scrubbed_bytes_total{RUNNERS}[RATE]))`, "scrubbed"},
				}},
			{graph, "Time since maintenance", "s", "",
				[]query{
					{`time() - max(skerry_runner_store_last_collection_timestamp_seconds{RUNNERS} > 0)`, "last collection"},
					{`time() - min(skerry_runner_store_last_scrub_timestamp_seconds{RUNNERS} > 0)`, "oldest scrub"},
				}},
		}},
		{"Environments", []panel{
			{graph, "Changes by result", "short", "Per 15 minutes.",
				[]query{{`sum by (state) (increase(skerry_runner_environment_changes_total{RUNNERS}[15m]))`, "{{state}}"}}},
			{graph, "Failed changes", "short", "Per 15 minutes. skerry env history shows the cause.",
				[]query{{`sum by (manager, operation) (increase(skerry_runner_environment_changes_total{RUNNERS, state="failed"}[15m]))`, "{{manager}} {{operation}}"}}},
			{graph, "Mean duration of a change", "s", "Over an hour, without time in the queue.",
				[]query{{`sum(increase(skerry_runner_environment_change_seconds_sum{RUNNERS}[1h])) / sum(increase(skerry_runner_environment_change_seconds_count{RUNNERS}[1h]))`, "mean"}}},
		}},
		{"Transfers and replication", []panel{
			{graph, "Transfers running", "short", "",
				[]query{{`sum(skerry_transfers_running{RUNNERS})`, "running"}}},
			{graph, "Transfers ended/s by state", "ops", "",
				[]query{{`sum by (state) (rate(skerry_transfers_ended_total{RUNNERS}[RATE]))`, "{{state}}"}}},
			{graph, "Files/s by outcome", "ops", "",
				[]query{{`sum by (outcome) (rate(skerry_transfer_files_total{RUNNERS}[RATE]))`, "{{outcome}}"}}},
			{graph, "Received by route", "Bps", "direct: from runner to runner; relay: through a coordinator. Replicas included.",
				[]query{{`sum by (route) (rate(skerry_transfer_received_bytes_total{RUNNERS}[RATE]))`, "{{route}}"}}},
			{graph, "Workspaces without a replica of their head", "short", "",
				[]query{
					{`sum(skerry_coordinator_replicas_behind{COORDINATORS})`, "behind"},
					{`sum by (result) (rate(skerry_coordinator_replications_total{COORDINATORS}[RATE]))`, "{{result}} attempts/s"},
				}},
			{graph, "Age of the oldest replica that is behind", "s", "The work that the loss of a runner could cost.",
				[]query{{`max(skerry_coordinator_replica_oldest_seconds{COORDINATORS})`, "age"}}},
		}},
		{"Artifacts and backups", []panel{
			{graph, "Artifact size", "bytes", "Without replicas.",
				[]query{{`max(skerry_coordinator_artifact_bytes{COORDINATORS})`, "all projects"}}},
			{graph, "Age of the newest cluster snapshot", "s", "skerry cluster snapshots lists the files.",
				[]query{
					{`time() - max(skerry_coordinator_snapshot_last_timestamp_seconds{CLUSTER} > 0)`, "age"},
					{`max(skerry_coordinator_snapshot_interval_seconds{CLUSTER})`, "interval"},
				}},
			{graph, "Free space on coordinators", "bytes", "On the file system of data_dir.",
				[]query{{`skerry_coordinator_disk_free_bytes{COORDINATORS}`, "{{instance}}"}}},
		}},
	},
}
