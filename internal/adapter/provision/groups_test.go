package provision

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestScalerPlansGroups(t *testing.T) {
	now := time.Unix(1e9, 0)
	ago := func(d time.Duration) *timestamppb.Timestamp { return timestamppb.New(now.Add(-d)) }
	job := func(name string, idle *timestamppb.Timestamp, states ...string) (pilots []*skerryv1.Pilot) {
		for i, state := range states {
			p := &skerryv1.Pilot{Name: name + strings.Repeat("'", i), State: state, IdleSince: idle}
			if len(states) > 1 {
				p.Group = name
			}
			if state == skerryv1.PilotEnded {
				p.End, p.Ended = &skerryv1.PoolProblem{Reason: reasonStartFailed}, ago(90*time.Second)
			}
			pilots = append(pilots, p)
		}
		return pilots
	}
	const up, pending, leaving, ended = skerryv1.PilotUp, skerryv1.PilotPending, skerryv1.PilotLeaving, skerryv1.PilotEnded
	for name, c := range map[string]struct {
		pool *skerryv1.Pool
		// want has the new groups and single pilots, and then what is retired and withdrawn.
		want string
	}{
		"gangs come first":         {&skerryv1.Pool{GangDemand: []uint32{3}, Demand: 4}, "[3] 1 [] []"},
		"in order":                 {&skerryv1.Pool{GangDemand: []uint32{4, 2}, Demand: 1, Pilots: job("a", nil, leaving)}, "[] 0 [] []"},
		"no duplicate":             {&skerryv1.Pool{GangDemand: []uint32{2}, Pilots: job("a", nil, up, pending)}, "[] 0 [] []"},
		"a larger job serves":      {&skerryv1.Pool{GangDemand: []uint32{2}, Pilots: job("a", nil, pending, pending, pending)}, "[] 0 [] []"},
		"a second gang":            {&skerryv1.Pool{GangDemand: []uint32{2, 2}, Pilots: job("a", nil, pending, pending)}, "[2] 0 [] []"},
		"a smaller job gives way":  {&skerryv1.Pool{GangDemand: []uint32{3}, Pilots: job("a", nil, pending, pending)}, "[] 0 [] [a]"},
		"a single pilot gives way": {&skerryv1.Pool{GangDemand: []uint32{4}, Demand: 1, Pilots: job("a", nil, pending)}, "[] 0 [] [a]"},
		"an unneeded job waits":    {&skerryv1.Pool{Demand: 1, Pilots: job("a", nil, pending, pending)}, "[] 1 [] []"},
		"unless it is in the way":  {&skerryv1.Pool{Demand: 1, Pilots: job("a", nil, pending, pending, pending, pending)}, "[] 0 [] [a]"},
		"idle":                     {&skerryv1.Pool{Pilots: slices.Concat(job("a", ago(time.Hour), up, up), job("b", ago(0), up, up))}, "[] 0 [a] []"},
		"one failed job":           {&skerryv1.Pool{GangDemand: []uint32{2, 2}, Ended: job("a", nil, ended, ended)}, "[2] 0 [] []"},
		"two failed jobs":          {&skerryv1.Pool{GangDemand: []uint32{2}, Demand: 2, Ended: slices.Concat(job("a", nil, ended, ended), job("b", nil, ended, ended))}, "[] 2 [] []"},
	} {
		c.pool.Spec = &skerryv1.PoolSpec{MaxPilots: 4, MaxNodes: 4}
		plan := scaler{idleTimeout: time.Minute, backoff: time.Minute}.plan(c.pool, time.Time{}, now)
		names := func(pilots []*skerryv1.Pilot) (all []string) {
			for _, p := range pilots {
				all = append(all, p.Name)
			}
			return all
		}
		if got := fmt.Sprint(plan.groups, plan.submit, names(plan.retire), names(plan.withdraw)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
