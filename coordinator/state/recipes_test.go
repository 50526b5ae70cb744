package state

import (
	"fmt"
	"testing"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func recipeChange(op *raftlogv1.ChangeRecipe) *raftlogv1.Command {
	return &raftlogv1.Command{Op: &raftlogv1.Command_ChangeRecipe{ChangeRecipe: op}}
}

func keepRecipe(n int, bytes, added uint64, base string) *raftlogv1.Command {
	return recipeChange(&raftlogv1.ChangeRecipe{VersionId: fmt.Sprint("av_", n), MostBytes: 1000, Change: &raftlogv1.ChangeRecipe_Keep{Keep: &raftlogv1.ArtifactVersion{
		Id: fmt.Sprint("av_r", n), Runner: "r1", Tree: "t", Size: added, AsRecipe: &raftlogv1.RecipeRecord{Bytes: bytes, SharesWith: base}}}})
}

// withRecipes has three versions of ann's, of 10 bytes each, whose recipes share files in a row.
func withRecipes(t *testing.T) *log {
	l := withProject(t)
	for n := 1; n <= 3; n++ {
		l.apply(declare(fmt.Sprint("av_", n), fmt.Sprint("art_", n), "ann", "r1", fmt.Sprint("f", n), "x"))
	}
	for _, cmd := range []*raftlogv1.Command{keepRecipe(1, 100, 100, ""), keepRecipe(2, 105, 20, "av_r1"), keepRecipe(3, 106, 7, "av_r2")} {
		if failure := l.apply(cmd).GetFailure(); failure != nil {
			t.Fatal(failure)
		}
	}
	return l
}

func TestRecipesPassTheirChargeOn(t *testing.T) {
	l := withRecipes(t)
	want := func(when string, recipes uint64, artifacts int) {
		t.Helper()
		r := l.s.Read()
		count, bytes := r.FamilyArtifacts("ann")
		if total := recipes + 10*uint64(artifacts); count != artifacts || bytes != total || r.ArtifactUsage("p").GetBytes() != total {
			t.Errorf("%s: %d artifacts of %d bytes, project %v; want %d of %d", when, count, bytes, r.ArtifactUsage("p"), artifacts, total)
		}
	}
	want("kept", 127, 3)
	l.apply(recipeChange(&raftlogv1.ChangeRecipe{VersionId: "av_2", Change: &raftlogv1.ChangeRecipe_Release{Release: "released"}}))
	want("the middle one released", 127, 3)
	l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_DeleteArtifact{DeleteArtifact: &raftlogv1.DeleteArtifact{Id: "art_1"}}})
	want("the first one deleted", 106, 2)
	if reason := l.apply(keepRecipe(2, 900, 1, "av_r1")).GetFailure().GetReason(); reason != problem.LimitExceeded {
		t.Errorf("a recipe whose base is gone counts in full, but got %q", reason)
	}
	if v := l.s.Read().ArtifactVersion("av_2"); v.GetRecipe() != "" || v.GetNoRecipe() != "released" {
		t.Errorf("released: %v", v)
	}
}

func TestPurgeKeepsOnlySharedRecipes(t *testing.T) {
	l := withRecipes(t)
	l.apply(recipeChange(&raftlogv1.ChangeRecipe{VersionId: "av_3", Change: &raftlogv1.ChangeRecipe_Share{Share: true}}))
	l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_ScheduleDeletion{ScheduleDeletion: &raftlogv1.Deletion{Id: "d", Kind: skerryv1.DeletesAgent, Target: "ann", Agents: []string{"ann"}}}})
	l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_ExecuteDeletion{ExecuteDeletion: &raftlogv1.DeletionStep{Id: "d"}}})
	r := l.s.Read()
	if r.Agent("ann") != nil || r.ArtifactVersion("av_r1") != nil || r.ArtifactVersion("av_1").GetRecipe() != "" || r.ArtifactVersion("av_r2") != nil {
		t.Errorf("private recipes stayed: %v", r.ArtifactsAt("r1"))
	}
	if shared := r.ArtifactVersion("av_r3"); shared.GetSize() != 106 || shared.GetAgent() != "ann"+purgedSuffix {
		t.Errorf("the shared one: %v", shared)
	}
}
