package main

import "fmt"

const (
	// zeroChips gives a count of nothing the value 0, unless no runner reports chips.
	zeroChips = ` or 0 * sum(skerry_npu_devices{CLUSTER})`
	// holders has a series for each leased chip.
	holders = `label_replace(skerry_npu_held{CLUSTER}, "agent", "(set npu.metrics_agents)", "agent", "")`
	peakUse = `max_over_time(skerry_npu_utilization_ratio{CLUSTER}[5m])`
	idle    = holders + ` and on (instance, device) max by (instance, device) (` + peakUse + `) < 0.02`

	// waiting includes the queues of runners that are too old to give reasons.
	waiting = `sum by (kind, reason) ({__name__=~"skerry_runner_waiting|skerry_coordinator_waiting", CLUSTER})` +
		` or label_replace(label_replace(sum(skerry_runner_executions_queued{CLUSTER} unless on (instance) skerry_runner_waiting{CLUSTER}), "kind", "command", "", ""), "reason", "unknown", "", "")`
)

// spoiled counts the last day's faults of the kinds that match a pattern. It is exact, unlike
// increase(), because these series never reset. One that began during the day counts from 0.
func spoiled(kinds string) string {
	const highest = `max by (started, kind, cause, runner) (max_over_time(skerry_coordinator_spoiled_total{CLUSTER, kind=~"%s"}[1d]%s))`
	now, before := fmt.Sprintf(highest, kinds, ""), fmt.Sprintf(highest, kinds, " offset 1d")
	return fmt.Sprintf("%[1]s - (%[2]s or 0 * %[1]s)", now, before)
}

// overview opens the fleet dashboard. It covers the whole cluster, whichever runners are selected.
var overview = []row{
	{"Who holds the chips?", []panel{
		{number, "Chips", "short", "On permanent runners and pilots.",
			[]query{{`sum(skerry_npu_devices{CLUSTER})`, "total"}}},
		{number, "Held", "short", "Leased to a command or an instance.",
			[]query{{`sum(skerry_npu_devices{CLUSTER, state="held"})`, "held"}}},
		{number, "Held but idle", "short", "Leased now, and under 2% utilization throughout the last 5 minutes. A new lease counts until it uses its chip. Unknown: the vendor's tool reports no utilization.",
			[]query{
				{`count(` + idle + `)` + zeroChips, "idle"},
				{`count(skerry_npu_held{CLUSTER} unless on (instance, device) ` + peakUse + `)` + zeroChips, "unknown"},
			}},
		{number, "Free", "short", "Nobody holds them, and they can be leased.",
			[]query{{`sum(skerry_npu_devices{CLUSTER, state="free"})`, "free"}}},
		{number, "Unavailable", "short", "Withdrawn, quarantined, drained, busy outside Skerry, or being reclaimed.",
			[]query{{`sum(skerry_npu_devices{CLUSTER, state!~"free|held"})`, "unavailable"}}},
		{number, "Runners not counted", "short", "They are down or not scraped, so their chips and queues are missing here.",
			[]query{{`clamp_min(sum(skerry_coordinator_runners{CLUSTER}) - (count(skerry_runner_attached{CLUSTER}) or vector(0)), 0)`, "runners"}}},
		{list, "Chips by holder", "short", "Runners name agents only with npu.metrics_agents. skerry npu leases always does.",
			[]query{{`sort_desc(sum by (agent) (` + holders + `))`, ""}}},
		{list, "Idle chips by holder", "short", "skerry npu leases --runner R names the execution.",
			[]query{{`sort_desc(sum by (agent, instance) (` + idle + `))`, ""}}},
		{graph, "Chips by state", "short", "",
			[]query{{`sum by (state) (skerry_npu_devices{CLUSTER})`, "{{state}}"}}},
	}},
	{"Why is work waiting?", []panel{
		{number, "Waiting", "short", "skerry status lists them.",
			[]query{{`sum by (kind) (` + waiting + `)`, "{{kind}}s"}}},
		{number, "Longest wait for chips", "s", "Of the requests that a runner has queued.",
			[]query{{`max(skerry_npu_longest_wait_seconds{CLUSTER})`, "oldest"}}},
		{list, "Waiting now, by reason", "short", "docs/operate/monitoring.md says what to do for each reason.",
			[]query{{`sort_desc((` + waiting + `) > 0)`, ""}}},
		{graph, "Waiting by reason", "short", "",
			[]query{{`sum by (reason) (` + waiting + `)`, "{{reason}}"}}},
	}},
	{"What did the cluster spoil in the last day?", []panel{
		{number, "Commands spoiled", "short", "By a fault of the cluster, not of the task. skerry exec list --everybody --state failed, cancelled or unknown lists them.",
			[]query{{`sum(` + spoiled("command") + `)`, "commands"}}},
		{number, "Instances spoiled", "short", "skerry instance history --faults --everybody --since 24h lists them.",
			[]query{{`sum(` + spoiled("instance") + `)`, "instances"}}},
		{list, "Spoiled by cause", "short", "docs/guides/faults.md says what to do for each cause.",
			[]query{{`sort_desc(sum by (cause, kind) (` + spoiled(".+") + `) > 0)`, ""}}},
		{list, "Spoiled by runner", "short", "Instances on pilots count as their pool, and other commands on pilots as (pools).",
			[]query{{`sort_desc(sum by (runner, kind) (` + spoiled(".+") + `) > 0)`, ""}}},
	}},
}
