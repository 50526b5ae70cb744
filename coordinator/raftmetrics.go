package coordinator

import (
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"skerry.internal/coordinator/internal/cluster/membership"
)

// watchRaft registers gauges of this coordinator's part in the cluster.
func (m *metrics) watchRaft(c *Coordinator) {
	f := promauto.With(prometheus.WrapRegistererWithPrefix("skerry_raft_", m.registerer))
	r := c.node.Raft
	for _, g := range []struct {
		name, help string
		read       func() float64
	}{
		{"leader", "1 if this coordinator is the leader and serves calls.", func() float64 { return number(c.leadership.Leads()) }},
		{"has_leader", "1 if this coordinator knows the current leader.", func() float64 { return number(c.Ready()) }},
		{"term", "Current Raft term.", func() float64 { return float64(r.CurrentTerm()) }},
		{"applied_index", "Index of the last applied log entry.", func() float64 { return float64(r.AppliedIndex()) }},
		{"commit_index", "Index of the last committed log entry.", func() float64 { return float64(r.CommitIndex()) }},
		{"last_index", "Index of the last log entry.", func() float64 { return float64(r.LastIndex()) }},
		{"last_contact_seconds", "Time since this follower last heard from the leader; 0 on the leader.", func() float64 { return lastContact(r) }},
		{"stalled", "1 while a write to the log takes longer than raft.stall_timeout.", func() float64 { return number(c.node.Stall.Stalled.Load()) }},
		{"disk_unwritable", "1 while data_dir is full or read-only, or writes to the log fail.", func() float64 { return number(c.node.Disk.Problem() != "") }},
		{"members_healthy", "Healthy voting coordinators. Followers report 0.", func() float64 { return c.healthyVoters() }},
		{"command_version", "Highest Raft command version that the cluster accepts.", func() float64 { return float64(c.state.Read().ActiveVersion()) }},
	} {
		f.NewGaugeFunc(prometheus.GaugeOpts{Name: g.name, Help: g.help}, g.read)
	}
	for _, state := range []string{membership.MemberVoter, membership.MemberNonVoter} {
		f.NewGaugeFunc(prometheus.GaugeOpts{Name: "members", Help: "Coordinators in the Raft configuration, by voting state.",
			ConstLabels: prometheus.Labels{"state": state}}, func() float64 { return countServers(c.node.Servers(), state == membership.MemberVoter) })
	}
}

func (c *Coordinator) healthyVoters() float64 {
	switch {
	case !c.leadership.Leads():
		return 0
	case c.node.Lone:
		return number(c.node.DiskProblem() == "")
	}
	return float64(c.members.Healthy.Load())
}

func number(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}

func lastContact(r *raft.Raft) float64 {
	at := r.LastContact()
	if r.State() == raft.Leader || at.IsZero() {
		return 0
	}
	return time.Since(at).Seconds()
}

func countServers(servers []raft.Server, voters bool) (n float64) {
	for _, s := range servers {
		if (s.Suffrage == raft.Voter) == voters {
			n++
		}
	}
	return n
}
