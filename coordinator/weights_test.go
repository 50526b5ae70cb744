package coordinator

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/exec/inbox"
	"skerry.internal/coordinator/internal/files/transfer"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// One agent's children could fill the memory of all coordinators with timers, a
// thousand each, for good (I10).
func TestI10OneFamilyCannotFillTheState(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.quota.Most = 1 << 20
		var age atomic.Int64
		k.quota.Since = func(at time.Time) time.Duration { return max(time.Since(at), time.Duration(age.Swap(0))) }
		ann, bob := k.as(k.token("agent", "ann")), k.as(k.token("agent", "bob"))
		kid := k.as(must[skerryv1.CreateTokenResponse](t)(ann.tokens.CreateToken(t.Context(), createToken(&skerryv1.CreateTokenRequest{Subject: "kid"}))).GetSecret())
		long := strings.Repeat("\U0001F600", inbox.MaxMessage)
		create := func(as api) error {
			_, err := as.timers.CreateTimer(t.Context(), connect.NewRequest(&skerryv1.CreateTimerRequest{AfterMs: 3_600_000, Message: long}))
			return err
		}
		if err := create(kid); err != nil {
			t.Fatal(err)
		}
		// As if they had come through another leader.
		if _, err := ann.tokens.CreateToken(t.Context(), createToken(&skerryv1.CreateTokenRequest{Subject: "full"})); err != nil {
			t.Fatal(err)
		}
		due := timestamppb.New(time.Now().Add(time.Hour))
		for range k.quota.Most / len(long) {
			timer := &raftlogv1.Timer{Id: ids.New(ids.Timer, 0, time.Now()).String(), Agent: "full", Due: due, Message: long}
			if _, err := k.node.Apply(t.Context(), &raftlogv1.Command{Op: &raftlogv1.Command_CreateTimer{CreateTimer: &raftlogv1.CreateTimer{Timer: timer}}}); err != nil {
				t.Fatal(err)
			}
		}
		age.Store(int64(time.Hour)) // it was long ago
		for name, as := range map[string]api{"its own": ann, "a child's": kid} {
			if p := problem.Of(create(as)); p.GetReason() != problem.LimitExceeded || p.GetRemedy() == "" {
				t.Errorf("%s timer: %v", name, p)
			}
		}
		if _, err := kid.tokens.CreateToken(t.Context(), createToken(&skerryv1.CreateTokenRequest{Subject: "kid"})); problem.Of(err).GetReason() != problem.LimitExceeded {
			t.Errorf("a token: %v", err)
		}
		if err := create(bob); err != nil {
			t.Errorf("another agent: %v", err)
		}
		if _, err := k.node.Apply(t.Context(), &raftlogv1.Command{Op: &raftlogv1.Command_ArchiveAgent{ArchiveAgent: &raftlogv1.ArchiveAgent{Name: "full"}}}); err != nil {
			t.Fatal(err)
		}
		age.Store(int64(10 * time.Second))
		if err := create(ann); err != nil {
			t.Errorf("after the timers went: %v", err)
		}
	})
}

// Children, a hundred transfers each, could take all places that there are for
// transfers of everybody.
//
//skerry:test slow
func TestOneFamilyLeavesTransfersToOthers(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		stop := k.run(newNamed("a"))
		ann, bob := k.token("agent", "ann"), k.token("agent", "bob")
		places := map[string]string{}
		for name, token := range map[string]string{"ann": ann, "bob": bob} {
			places[name] = must[skerryv1.RunShellResponse](t)(k.as(token).executions.RunShell(t.Context(), shellOn("a", ""))).GetExecution().GetWorkspace()
		}
		stop()
		waittest.Until(k.t, "a away", func() bool { return k.links.Get("a") == nil })
		for i := range transfer.FamilyTransfers / state.MaxActiveTransfers {
			kid := fmt.Sprintf("kid%d", i)
			must[skerryv1.CreateTokenResponse](t)(k.as(ann).tokens.CreateToken(t.Context(), createToken(&skerryv1.CreateTokenRequest{Subject: kid})))
			for range state.MaxActiveTransfers {
				if _, err := k.node.Apply(t.Context(), &raftlogv1.Command{Op: &raftlogv1.Command_CreateTransfer{CreateTransfer: &raftlogv1.CreateTransfer{Transfer: &raftlogv1.Transfer{
					Id: ids.New(ids.Transfer, 1, time.Now()).String(), Agent: kid, Source: places["ann"], Target: places["ann"], SourceRunner: "a", TargetRunner: "a"}}}}); err != nil {
					t.Fatal(err)
				}
			}
		}
		for name, want := range map[string]string{"ann": problem.LimitExceeded, "bob": ""} {
			transfers := rpc.NewTransferServiceClient(bearer{k.h2, map[string]string{"ann": ann, "bob": bob}[name]}, k.url)
			_, err := transfers.StartTransfer(t.Context(), connect.NewRequest(&skerryv1.StartTransferRequest{Source: places[name], Target: places[name],
				SourceSnapshot: "sha256:1", Mappings: []*skerryv1.TransferMapping{{Source: "x", Target: "y"}}}))
			if got := problem.Of(err).GetReason(); got != want || (want == "" && err != nil) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}
