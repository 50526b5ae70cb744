package slurm

import (
	"strings"

	"skerry.internal/internal/format/batch"
)

// Reasons for a failed command.
const (
	InvalidPartition = "INVALID_PARTITION"
	InvalidAccount   = "INVALID_ACCOUNT"
	InvalidQOS       = "INVALID_QOS"
	InvalidResources = "INVALID_RESOURCES"
	QueueFull        = "QUEUE_FULL"
	PolicyLimit      = "POLICY_LIMIT"
	SchedulerDown    = "SCHEDULER_DOWN"
	SchedulerTimeout = "SCHEDULER_TIMEOUT"
	SchedulerError   = "SCHEDULER_ERROR"
)

// Error is the failure of a Slurm command.
type Error = batch.Error

const sleeping = "sleeping and retrying"

// causes has lower-case parts of Slurm's messages. The first match counts.
var causes = []struct {
	text, reason string
	uncertain    bool
}{
	{sleeping, QueueFull, false},
	{"maxjobcount", QueueFull, false},
	{"maxsubmitjob", QueueFull, false}, // as in QOSMaxSubmitJobPerUserLimit
	{"(connect failure)", SchedulerDown, false},
	{"standby mode", SchedulerDown, false},
	{"unable to contact slurm controller", SchedulerDown, true},
	{"socket timed out", SchedulerTimeout, true},
	{"zero bytes were transmitted", SchedulerTimeout, true},
	{"invalid account", InvalidAccount, false},
	{"invalid qos", InvalidQOS, false},
	{"invalid partition", InvalidPartition, false},
	{"no partition specified", InvalidPartition, false},
	{"partition not available", InvalidPartition, false},
	{"not permitted to use this partition", InvalidPartition, false},
	{"accounting/qos policy", PolicyLimit, false},
	{"generic resource", InvalidResources, false},
	{"configuration is not available", InvalidResources, false},
	{"configuration not available", InvalidResources, false},
	{"time limit is invalid", InvalidResources, false},
	{"invalid feature", InvalidResources, false},
	{"more processors requested", InvalidResources, false},
	{"memory required", InvalidResources, false},
}

func classify(stderr string) *Error {
	lower := strings.ToLower(stderr)
	for _, c := range causes {
		if strings.Contains(lower, c.text) {
			return &Error{Reason: c.reason, Message: summary(stderr), Uncertain: c.uncertain}
		}
	}
	return &Error{Reason: SchedulerError, Message: summary(stderr)}
}

// summary returns the end of a text as one short line of UTF-8.
func summary(text string) string {
	const most = 400
	text = strings.Join(strings.Fields(text), " ")
	return strings.ToValidUTF8(text[max(0, len(text)-most):], "")
}
