package devices

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestAnArtifactGetsTheSameRecipeDuringAVisit(t *testing.T) {
	const offline = "environments: {offline: true}\n"
	s := newSite(t, "", chips(0, "")+offline, chips(1, "")+offline)
	client, token := s.Agent("ann")
	ann := &devtest.Mover{Client: client}
	artifacts, recipes := rpc.NewArtifactServiceClient(s.Connection(token)), rpc.NewRecipeServiceClient(s.Connection(token))
	recipeOf := func(path, name string) *skerryv1.GetRecipeResponse {
		t.Helper()
		declared := devtest.Succeed(t, artifacts.DeclareArtifacts, &skerryv1.DeclareArtifactsRequest{Paths: []string{path}, Name: name}).Results[0]
		if declared.GetAuthor() == nil {
			t.Fatalf("%s has no recipe: %v", name, declared)
		}
		res := devtest.Succeed(t, recipes.GetRecipe, &skerryv1.GetRecipeRequest{Artifact: &skerryv1.ArtifactSelector{Name: name}})
		if res.Recipe.GetImageId() != "" { // each runner has its own record of an image, whose length can differ
			res.Recipe.Bytes, res.Recipe.ChainBytes = 0, 0
		}
		return &skerryv1.GetRecipeResponse{Recipe: res.Recipe, Chain: res.Chain, NoChain: res.NoChain}
	}
	provenance := func(path string) *skerryv1.ExecutionOrigin {
		t.Helper()
		return devtest.Succeed(t, ann.Files.GetFileProvenance, &skerryv1.GetFileProvenanceRequest{Path: path}).Revisions[0].GetExecution()
	}

	ann.On(t, "r1", "seq 3 > input")
	s.wantRun(ann, ann.Start(t, "tac input > visited", onChips(1)), "r2", "")
	s.awaitHome(ann)
	ann.On(t, "r1", "wc -l visited > result")

	// A shared environment and an image stay at home.
	admin := &devtest.Keeper{Client: s.CA, T: t, Env: rpc.NewEnvironmentServiceClient(s.Connection(s.Ready.Token))}
	base := devtest.Succeed(t, admin.Env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Runner: "r1", Name: "base", Language: "python", Shared: true})
	admin.Ended(base.Revision)
	s.wantRun(ann, ann.Start(t, "python -c 'print(6*7)' > shared", &skerryv1.RunOptions{EnvironmentId: "base"}), "r1", "")
	owner := devtest.ImageOwner{Client: client, T: t, Images: rpc.NewImageServiceClient(s.Connection(token))}
	owner.Upload("r1", "box", imagetest.Bash(t))
	s.wantRun(ann, ann.Start(t, "echo image > boxed", &skerryv1.RunOptions{Image: "box"}), "r1", "")

	want, origins := map[string]*skerryv1.GetRecipeResponse{}, map[string]*skerryv1.ExecutionOrigin{}
	for _, path := range []string{"visited", "result", "shared", "boxed"} {
		want[path], origins[path] = recipeOf(path, path+"-home"), provenance(path)
	}

	s.stay(ann)
	for path := range want {
		if got := recipeOf(path, path+"-away"); !proto.Equal(got, want[path]) {
			t.Errorf("the recipe of %s is\n%v, and at home\n%v", path, got, want[path])
		}
		if got := provenance(path); got == nil || !proto.Equal(got, origins[path]) {
			t.Errorf("the origin of %s is %v, and at home %v", path, got, origins[path])
		}
	}
}
