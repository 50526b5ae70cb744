package devices

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

//skerry:test slow
func TestWhatAVisitMakesNeedsATokenForTheHome(t *testing.T) {
	s := newSite(t, "", chips(0, "")+noIndex, chips(2, "")+noIndex)
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	kid := &devtest.Mover{Client: s.Client(devtest.Succeed(t, ann.Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: "kid"}).Secret)}
	kid.On(t, "r1", "true")
	s.stay(mover)
	s.stay(kid)
	env := ann.MakeEnvironment(t)
	revision := ann.Wheel(env, "", "during", "1.0").Id
	transfer := mover.Transfer(t, &skerryv1.StartTransferRequest{Source: s.workspace(mover).Id, Target: s.workspace(kid).Id}, "mine:theirs").Id

	for runner, want := range map[string]string{"r1": "", "r2": problem.NotFound} {
		token := s.tokenFor("ann", runner)
		environments, transfers := rpc.NewEnvironmentServiceClient(s.Connection(token)), rpc.NewTransferServiceClient(s.Connection(token))
		for what, err := range map[string]error{
			"environment": devtest.CallErr(environments.ListRevisions, &skerryv1.ListRevisionsRequest{EnvironmentId: env}),
			"revision":    devtest.CallErr(environments.GetRevision, &skerryv1.GetRevisionRequest{RevisionId: revision}),
			"transfer":    devtest.CallErr(transfers.GetTransfer, &skerryv1.GetTransferRequest{TransferId: transfer}),
		} {
			if problem.Of(err).GetReason() != want {
				t.Errorf("the %s with a token for %s: %v", what, runner, err)
			}
		}
	}
}
