package pools

import (
	"testing"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type connected map[string]*raftlogv1.Runner

func (c connected) Runner(name string) *raftlogv1.Runner { return c[name] }

func TestConnectedPilotIsNoObstacle(t *testing.T) {
	const held = "job 9 cannot start (JobHeldAdmin)"
	for _, c := range []struct {
		problem, reasonOfB string
		remains            bool
	}{{held, "Resources", false}, {held, "JobHeldAdmin", true}, {"squeue failed", "Resources", true}} {
		view, o := connected{}, &observation{problem: &skerryv1.PoolProblem{Message: c.problem}, queued: map[string]bool{"a": true, "b": true}}
		o.jobs = map[string]*skerryv1.PilotJob{
			"a": {Id: "9", State: "PENDING", Reason: "JobHeldAdmin"}, "b": {Id: "10", State: "PENDING", Reason: c.reasonOfB}}
		if o.obstacle(view) == nil || o.job(view, "a").GetReason() != "JobHeldAdmin" {
			t.Errorf("%v: before the start, the problem is %v and the job %v", c, o.obstacle(view), o.job(view, "a"))
		}
		view["a"] = &raftlogv1.Runner{Version: "1"}
		if a, b := o.job(view, "a"), o.job(view, "b"); a.Id != "9" || a.State != "" || a.Reason != "" || b.Reason != c.reasonOfB {
			t.Errorf("%v: the jobs are %v and %v", c, a, b)
		}
		if got := o.obstacle(view); (got != nil) != c.remains {
			t.Errorf("%v: the problem is %v", c, got)
		}
	}
}
