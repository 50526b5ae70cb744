package state

import (
	"fmt"
	"slices"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

const (
	indexName   = "name"   // artifacts by project and name
	indexOrder  = "order"  // versions by artifact and number
	indexDigest = "digest" // versions by project, bytes and id
	indexCopy   = "copy"   // versions by each runner that has them
	indexSingle = "single" // versions that one runner alone has
)

// numberText sorts as the number does.
func numberText(n uint32) string { return fmt.Sprintf("%010d", n) }

// Artifact finds an artifact by id.
func (r Reader) Artifact(id string) *raftlogv1.Artifact {
	return first[raftlogv1.Artifact](r.txn, tableArtifacts, indexID, id)
}

// ArtifactNamed finds a project's artifact by name.
func (r Reader) ArtifactNamed(project, name string) *raftlogv1.Artifact {
	return first[raftlogv1.Artifact](r.txn, tableArtifacts, indexName, project, name)
}

// ArtifactVersion finds a version by id.
func (r Reader) ArtifactVersion(id string) *raftlogv1.ArtifactVersion {
	return first[raftlogv1.ArtifactVersion](r.txn, tableArtifactVersions, indexID, id)
}

// ArtifactNumber finds a version of an artifact by number.
func (r Reader) ArtifactNumber(artifact string, number uint32) *raftlogv1.ArtifactVersion {
	return first[raftlogv1.ArtifactVersion](r.txn, tableArtifactVersions, indexOrder, artifact, numberText(number))
}

// ArtifactUsage is what a project has; never nil.
func (r Reader) ArtifactUsage(project string) *raftlogv1.ArtifactUsage {
	if v := first[raftlogv1.ArtifactUsage](r.txn, tableArtifactUsage, indexID, project); v != nil {
		return v
	}
	return &raftlogv1.ArtifactUsage{Project: project}
}

// ArtifactTotals is what all projects have, without a project.
func (r Reader) ArtifactTotals() *raftlogv1.ArtifactUsage {
	all := &raftlogv1.ArtifactUsage{}
	for u := range rows[*raftlogv1.ArtifactUsage](r.txn.Get(tableArtifactUsage, indexID)) {
		all.Artifacts, all.Versions, all.Bytes = all.Artifacts+u.GetArtifacts(), all.Versions+u.GetVersions(), all.Bytes+u.GetBytes()
	}
	return all
}

// ArtifactsOfProject visits a project's artifacts by name, behind the one named,
// until visit gives false.
func (r Reader) ArtifactsOfProject(project, after string, visit func(*raftlogv1.Artifact) bool) {
	for a := range rows[*raftlogv1.Artifact](r.txn.LowerBound(tableArtifacts, indexName, project, after)) {
		if a.GetProject() != project || a.GetName() != after && !visit(a) {
			return
		}
	}
}

// VersionsOfArtifact lists versions, newest first, below a number (0: from the
// latest), at most so many.
func (r Reader) VersionsOfArtifact(artifact string, below uint32, most int) []*raftlogv1.ArtifactVersion {
	if below == 0 {
		below = r.Artifact(artifact).GetNumber() + 1
	}
	return while(rows[*raftlogv1.ArtifactVersion](r.txn.ReverseLowerBound(tableArtifactVersions, indexOrder, artifact, numberText(below-1))), most, func(v *raftlogv1.ArtifactVersion) bool {
		return v.GetArtifact() == artifact
	})
}

// ArtifactsWith lists versions of a project that have the given bytes, oldest
// first, at most so many.
func (r Reader) ArtifactsWith(project, digest string, most int) []*raftlogv1.ArtifactVersion {
	return while(rows[*raftlogv1.ArtifactVersion](r.txn.LowerBound(tableArtifactVersions, indexDigest, project, digest, "")), most, func(v *raftlogv1.ArtifactVersion) bool {
		return v.GetProject() == project && v.GetDigest() == digest
	})
}

// ArtifactsAt lists the versions that a runner keeps.
func (r Reader) ArtifactsAt(runner string) []*raftlogv1.ArtifactVersion {
	return all[raftlogv1.ArtifactVersion](r.txn, tableArtifactVersions, indexCopy, runner)
}

// RemovedWithArtifacts names runners that were removed and have versions in the
// records: there may be too many to change them all with the removal.
func (r Reader) RemovedWithArtifacts() (out []string) {
	for from := ""; ; {
		it, err := r.txn.LowerBound(tableArtifactVersions, indexCopy, from)
		if err != nil {
			panic("state: " + err.Error())
		}
		v, ok := it.Next().(*raftlogv1.ArtifactVersion)
		if !ok {
			return out
		}
		// The record stands there for the first of its runners that is not before from.
		at, _ := slices.BinarySearch(v.GetCopies(), from)
		if r.Runner(v.GetCopies()[at]) == nil {
			out = append(out, v.GetCopies()[at])
		}
		from = v.GetCopies()[at] + "\x01" // behind all of this one's
	}
}

// ArtifactVersions lists all versions and recipes.
func (r Reader) ArtifactVersions() []*raftlogv1.ArtifactVersion {
	return all[raftlogv1.ArtifactVersion](r.txn, tableArtifactVersions, indexID)
}

// ArtifactsBy lists the versions that an agent declared.
func (r Reader) ArtifactsBy(agent string) []*raftlogv1.ArtifactVersion {
	return all[raftlogv1.ArtifactVersion](r.txn, tableArtifactVersions, indexAgent, agent)
}

// SingleArtifacts lists versions that one runner alone has, by id, behind the one
// named, at most so many.
func (r Reader) SingleArtifacts(after string, most int) []*raftlogv1.ArtifactVersion {
	var out []*raftlogv1.ArtifactVersion
	for v := range rows[*raftlogv1.ArtifactVersion](r.txn.LowerBound(tableArtifactVersions, indexSingle, after)) {
		if len(out) >= most {
			break
		}
		if v.GetId() != after {
			out = append(out, v)
		}
	}
	return out
}

// HasCopy reports whether a version is recorded as kept by a runner.
func HasCopy(v *raftlogv1.ArtifactVersion, runner string) bool {
	return slices.Contains(v.GetCopies(), runner)
}

// withName gives sorted names with or without one.
func withName(names []string, name string, with bool) []string {
	out := slices.DeleteFunc(slices.Clone(names), func(have string) bool { return have == name })
	if with {
		out = append(out, name)
		slices.Sort(out)
	}
	return out
}
