package pools

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// The new leader cannot read the record of the command that fills the pilot, because its storage runner is down.
func TestANewLeaderSendsNothingToAPilotThatAnUnknownCommandFills(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	joins := rpc.NewJoinServiceClient(s.Connection(s.Ready.Token))
	s.Join("other", devtest.Succeed(t, joins.CreateJoinToken, &skerryv1.CreateJoinTokenRequest{Role: "runner", Name: "other"}).Secret, "storage_only: true\n")
	s.Up("other")
	homedOn := func(agent, storage string) *devtest.Client {
		token := devtest.Succeed(t, s.CA.Tokens.CreateToken, &skerryv1.CreateTokenRequest{Role: "agent", Subject: agent, Runners: []string{storage, "cpu-pilot-*"}})
		return s.Machines(t, token.Secret).Client()
	}
	ada, bob := homedOn("ada", "other"), homedOn("bob", "store")
	one := s.Pilot("cpu", "slots: 1\n")
	long := ada.Start(t, "sleep 600", devtest.Background())
	s.Eventually("it runs", func() bool { return ada.Get(t, long.Id).State == "running" })

	s.Nodes["other"].Kill()
	s.Head.Kill()
	s.Head.Start()
	s.Up("store")
	s.Up(one)
	next := bob.Start(t, "true", devtest.Background())
	s.AwaitDemand("cpu", 1, 1)
	two := s.Pilot("cpu", "slots: 1\n")
	s.Eventually("it has a pilot", func() bool { return strings.HasPrefix(bob.Get(t, next.Id).Runner, "cpu-pilot-") })
	if e := bob.Get(t, next.Id); e.Runner != two {
		t.Fatalf("it was sent to the full pilot: %v", e)
	}
	if e := bob.Wait(t, next.Id); e.State != "completed" {
		t.Errorf("on the second pilot: %v", e)
	}
}
