package state

import (
	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// A recipe is a row of the table of versions, so that it is copied, moved and counted like one.
// No artifact lists it.

const indexSharesWith = "shares_with" // recipes by the recipe that has some of their files

// KeepsRecipes reports whether all coordinators know recipes.
func (r Reader) KeepsRecipes() bool { return r.ActiveVersion() >= recipeVersion }

func sharesWith(v *raftlogv1.ArtifactVersion) string { return v.GetAsRecipe().GetSharesWith() }

func (p processor) changeRecipe(cmd *raftlogv1.Command, op *raftlogv1.ChangeRecipe) *raftlogv1.Answer {
	v := proto.CloneOf(p.ArtifactVersion(op.GetVersionId()))
	if v == nil || v.GetAsRecipe() != nil {
		return refuse(problem.NotFound, "artifact.version", "no such version")
	}
	recipe := proto.CloneOf(p.ArtifactVersion(v.GetRecipe()))
	switch change := op.GetChange().(type) {
	case *raftlogv1.ChangeRecipe_Keep:
		if recipe != nil {
			return refuse(problem.AlreadyExists, "artifact.version", "the version has a recipe")
		}
		return p.addRecipe(cmd, v, change.Keep, op.GetMostBytes())
	case *raftlogv1.ChangeRecipe_Missing:
		if recipe == nil {
			v.NoRecipe = change.Missing
			p.put(tableArtifactVersions, v)
		}
	case *raftlogv1.ChangeRecipe_Share:
		if recipe == nil {
			return refuse(problem.NotFound, "artifact.version", "the version has no recipe")
		}
		recipe.AsRecipe.Shared, recipe.AsRecipe.ChainShared = change.Share, change.Share && op.GetWithChain()
		p.put(tableArtifactVersions, recipe)
	case *raftlogv1.ChangeRecipe_Release:
		p.releaseRecipe(v, change.Release)
	}
	return counted(1)
}

func (p processor) addRecipe(cmd *raftlogv1.Command, v, kept *raftlogv1.ArtifactVersion, mostBytes uint64) *raftlogv1.Answer {
	switch {
	case kept.GetId() == "" || p.ArtifactVersion(kept.GetId()) != nil:
		return refuse(problem.InvalidArgument, "id", "is empty or used")
	case kept.GetTree() == "":
		return refuse(problem.InvalidArgument, "tree", "is empty")
	case p.Runner(kept.GetRunner()) == nil:
		return refuse(problem.NoRunner, "runner", "no runner %q", kept.GetRunner())
	case p.Agent(v.GetAgent()) == nil:
		return refuse(problem.NotFound, "agent", "no agent %q", v.GetAgent())
	}
	r := &raftlogv1.ArtifactVersion{Id: kept.GetId(), Artifact: v.GetId(), Project: v.GetProject(), Agent: v.GetAgent(), Workspace: v.GetWorkspace(), Created: cmd.GetTime(),
		Runner: kept.GetRunner(), Copies: []string{kept.GetRunner()}, Tree: kept.GetTree(), Digest: kept.GetTree(), AsRecipe: &raftlogv1.RecipeRecord{Bytes: kept.GetAsRecipe().GetBytes()}}
	r.Size = r.GetAsRecipe().GetBytes()
	if base := p.ArtifactVersion(sharesWith(kept)); base.GetAsRecipe() != nil && base.GetAgent() == v.GetAgent() {
		shared := min(r.GetSize()-min(r.GetSize(), kept.GetSize()), base.GetAsRecipe().GetBytes()) // at most what the base has
		r.AsRecipe.SharesWith, r.Size = base.GetId(), r.GetSize()-shared
	}
	usage := proto.CloneOf(p.ArtifactUsage(v.GetProject()))
	if refusal := bytesRoom(usage, r.GetSize(), mostBytes); refusal != nil {
		return refusal
	}
	usage.Bytes += r.GetSize()
	v.Recipe, v.NoRecipe = r.GetId(), ""
	p.put(tableArtifactVersions, r)
	p.put(tableArtifactVersions, v)
	p.put(tableArtifactUsage, usage)
	return counted(1)
}

// releaseRecipe removes a version's recipe, if it has one.
func (p processor) releaseRecipe(v *raftlogv1.ArtifactVersion, why string) {
	if v.GetRecipe() == "" {
		return
	}
	p.removeRecipe(v.GetRecipe())
	v = proto.CloneOf(v)
	v.Recipe, v.NoRecipe = "", why
	p.put(tableArtifactVersions, v)
}

// removeRecipe passes a recipe's charge on to those that share files with it. That can count
// a file twice, but never leaves one out.
func (p processor) removeRecipe(id string) {
	gone := p.ArtifactVersion(id)
	if gone == nil {
		return
	}
	usage := proto.CloneOf(p.ArtifactUsage(gone.GetProject()))
	usage.Bytes -= gone.GetSize()
	base := sharesWith(gone)
	for _, heir := range all[raftlogv1.ArtifactVersion](p.txn, tableArtifactVersions, indexSharesWith, id) {
		heir = proto.CloneOf(heir)
		size := min(heir.GetAsRecipe().GetBytes(), heir.GetSize()+gone.GetSize())
		usage.Bytes += size - heir.GetSize()
		heir.Size, heir.AsRecipe.SharesWith = size, base
		p.put(tableArtifactVersions, heir)
	}
	p.remove(tableArtifactVersions, gone)
	p.put(tableArtifactUsage, usage)
}

// releasePrivateRecipes removes what only a purged agent could use, and has its files.
func (p processor) releasePrivateRecipes(agent string) {
	for _, r := range p.ArtifactsBy(agent) {
		if r.GetAsRecipe() != nil && !r.GetAsRecipe().GetShared() {
			p.releaseRecipe(p.ArtifactVersion(r.GetArtifact()), "it was private, and its agent was purged")
		}
	}
}
