package devices

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestAFileKeepsItsAuthorAmongConcurrentCommandsThroughVisits(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	client, token := s.Agent("ann")
	ann := &devtest.Mover{Client: client}
	ann.On(t, "r1", "true")
	// The sleep exceeds the slack of change times, so the next command is submitted after the write.
	author := ann.Start(t, "echo new > result; sleep 0.1; echo written; until [ -e stop ]; do sleep 0.05; done", devtest.Beside())
	s.Eventually("it has written", func() bool { return ann.Log(t, author.Id, "") != "" })
	ann.Wait(t, ann.Start(t, "true", devtest.Beside()).Id)
	if got := ann.Read(t, "result"); got != "new\n" {
		t.Fatalf("the other command has committed %q", got)
	}
	ann.Wait(t, ann.Start(t, "touch stop", devtest.Beside()).Id)
	ann.Wait(t, author.Id)

	artifacts := rpc.NewArtifactServiceClient(s.Connection(token))
	wantAuthor := func(name string) {
		t.Helper()
		declared := devtest.Succeed(t, artifacts.DeclareArtifacts, &skerryv1.DeclareArtifactsRequest{Paths: []string{"result"}, Name: name}).Results[0]
		if declared.GetAuthor().GetExecutionId() != author.Id {
			t.Errorf("%s: want the author %s in %v", name, author.Id, declared)
		}
	}
	wantAuthor("before")
	job := s.stay(ann)
	wantAuthor("during")
	s.Cancel(client, job.Id)
	ann.Wait(t, job.Id)
	wantAuthor("after")
}
