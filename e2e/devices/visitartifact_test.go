package devices

import (
	"slices"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// tokenFor returns another token of an agent, which allows only one runner.
func (s site) tokenFor(agent, runner string) string {
	s.t.Helper()
	return devtest.Succeed(s.t, s.CA.Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: agent, Runners: []string{runner}}).Secret
}

//skerry:test slow
func TestAnArtifactOfAVisitBelongsToTheHome(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann, token := s.agentWithToken("ann", "r1")
	artifacts, recipes := rpc.NewArtifactServiceClient(s.Connection(token)), rpc.NewRecipeServiceClient(s.Connection(token))
	mine := &skerryv1.ArtifactSelector{Name: "mine"}
	job := s.stay(ann)

	version := devtest.Succeed(t, artifacts.DeclareArtifacts, &skerryv1.DeclareArtifactsRequest{Paths: []string{"mine"}}).Results[0].GetArtifact().GetLatest()
	if version.GetOrigin().GetRunner() != "r1" || !slices.Contains(version.GetRunners(), "r2") {
		t.Errorf("declared: %v", version)
	}
	if copied := devtest.Succeed(t, artifacts.CopyArtifact, &skerryv1.CopyArtifactRequest{Artifact: mine, Path: "copy"}); copied.Runner != "r1" {
		t.Errorf("the copy names runner %s, which selects another workspace", copied.Runner)
	}
	atHome := rpc.NewArtifactServiceClient(s.Connection(s.tokenFor("bob", "r1")))
	read := &skerryv1.ReadArtifactRequest{Artifact: mine}
	if got := devtest.Succeed(t, atHome.ReadArtifact, read).Text; got != "ann\n" {
		t.Errorf("a token for the home reads %q", got)
	}
	devtest.Refuse(t, rpc.NewArtifactServiceClient(s.Connection(s.tokenFor("cy", "r2"))).ReadArtifact, read, problem.NotFound, "no such artifact")
	rerun := func() {
		t.Helper()
		r := devtest.Succeed(t, recipes.RerunArtifact, &skerryv1.RerunArtifactRequest{Artifact: mine}).Rerun
		s.Eventually("the rerun ends", func() bool {
			r = devtest.Succeed(t, recipes.GetRerun, &skerryv1.GetRerunRequest{RerunId: r.Id, WaitMs: 1000}).Rerun
			return r.Outcome != ""
		})
		if r.Runner != "r1" || r.Digest != version.GetDigest() {
			t.Errorf("the rerun: %v", r)
		}
	}
	rerun()

	s.Cancel(ann.Client, job.Id)
	s.awaitHome(ann)
	s.Eventually("the home has the version and its recipe", func() bool {
		latest := devtest.Succeed(t, artifacts.GetArtifact, &skerryv1.GetArtifactRequest{Artifact: mine}).Artifact.Latest
		return slices.Contains(latest.GetRunners(), "r1") && slices.Contains(latest.GetRecipe().GetRunners(), "r1")
	})
	s.Crash("r2")
	if got := devtest.Succeed(t, atHome.ReadArtifact, read).Text; got != "ann\n" {
		t.Errorf("without the visited runner, it reads %q", got)
	}
	rerun()
}
