package runnerd

// keyClass says what a visit does with a key of Config. Package visit describes the rule.
type keyClass int

const (
	// travels: the home's value applies on the visited runner.
	travels keyClass = iota + 1
	// mustEqual: a command that can observe the key visits only a runner where it has the same content.
	mustEqual
	// mustEqualToChange: commands cannot observe the key. An environment changes on a visited runner only if it has the same content.
	mustEqualToChange
	// atLeast: all of a runner's commands share the amount, so a command visits only a runner that has as much as its home.
	atLeast
	// admits: the key decides only whether a runner takes a command, and when. One that it takes cannot observe the key.
	admits
	// unobserved: commands in workspaces cannot observe the key.
	unobserved
)

// keyClasses has the class of each key. A key that ends with a dot stands for a section that
// cannot concern commands in workspaces. NAME stands for each key of a map.
var keyClasses = classify(map[keyClass][]string{
	travels: {
		"default_timeout", "max_timeout", "grace", "network.default",
		"limits.memory", "limits.processes", "limits.cpus", "limits.threads_hint", "limits.open_files", "limits.file_bytes",
		"limits.tmp_bytes", "limits.shm_bytes", "limits.log_head", "limits.log_tail",
		// These travel with the workspace.
		"limits.upload_bytes", "limits.workspace_bytes", "limits.workspace_entries", "store.keep_snapshots", "environments.keep_revisions",
	},
	mustEqual: {
		"agent_uids.first", "agent_uids.count", "projects.NAME.user", "projects.NAME.group", "projects.NAME.groups",
		"volumes.NAME.shared_id", "volumes.NAME.writable",
		"allow_secret_paths", "forward_idle", "limits.project_quota",
		"network.policies.NAME.allow", "network.policies.NAME.public", "network.policies.NAME.host", "network.policies.NAME.proxy_only_commands",
		"network.policies.NAME.shared_id",
		"network.policies.NAME.max_connections", "network.policies.NAME.max_bytes_down", "network.policies.NAME.max_bytes_up",
		"network.policies.NAME.idle_timeout", "network.policies.NAME.max_duration", "network.policies.NAME.headers", "network.policies.NAME.secrets",
		"network.upstream_proxy.url", "network.upstream_proxy.no_proxy", "network.deny_addresses", "network.nat64_prefixes", "network.without_namespaces",
		"sandbox.backends", "sandbox.containerd.runtime", "sandbox.containerd.rootfs", "sandbox.containerd.image",
		"sandbox.read_only", "sandbox.deny_ptrace", "sandbox.no_cgroups",
		"sandbox.images", "images.allow", "images.emulate", "images.max_bytes", "images.max_entries",
		// The visited runner stores a workspace's environments, and commands use their interpreters.
		"environments.enabled", "environments.python", "environments.r", "environments.per_agent",
		"environments.limits.bytes", "environments.limits.entries",
		"npu.ascend.driver", "npu.ascend.toolkit", "npu.ascend.mounts", "npu.ascend.set_env", "npu.ascend.renumber_nodes",
		"npu.nvidia.libraries", "npu.nvidia.mounts", "npu.cdi.ignore_hooks", "npu.workloads", "npu.assets", "npu.shared_id",
	},
	mustEqualToChange: {
		"environments.uv", "environments.conda", "environments.rattler",
		"environments.cran", "environments.bioconductor", "environments.preset", "environments.offline", "environments.find_links",
		"environments.allow_channels", "environments.allow_indexes", "environments.allow_git_hosts", "environments.extra_hosts",
		"environments.shared_id", "environments.timeout", "environments.limits.cpus", "environments.limits.memory",
	},
	atLeast: {"store.disk_limit", "network.max_connections"},
	admits: {
		"labels", "storage_only", "slots", "max_grace", "limits.workspace_queue", "environments.queue", "sandbox.require_tier", "volumes.NAME.projects",
		"resources.cpus", "resources.memory", "resources.memory_reserve", "resources.max_cpus", "resources.max_memory", "resources.max_shm", "resources.lend_slots",
		"store.max_bytes", "store.max_objects", "store.min_free", "store.min_free_inodes", "store.min_free_percent",
		// These select the chips, which a visit does change.
		"npu.drivers", "npu.only", "npu.fake", "npu.fake_state", "npu.cdi.dirs", "npu.cdi.kinds", "npu.ascend.topology.", "npu.health.", "npu.fault_codes",
		"npu.weights", "npu.per_agent", "npu.reserve_after",
	},
	unobserved: {
		"data_dir", "name", "coordinators", "coordinators_file", "join_token_file", "token_file", "proxy", "metrics_listen",
		"tls.", "tracing.", "log.", "reapi.", "peer.", "transfers.", "pilot.",
		// Instances and tool workers do not move, and the home gets each command's record and output.
		"instances.", "binds.", "tools.", "keep_logs", "keep_executions",
		"images.layer", "images.sharing", "images.ids", "images.first_id", "images.id_count",
		// The home pulls a visiting command's image.
		"images.credentials_file", "images.registries.",
		// These say how a host provides something, not what it provides.
		"volumes.NAME.path", "volumes.NAME.description", "network.policies.NAME.interface",
		"network.upstream_proxy.auth_file", "network.upstream_proxy.accept_unchecked_addresses", "resources.enforce_memory",
		"sandbox.bwrap", "sandbox.shim", "sandbox.containerd.address", "sandbox.containerd.namespace", "sandbox.containerd.snapshotter",
		// The report has the digests of the images that these lead to.
		"sandbox.containerd.hosts_dir", "sandbox.containerd.auth_file",
		// These too say only how a host provides something.
		"images.retry_for", "images.cache_bytes", "images.evict_after", "images.emulators",
		"images.on_demand", "images.on_demand_min_bytes", "images.background_copy",
		"environments.build_cache", "environments.archive_cache",
		"npu.ascend.dev", "npu.ascend.npu_smi", "npu.ascend.scan", "npu.nvidia.dev", "npu.nvidia.proc", "npu.nvidia.nvidia_smi", "npu.metrics_agents", "npu.scan_every",
		"store.collect_every", "store.drop_idle_after", "store.scrub_every", "store.scrub_rate", "store.change_tracking",
		// A runner that is short of space does not shorten a visitor's history.
		"store.min_snapshots",
	},
})

func classify(keys map[keyClass][]string) map[string]keyClass {
	classes := map[string]keyClass{}
	for class, list := range keys {
		for _, key := range list {
			classes[key] = class
		}
	}
	return classes
}
