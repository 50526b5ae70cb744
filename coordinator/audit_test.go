package coordinator

import (
	"fmt"
	"slices"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestAuditCoversEveryChangeAndRefusal(t *testing.T) {
	virtual(t, func(t *testing.T) {
		e := newEstate(t)
		bob := e.token("agent", "bob")
		audits := rpc.NewAuditServiceClient(bearer{e.h2, e.token("admin", "root")}, e.url)
		for _, procedure := range procedures() {
			rule, c := rules.For(procedure), matrix[procedure[len("/skerry.v1."):]]
			if rule.Open() {
				continue
			}
			reason, _ := e.call(procedure, bob, e.fill(c.body), c.limit())
			records := must[skerryv1.ListAuditRecordsResponse](t)(audits.ListAuditRecords(t.Context(),
				connect.NewRequest(&skerryv1.ListAuditRecordsRequest{Agent: "bob", Action: string(rule.Method.Name())}))).GetRecords()
			if want := !rule.Reads() || reason == "PERMISSION_DENIED"; want != (len(records) > 0) || want && reason != "" && records[0].GetReason() != reason {
				t.Errorf("%s ended with %q, and has the records %v", procedure, reason, records)
			}
		}
	})
}

//skerry:test slow
func TestAuditIsCompleteAcrossLeaders(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 3)
		var want []string
		create := func() {
			for range 3 {
				name := fmt.Sprint("agent", len(want))
				waittest.Until(f.t, "a token through a follower", func() bool { _, err := f.followers()[0].token("agent", name); return err == nil })
				want = slices.Insert(want, 0, name)
			}
		}
		list := func() (got, missing []string) {
			n := f.leader()
			req := &skerryv1.ListAuditRecordsRequest{Action: "createtoken", Result: "ok", Limit: 2}
			for audits := rpc.NewAuditServiceClient(bearer{n.client(true), f.admin}, n.cfg.Advertise); ; {
				res, err := audits.ListAuditRecords(t.Context(), connect.NewRequest(req))
				if err != nil {
					return nil, nil
				}
				for _, r := range res.Msg.GetRecords() {
					if r.GetAddress() == "" || r.GetAgent() != "admin" {
						t.Fatal(r)
					}
					got = append(got, r.GetDetails()["subject"])
				}
				if req.PageToken = res.Msg.GetNextPageToken(); req.PageToken == "" {
					return slices.Compact(got), res.Msg.GetUnreachableCoordinators()
				}
			}
		}
		create()
		old := f.leader()
		old.stop()
		create()
		waittest.Until(f.t, "a list that names the stopped coordinator", func() bool {
			got, missing := list()
			return slices.Equal(missing, []string{old.name}) && len(got) >= 3 && slices.Equal(got[:3], want[:3])
		})
		old.start()
		waittest.Until(f.t, "all records, newest first", func() bool { got, missing := list(); return len(missing) == 0 && slices.Equal(got, want) })
		waittest.Until(f.t, "six intact logs", func() bool {
			n := f.leader()
			res, err := rpc.NewAuditServiceClient(bearer{n.client(true), f.admin}, n.cfg.Advertise).VerifyAudit(t.Context(), connect.NewRequest(&skerryv1.VerifyAuditRequest{}))
			return err == nil && res.Msg.GetIntact() && len(res.Msg.GetLogs()) == 6
		})
	})
}

func TestAuditSkipsPolls(t *testing.T) {
	virtual(t, func(t *testing.T) {
		e := newEstate(t)
		admin, bob, id := bearer{e.h2, e.token("admin", "root")}, bearer{e.h2, ""}, e.identityOf(e.token("agent", "bob"))
		waittest.Until(e.t, "a worker's credential", func() bool {
			credential, err := auth.Delegate(e.node, id)
			bob = bearer{e.h2, credential}
			return err == nil
		})
		want := func(action string, n int) []*skerryv1.AuditRecord {
			t.Helper()
			req := &skerryv1.ListAuditRecordsRequest{Action: action, Result: "ok"}
			got := must[skerryv1.ListAuditRecordsResponse](t)(rpc.NewAuditServiceClient(admin, e.url).ListAuditRecords(t.Context(), connect.NewRequest(req))).GetRecords()
			if len(got) != n {
				t.Fatalf("%s has %d records, want %d: %v", action, len(got), n, got)
			}
			return got
		}
		pools := rpc.NewPoolServiceClient(admin, e.url)
		update := &skerryv1.UpdatePoolRequest{Spec: &skerryv1.PoolSpec{Name: "idle", MaxPilots: 1}}
		for i, change := range []func(){func() {}, func() { update.Spec.MaxPilots++ }, func() { update.Problem = &skerryv1.PoolProblem{Reason: "JOB_HELD"} }, func() { update.Problem = nil }} {
			change()
			for range 3 {
				must[skerryv1.UpdatePoolResponse](t)(pools.UpdatePool(t.Context(), connect.NewRequest(update)))
			}
			want("UpdatePool", i+1)
		}
		pilot := must[skerryv1.CreatePilotResponse](t)(pools.CreatePilot(t.Context(), connect.NewRequest(&skerryv1.CreatePilotRequest{Pool: "idle"}))).GetPilot()
		ask := func() *skerryv1.Approval {
			req := connect.NewRequest(&skerryv1.RequestApprovalRequest{Tool: "run_shell"})
			return must[skerryv1.RequestApprovalResponse](t)(rpc.NewToolServiceClient(bob, e.url).RequestApproval(t.Context(), req)).GetApproval()
		}
		for range 3 {
			must[skerryv1.EndPilotResponse](t)(pools.EndPilot(t.Context(), connect.NewRequest(&skerryv1.EndPilotRequest{Pilot: pilot.GetName(), Gone: true})))
			ask()
		}
		if ended, created := want("EndPilot", 1)[0].Details, want("CreatePilot", 1)[0].Details; ended["pilot"] != pilot.GetName() || created["pilot.name"] != pilot.GetName() || created["pool"] != "idle" {
			t.Errorf("the records do not name the pilot: %v, %v", ended, created)
		}
		if held := want("UpdatePool", 4)[1].Details; held["problem.reason"] != "JOB_HELD" || held["spec.maxPilots"] != "2" {
			t.Errorf("the record does not show the change: %v", held)
		}
		want("RequestApproval", 1)
		decision := connect.NewRequest(&skerryv1.DecideApprovalRequest{ApprovalId: ask().GetId(), Approve: true})
		must[skerryv1.DecideApprovalResponse](t)(rpc.NewApprovalServiceClient(admin, e.url).DecideApproval(t.Context(), decision))
		ask() // uses the approval up
		want("RequestApproval", 2)

		for _, tool := range []string{"progress:task", "task"} { // both fail, because there is no runner
			_, _ = rpc.NewToolServiceClient(bob, e.url).CallWorker(t.Context(), connect.NewRequest(&skerryv1.CallWorkerRequest{Worker: "agents", Tool: tool}))
		}
		calls := connect.NewRequest(&skerryv1.ListAuditRecordsRequest{Action: "CallWorker", Result: "failed"})
		if got := must[skerryv1.ListAuditRecordsResponse](t)(rpc.NewAuditServiceClient(admin, e.url).ListAuditRecords(t.Context(), calls)).GetRecords(); len(got) != 1 || got[0].Details["tool"] != "task" {
			t.Errorf("a call and a poll of its progress: %v", got)
		}
	})
}
