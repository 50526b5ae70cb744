package slurm

import (
	"strings"

	"skerry.internal/internal/format/batch"
)

// Reasons for a failed command, besides those of package batch.
const (
	InvalidPartition = "INVALID_PARTITION"
	InvalidAccount   = "INVALID_ACCOUNT"
	InvalidQOS       = "INVALID_QOS"
	QueueFull        = "QUEUE_FULL"
)

const sleeping = "sleeping and retrying"

// causes has lower-case parts of Slurm's messages. The first match counts.
var causes = []struct {
	text, reason string
	uncertain    bool
}{
	{sleeping, QueueFull, false},
	{"maxjobcount", QueueFull, false},
	{"maxsubmitjob", QueueFull, false}, // as in QOSMaxSubmitJobPerUserLimit
	{"(connect failure)", batch.SchedulerDown, false},
	{"standby mode", batch.SchedulerDown, false},
	{"unable to contact slurm controller", batch.SchedulerDown, true},
	{"socket timed out", batch.SchedulerTimeout, true},
	{"zero bytes were transmitted", batch.SchedulerTimeout, true},
	{"invalid account", InvalidAccount, false},
	{"invalid qos", InvalidQOS, false},
	{"invalid partition", InvalidPartition, false},
	{"no partition specified", InvalidPartition, false},
	{"partition not available", InvalidPartition, false},
	{"not permitted to use this partition", InvalidPartition, false},
	{"accounting/qos policy", batch.PolicyLimit, false},
	{"generic resource", batch.InvalidResources, false},
	{"configuration is not available", batch.InvalidResources, false},
	{"configuration not available", batch.InvalidResources, false},
	{"time limit is invalid", batch.InvalidResources, false},
	{"invalid feature", batch.InvalidResources, false},
	{"more processors requested", batch.InvalidResources, false},
	{"memory required", batch.InvalidResources, false},
}

func classify(stderr string) *batch.Error {
	lower := strings.ToLower(stderr)
	for _, c := range causes {
		if strings.Contains(lower, c.text) {
			return &batch.Error{Reason: c.reason, Message: summary(stderr), Uncertain: c.uncertain}
		}
	}
	return &batch.Error{Reason: batch.SchedulerError, Message: summary(stderr)}
}

// summary returns the end of a text as one short line of UTF-8.
func summary(text string) string {
	const most = 400
	text = strings.Join(strings.Fields(text), " ")
	return strings.ToValidUTF8(text[max(0, len(text)-most):], "")
}
