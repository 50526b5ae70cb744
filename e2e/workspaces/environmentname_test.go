package workspaces

import (
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

//skerry:test quick
func TestEnvironmentNamesAndInbox(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	c, secret := a.Agent("owner")
	k := &devtest.Keeper{Client: c, T: t, Env: rpc.NewEnvironmentServiceClient(&http.Client{Transport: devtest.Bearer(secret)}, a.Ready.Endpoint)}
	want := map[string]string{} // inbox texts by revision
	create := func(req *skerryv1.CreateEnvironmentRequest, outcome string) *skerryv1.EnvironmentRevision {
		t.Helper()
		res, err := k.Env.CreateEnvironment(t.Context(), connect.NewRequest(req))
		if err != nil {
			t.Fatal(err)
		}
		want[res.Msg.GetRevision().GetId()] = outcome
		return res.Msg.GetRevision()
	}
	k.Ended(create(&skerryv1.CreateEnvironmentRequest{Runner: "one", Name: "Near", Language: "python"}, "ready"))
	k.Ended(create(&skerryv1.CreateEnvironmentRequest{Runner: "two", Name: "far away", Language: "python"}, "ready"))
	k.Ended(create(&skerryv1.CreateEnvironmentRequest{Name: "copy", Base: "far away"}, "ready"))
	res, err := k.Env.InstallPackages(t.Context(), connect.NewRequest(&skerryv1.InstallPackagesRequest{EnvironmentId: "near", Packages: []string{"absent"}}))
	if err != nil {
		t.Fatal(err)
	}
	want[res.Msg.GetRevision().GetId()] = `"Near", revision 2 (install absent): failed: `

	var entries []*skerryv1.InboxEntry
	a.Eventually("each change has an inbox entry", func() bool {
		res, err := a.Inbox(secret).ReadInbox(t.Context(), connect.NewRequest(&skerryv1.ReadInboxRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		entries = res.Msg.GetEntries()
		return len(entries) >= len(want)
	})
	for _, e := range entries {
		if text := want[e.GetId()]; e.GetKind() != "environment_end" || text == "" || !strings.Contains(e.GetText(), text) {
			t.Errorf("entry %v, want %q", e, text)
		}
		delete(want, e.GetId())
	}
	failed, err := k.Env.GetRevision(t.Context(), connect.NewRequest(&skerryv1.GetRevisionRequest{RevisionId: res.Msg.GetRevision().GetId()}))
	if err != nil {
		t.Fatal(err)
	}
	if log := c.Log(t, failed.Msg.GetRevision().GetSteps()[0].GetExecutionId(), "stdout"); !strings.Contains(log, "absent") || strings.Contains(log, "Retrying") {
		t.Errorf("pip did not reach the index on 127.0.0.1: %s", log)
	}

	for name, runner := range map[string]string{"NEAR": "one", "copy": "two"} {
		e := c.Wait(t, c.Start(t, "true", &skerryv1.RunOptions{EnvironmentId: name}).Id)
		if c.PlacedOn(t, e) != runner || !strings.EqualFold(e.GetEnvironment().GetName(), name) {
			t.Errorf("%s ran on %s in %v", name, e.GetRunner(), e.GetEnvironment())
		}
	}
	other, _ := a.Agent("other")
	_, err = other.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: &skerryv1.RunOptions{Runner: "one", EnvironmentId: "near"}}))
	if problem.Of(err).GetReason() != problem.NotFound {
		t.Errorf("the name of another agent's environment: %v", err)
	}
}
