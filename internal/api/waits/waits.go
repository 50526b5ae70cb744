// Package waits builds the list of waiting work that skerry status and the console show.
// The list counts work as the metrics of package waitreason do.
package waits

import (
	"cmp"
	"slices"
	"time"

	"skerry.internal/internal/api/resources"
	"skerry.internal/internal/api/wants"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Wait is a command, an instance, or several equal starts that no runner has accepted.
type Wait struct {
	// Kind is "command", "instance" or "workspace".
	Kind string
	// ID and Runner are empty until a runner has accepted the request.
	ID, Runner string
	Agent      string
	Count      uint32
	Since      time.Time
	// Position counts from 1. It is 0 if it is unknown.
	Position uint32
	// Wants may be empty, because older daemons do not report it.
	Wants string
	// Reason is what it waits for.
	Reason string
}

// List returns each wait once, oldest first. It ignores the executions and instances that do not wait.
// A gang is listed without its ranks. An instance whose main process is queued is listed as that command.
func List(executions []*skerryv1.Execution, starts []*skerryv1.WaitingStart, instances []*skerryv1.Instance) []Wait {
	var all []Wait
	queued := map[string]bool{}
	for _, e := range executions {
		if e.State == skerryv1.StateQueued && !IsQueuedRank(e) {
			queued[e.Id] = true
			all = append(all, ofExecution(e))
		}
	}
	for _, s := range starts {
		all = append(all, Wait{Kind: s.Kind, Agent: s.Agent, Count: s.Count, Since: s.Since.AsTime(), Position: s.Position, Wants: s.Wants, Reason: s.WaitingFor})
	}
	for _, i := range instances {
		if i.State == skerryv1.InstanceStarting && !queued[i.MainExecution] {
			all = append(all, ofInstance(i))
		}
	}
	slices.SortStableFunc(all, func(a, b Wait) int { return a.Since.Compare(b.Since) })
	return all
}

// IsQueuedRank reports whether e is a part of a gang that is listed as waiting itself.
func IsQueuedRank(e *skerryv1.Execution) bool {
	return e.State == skerryv1.StateQueued && e.RankOf != nil
}

func ofExecution(e *skerryv1.Execution) Wait {
	return Wait{Kind: "command", ID: e.Id, Runner: e.Runner, Agent: e.Agent, Count: 1, Since: e.Times.GetAccepted().AsTime(),
		Position: cmp.Or(e.WaitPosition, e.QueuePosition), Wants: e.Wants, Reason: cmp.Or(e.WaitingFor, "its sandbox to start")}
}

func ofInstance(i *skerryv1.Instance) Wait {
	w := Wait{Kind: "instance", ID: i.Id, Runner: i.Runner, Agent: i.Agent, Count: 1, Since: cmp.Or(i.Started, i.Created).AsTime(),
		Reason: cmp.Or(i.Detail, "its sandbox to start")}
	if chips := i.Spec.GetNpu(); chips > 0 {
		r, _ := resources.Parse("spec.", i.Spec) // its runner has accepted it
		w.Wants = wants.Of(chips, 1, r.CPUs, uint64(r.Memory))
	}
	return w
}
