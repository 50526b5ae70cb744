package workspaces

import (
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// F40: an environment is carried to another runner and works there as it is;
// shipping it again is its next revision there, and moves what changed.
func TestF40EnvironmentsAreShipped(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	ada, eve := a.Keeper("ada"), a.Keeper("eve")
	made, err := ada.Env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Runner: "one", Name: "science", Language: "python"}))
	if err != nil {
		t.Fatal(err)
	}
	ada.Ended(made.Msg.GetRevision())
	env := made.Msg.GetEnvironment().GetId()
	first := ada.Wheel(env, "one", "alpha", "1.0")
	ship := func(k *devtest.Keeper, id, to string) (*skerryv1.Environment, *skerryv1.EnvironmentRevision, error) {
		res, err := k.Env.ShipEnvironment(t.Context(), connect.NewRequest(&skerryv1.ShipEnvironmentRequest{EnvironmentId: id, Runner: to}))
		if err != nil {
			return nil, nil, err
		}
		return res.Msg.GetEnvironment(), k.Ended(res.Msg.GetRevision()), nil
	}
	there, rev, err := ship(ada, env, "two")
	if err != nil {
		t.Fatal(err)
	}
	if there.GetRunner() != "two" || there.GetName() != "science" || there.GetOrigin() != env || rev.GetShippedFrom() != first.GetId() || rev.GetDigest() != first.GetDigest() ||
		rev.GetShippedBytes() == 0 || rev.GetRoute() == "" || len(rev.GetPackages()) != 1 || rev.GetPackages()[0].GetSha256() != first.GetPackages()[0].GetSha256() {
		t.Errorf("shipped %v %v of %v", there, rev, first)
	}
	run := func(id string) string {
		// Without a runner named: it runs where the environment is.
		e := ada.Wait(t, ada.Start(t, `python -c 'import alpha; print(alpha.VALUE)'`, &skerryv1.RunOptions{EnvironmentId: id}).Id)
		return ada.PlacedOn(t, e) + " " + strings.TrimSpace(e.GetStdout().GetText())
	}
	if got := run(there.GetId()); got != "two 1.0" {
		t.Errorf("there: %q", got)
	}
	second := ada.Wheel(env, "one", "alpha", "2.0")
	again, rev2, err := ship(ada, env, "two")
	if err != nil || again.GetId() != there.GetId() || rev2.GetNumber() != 2 || rev2.GetShippedFrom() != second.GetId() {
		t.Fatalf("again: %v %v %v", again, rev2, err)
	}
	if rev2.GetShippedBytes() >= rev.GetShippedBytes() {
		t.Errorf("%d bytes were moved for a change, %d for all of it", rev2.GetShippedBytes(), rev.GetShippedBytes())
	}
	if got := run(there.GetId()); got != "two 2.0" {
		t.Errorf("there: %q", got)
	}
	for name, c := range map[string]struct {
		who    *devtest.Keeper
		to     string
		reason string
	}{"another agent": {eve, "two", problem.NotFound}, "the same runner": {ada, "one", problem.InvalidArgument}, "no runner": {ada, "none", problem.NoRunner}, "nothing": {ada, "", problem.InvalidArgument}} {
		if _, _, err := ship(c.who, env, c.to); problem.Of(err).GetReason() != c.reason {
			t.Errorf("%s: %v", name, err)
		}
	}
	// Another's environment can't be used, nor one of another runner there.
	if _, err := eve.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: &skerryv1.RunOptions{EnvironmentId: env}})); problem.Of(err).GetReason() != problem.NotFound {
		t.Errorf("another's environment: %v", err)
	}
	if _, err := ada.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: &skerryv1.RunOptions{EnvironmentId: env, Runner: "two"}})); problem.Of(err).GetReason() != problem.InvalidArgument {
		t.Errorf("an environment of another runner: %v", err)
	}
}
