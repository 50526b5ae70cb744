package state

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// Bounds of what is kept of artifacts (I10).
const (
	MaxArtifacts        = 10_000  // of one project
	MaxArtifactVersions = 1000    // of one artifact
	MaxProjectVersions  = 100_000 // of all artifacts of one project
)

func declared(a *raftlogv1.Artifact, v *raftlogv1.ArtifactVersion) *raftlogv1.Answer {
	return &raftlogv1.Answer{Result: &raftlogv1.Answer_ArtifactDeclared{ArtifactDeclared: &raftlogv1.ArtifactDeclared{Artifact: a, Version: v}}}
}

// declareArtifact makes the next version of an artifact, or its first. Where the
// latest has the same bytes it is given instead: the caller sees by its id.
func (p processor) declareArtifact(cmd *raftlogv1.Command, op *raftlogv1.DeclareArtifact) *raftlogv1.Answer {
	v := op.GetVersion()
	agent := p.Agent(v.GetAgent())
	switch {
	case v.GetId() == "" || v.GetDigest() == "" || op.GetArtifactId() == "" || op.GetName()+op.GetDefaultName() == "":
		return refuse(problem.InvalidArgument, "version", "id, digest or name is empty")
	case agent == nil || agent.GetArchived() != nil:
		return refuse(problem.NotFound, "agent", "no agent %q", v.GetAgent())
	case p.Runner(v.GetRunner()) == nil:
		return refuse(problem.NoRunner, "runner", "no runner %q", v.GetRunner())
	case p.ArtifactVersion(v.GetId()) != nil || p.Artifact(op.GetArtifactId()) != nil:
		return refuse(problem.AlreadyExists, "version", "version %q or artifact %q exists", v.GetId(), op.GetArtifactId())
	}
	a, refusal := p.artifactFor(agent.GetProject(), op)
	if refusal != nil {
		return refusal
	}
	if latest := p.ArtifactVersion(a.GetLatest()); latest.GetDigest() == v.GetDigest() {
		if p.staysLost(latest, v.GetTree()) {
			return p.addVersion(cmd, agent.GetProject(), a, op)
		}
		if op.GetDescription() != "" && op.GetDescription() != a.GetDescription() {
			a = proto.CloneOf(a)
			a.Description = op.GetDescription()
			p.put(tableArtifacts, a)
		}
		return declared(a, latest)
	}
	if refusal := p.mayFollow(a, op); refusal != nil {
		return refusal
	}
	return p.addVersion(cmd, agent.GetProject(), a, op)
}

// staysLost reports whether no runner has v, and tree cannot take its place: a tree also has the file's time and mode.
func (p processor) staysLost(v *raftlogv1.ArtifactVersion, tree string) bool {
	return p.ActiveVersion() >= redeclareVersion && v.GetTree() != tree &&
		!slices.ContainsFunc(v.GetCopies(), func(runner string) bool { return p.Runner(runner) != nil })
}

// artifactFor finds the artifact that a declaration is about; nil: a new one.
func (p processor) artifactFor(project string, op *raftlogv1.DeclareArtifact) (*raftlogv1.Artifact, *raftlogv1.Answer) {
	base := op.GetVersion().GetBase()
	if base == "" {
		return p.ArtifactNamed(project, nameOf(op)), nil
	}
	a := p.Artifact(p.ArtifactVersion(base).GetArtifact())
	switch {
	case a == nil || a.GetProject() != project:
		return nil, refuse(problem.NotFound, "baseVersionId", "no such version in the project")
	case op.GetName() != "" && op.GetName() != a.GetName():
		return nil, refuse(problem.InvalidArgument, "name", "the base is a version of artifact %q", a.GetName())
	}
	return a, nil
}

func nameOf(op *raftlogv1.DeclareArtifact) string { return cmp.Or(op.GetName(), op.GetDefaultName()) }

// mayFollow refuses a version that would cover one that its agent has not seen:
// without a base only the same file of the same workspace goes on.
func (p processor) mayFollow(a *raftlogv1.Artifact, op *raftlogv1.DeclareArtifact) *raftlogv1.Answer {
	if a == nil {
		return nil
	}
	v, latest := op.GetVersion(), p.ArtifactVersion(a.GetLatest())
	followed := v.GetBase() == latest.GetId()
	if v.GetBase() == "" {
		followed = latest.GetWorkspace() == v.GetWorkspace() && latest.GetPath() == v.GetPath()
	}
	if followed {
		return nil
	}
	refusal := refuse(problem.VersionConflict, "baseVersionId", "the latest version of artifact %q is number %d, %s", a.GetName(), latest.GetNumber(), latest.GetId())
	refusal.GetFailure().Expected = latest.GetId()
	return refusal
}

// addVersion stores a version, and its artifact where a is nil.
func (p processor) addVersion(cmd *raftlogv1.Command, project string, a *raftlogv1.Artifact, op *raftlogv1.DeclareArtifact) *raftlogv1.Answer {
	usage := proto.CloneOf(p.ArtifactUsage(project))
	v := proto.CloneOf(op.GetVersion())
	if refusal := artifactRoom(usage, a, v, op.GetMostBytes()); refusal != nil {
		return refusal
	}
	if a == nil {
		a = &raftlogv1.Artifact{Id: op.GetArtifactId(), Project: project, Name: nameOf(op), Agent: v.GetAgent(), Created: cmd.GetTime()}
		usage.Artifacts++
	}
	a = proto.CloneOf(a)
	v.Project, v.Artifact, v.Number, v.Created, v.Base = project, a.GetId(), a.GetNumber()+1, cmd.GetTime(), a.GetLatest()
	v.Copies, v.Recipe, v.AsRecipe = []string{p.firstKeeper(v)}, "", nil
	a.Latest, a.Number = v.GetId(), v.GetNumber()
	a.Description = cmp.Or(op.GetDescription(), a.GetDescription())
	a.Versions, a.Bytes = a.GetVersions()+1, a.GetBytes()+v.GetSize()
	usage.Versions, usage.Bytes = usage.GetVersions()+1, usage.GetBytes()+v.GetSize()
	p.put(tableArtifactVersions, v)
	p.put(tableArtifacts, a)
	p.put(tableArtifactUsage, usage)
	return declared(a, v)
}

// firstKeeper returns the runner that has the bytes of a new version. The version's id carries that runner's number.
func (p processor) firstKeeper(v *raftlogv1.ArtifactVersion) string {
	id, err := ids.Parse(ids.ArtifactVersion, v.GetId())
	if err != nil || p.ActiveVersion() < ArtifactHomeVersion {
		return v.GetRunner()
	}
	return cmp.Or(p.RunnerByNumber(id.Runner()).GetName(), v.GetRunner())
}

func artifactRoom(usage *raftlogv1.ArtifactUsage, a *raftlogv1.Artifact, v *raftlogv1.ArtifactVersion, mostBytes uint64) *raftlogv1.Answer {
	switch {
	case a == nil && usage.GetArtifacts() >= MaxArtifacts:
		return refuse(problem.LimitExceeded, "", "the project has %d artifacts", MaxArtifacts)
	case a.GetVersions() >= MaxArtifactVersions:
		return refuse(problem.LimitExceeded, "", "artifact %q has %d versions", a.GetName(), MaxArtifactVersions)
	case usage.GetVersions() >= MaxProjectVersions:
		return refuse(problem.LimitExceeded, "", "the project's artifacts have %d versions", MaxProjectVersions)
	}
	return bytesRoom(usage, v.GetSize(), mostBytes)
}

func bytesRoom(usage *raftlogv1.ArtifactUsage, size, mostBytes uint64) *raftlogv1.Answer {
	if mostBytes > 0 && (size > mostBytes || usage.GetBytes() > mostBytes-size) {
		return refuse(problem.LimitExceeded, "", "the project's artifacts would have over %d bytes", mostBytes)
	}
	return nil
}

// deleteArtifact removes an artifact with all its versions, or one older version.
func (p processor) deleteArtifact(_ *raftlogv1.Command, op *raftlogv1.DeleteArtifact) *raftlogv1.Answer {
	a := p.Artifact(op.GetId())
	if a == nil {
		return refuse(problem.NotFound, "artifact", "no such artifact")
	}
	gone := p.VersionsOfArtifact(a.GetId(), 0, MaxArtifactVersions)
	if op.GetVersionId() != "" {
		v := p.ArtifactVersion(op.GetVersionId())
		switch {
		case v.GetArtifact() != a.GetId():
			return refuse(problem.NotFound, "artifact.version", "no such version")
		case v.GetId() == a.GetLatest():
			return refuse(problem.InvalidArgument, "artifact.version", "the latest version cannot be deleted separately")
		}
		gone = []*raftlogv1.ArtifactVersion{v}
	}
	for _, v := range gone {
		p.removeRecipe(v.GetRecipe())
	}
	a, usage := proto.CloneOf(a), proto.CloneOf(p.ArtifactUsage(a.GetProject()))
	for _, v := range gone {
		a.Versions, a.Bytes = a.GetVersions()-1, a.GetBytes()-v.GetSize()
		usage.Versions, usage.Bytes = usage.GetVersions()-1, usage.GetBytes()-v.GetSize()
		p.remove(tableArtifactVersions, v)
	}
	if a.GetVersions() > 0 {
		p.put(tableArtifacts, a)
	} else {
		p.remove(tableArtifacts, a)
		usage.Artifacts--
	}
	p.putUsage(usage)
	return &raftlogv1.Answer{Result: &raftlogv1.Answer_Artifact{Artifact: a}}
}

func (p processor) putUsage(usage *raftlogv1.ArtifactUsage) {
	if usage.GetArtifacts() > 0 {
		p.put(tableArtifactUsage, usage)
		return
	}
	p.remove(tableArtifactUsage, usage)
}

// updateCopies takes over what a runner has of versions. Those that there are not
// any more are left out. A runner that was removed has them no more.
func (p processor) updateCopies(_ *raftlogv1.Command, op *raftlogv1.UpdateArtifactCopies) *raftlogv1.Answer {
	if p.Runner(op.GetRunner()) == nil && len(op.GetHeld()) > 0 {
		return refuse(problem.NoRunner, "runner", "no runner %q", op.GetRunner())
	}
	changed := 0
	for _, id := range op.GetHeld() {
		changed += p.setCopy(id, op.GetRunner(), true)
	}
	for _, id := range op.GetGone() {
		changed += p.setCopy(id, op.GetRunner(), false)
	}
	return counted(changed)
}

// setCopy gives how many records it changed.
func (p processor) setCopy(id, runner string, held bool) int {
	v := p.ArtifactVersion(id)
	if v == nil || HasCopy(v, runner) == held {
		return 0
	}
	v = proto.CloneOf(v)
	v.Copies = withName(v.GetCopies(), runner, held)
	p.put(tableArtifactVersions, v)
	return 1
}

// onlyCopies says that a runner alone has versions, of which it counts so many;
// "": it has none alone.
func (p processor) onlyCopies(runner string) string {
	const most = 1000
	only := 0
	for v := range rows[*raftlogv1.ArtifactVersion](p.txn.Get(tableArtifactVersions, indexCopy, runner)) {
		if only == most {
			break
		}
		if !slices.ContainsFunc(v.GetCopies(), func(other string) bool { return other != runner && p.Runner(other) != nil }) {
			only++
		}
	}
	switch only {
	case 0:
		return ""
	case most:
		return fmt.Sprintf("at least %d artifact versions are stored only on runner %q", only, runner)
	}
	return fmt.Sprintf("%d artifact versions are stored only on runner %q", only, runner)
}
