package state

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// checkArtifacts: counters are what records add up to, each name stands for one
// artifact, its latest version is there, and indexes show what records say.
func checkArtifacts(t rapid.TB, r Reader) {
	usage := map[string]*raftlogv1.ArtifactUsage{}
	for _, a := range all[raftlogv1.Artifact](r.txn, tableArtifacts, indexID) {
		u := usage[a.GetProject()]
		if u == nil {
			u = &raftlogv1.ArtifactUsage{Project: a.GetProject()}
			usage[a.GetProject()] = u
		}
		list, size := r.VersionsOfArtifact(a.GetId(), 0, MaxArtifactVersions), uint64(0)
		for i, v := range list {
			size += v.GetSize()
			if i > 0 && v.GetNumber() >= list[i-1].GetNumber() {
				t.Fatalf("versions are not in order: %v", list)
			}
			for _, runner := range v.GetCopies() {
				removed := slices.Contains(r.RemovedWithArtifacts(), runner)
				if removed != (r.Runner(runner) == nil) || !slices.Contains(r.ArtifactsAt(runner), v) {
					t.Fatalf("version %v is not under runner %s, or that is not known to be removed", v, runner)
				}
			}
			if !slices.Contains(r.ArtifactsWith(a.GetProject(), v.GetDigest(), 100), v) {
				t.Fatalf("version %v is not found by its bytes", v)
			}
			if single := slices.Contains(r.SingleArtifacts("", 100), v); single != (len(v.GetCopies()) == 1) {
				t.Fatalf("version %v: single %v", v, single)
			}
		}
		if len(list) == 0 || list[0].GetId() != a.GetLatest() || list[0].GetNumber() != a.GetNumber() || len(list) != int(a.GetVersions()) ||
			size != a.GetBytes() || r.ArtifactNamed(a.GetProject(), a.GetName()) != a {
			t.Fatalf("artifact %v has versions %v", a, list)
		}
		u.Artifacts, u.Versions, u.Bytes = u.GetArtifacts()+1, u.GetVersions()+a.GetVersions(), u.GetBytes()+size
	}
	for _, v := range all[raftlogv1.ArtifactVersion](r.txn, tableArtifactVersions, indexID) {
		if v.GetRecipe() != "" && r.ArtifactVersion(v.GetRecipe()).GetArtifact() != v.GetId() {
			t.Fatalf("the recipe of %v is missing", v)
		}
		if v.GetAsRecipe() == nil {
			continue
		}
		usage[v.GetProject()].Bytes += v.GetSize()
		if r.ArtifactVersion(v.GetArtifact()).GetRecipe() != v.GetId() || r.ArtifactVersion(sharesWith(v)) == nil && v.GetSize() != v.GetAsRecipe().GetBytes() {
			t.Fatalf("recipe %v has no version, or is not counted in full", v)
		}
	}
	for _, u := range all[raftlogv1.ArtifactUsage](r.txn, tableArtifactUsage, indexID) {
		if !proto.Equal(u, usage[u.GetProject()]) || u.GetBytes() > 100 {
			t.Fatalf("usage %v, records add up to %v", u, usage[u.GetProject()])
		}
		delete(usage, u.GetProject())
	}
	if len(usage) > 0 {
		t.Fatalf("not counted: %v", usage)
	}
}

func declare(version, artifact, agent, runner, path, digest string) *raftlogv1.Command {
	return &raftlogv1.Command{Op: &raftlogv1.Command_DeclareArtifact{DeclareArtifact: &raftlogv1.DeclareArtifact{ArtifactId: artifact, DefaultName: path,
		Version: &raftlogv1.ArtifactVersion{Id: version, Agent: agent, Workspace: "ws_" + agent, Runner: runner, Path: path, Digest: digest, Size: 10}}}}
}

func based(cmd *raftlogv1.Command, base string) *raftlogv1.Command {
	cmd.GetDeclareArtifact().Version.Base = base
	return cmd
}

func copies(runner string, held, gone []string) *raftlogv1.Command {
	return &raftlogv1.Command{Op: &raftlogv1.Command_UpdateArtifactCopies{UpdateArtifactCopies: &raftlogv1.UpdateArtifactCopies{Runner: runner, Held: held, Gone: gone}}}
}

// withProject has ann and bob in one project, eve in another, and two runners.
func withProject(t *testing.T) *log {
	l := newLog(t)
	for _, cmd := range []*raftlogv1.Command{register("r1"), register("r2"), create("tk_1", "agent", "ann", "p"), create("tk_2", "agent", "bob", "p"), create("tk_3", "agent", "eve", "q")} {
		l.apply(cmd)
	}
	return l
}

func TestArtifactVersionsFollowEachOther(t *testing.T) {
	l := withProject(t)
	type want struct {
		version string // given; "": refused
		number  uint32
		reason  string
		latest  string // that a refusal names
	}
	for _, step := range []struct {
		name string
		cmd  *raftlogv1.Command
		want
	}{
		{"first", declare("av_1", "art_1", "ann", "r1", "f", "x"), want{version: "av_1", number: 1}},
		{"same bytes", declare("av_2", "art_2", "ann", "r1", "f", "x"), want{version: "av_1", number: 1}},
		{"same bytes of another agent", declare("av_2", "art_2", "bob", "r1", "f", "x"), want{version: "av_1", number: 1}},
		{"the same file changed", declare("av_3", "art_2", "ann", "r1", "f", "y"), want{version: "av_3", number: 2}},
		{"another's file without a base", declare("av_4", "art_2", "bob", "r1", "f", "z"), want{reason: problem.VersionConflict, latest: "av_3"}},
		{"stale base", based(declare("av_4", "art_2", "bob", "r1", "f", "z"), "av_1"), want{reason: problem.VersionConflict, latest: "av_3"}},
		{"right base", based(declare("av_4", "art_2", "bob", "r1", "g", "z"), "av_3"), want{version: "av_4", number: 3}},
		{"a repeat of that", based(declare("av_5", "art_2", "bob", "r1", "g", "z"), "av_3"), want{version: "av_4", number: 3}},
		{"base of another project", based(declare("av_6", "art_2", "eve", "r1", "f", "w"), "av_4"), want{reason: problem.NotFound}},
		{"the name in another project", declare("av_6", "art_2", "eve", "r1", "f", "w"), want{version: "av_6", number: 1}},
		{"no such runner", declare("av_7", "art_3", "ann", "r9", "h", "w"), want{reason: problem.NoRunner}},
		{"used id", declare("av_6", "art_3", "ann", "r1", "h", "w"), want{reason: problem.AlreadyExists}},
	} {
		got := l.apply(step.cmd)
		v, f := got.GetArtifactDeclared().GetVersion(), got.GetFailure()
		if v.GetId() != step.version || v.GetNumber() != step.number || f.GetReason() != step.reason || f.GetExpected() != step.latest {
			t.Errorf("%s: %v", step.name, got)
		}
	}
	r := l.s.Read()
	if a := r.ArtifactNamed("p", "f"); a.GetVersions() != 3 || a.GetBytes() != 30 || r.ArtifactVersion("av_4").GetBase() != "av_3" {
		t.Errorf("artifact %v", a)
	}
	if list := r.VersionsOfArtifact("art_1", 3, 1); len(list) != 1 || list[0].GetId() != "av_3" {
		t.Errorf("page %v", list)
	}
	restored := New()
	if err := restored.Restore(bytes.NewReader(bytesOf(t, l.s))); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(bytesOf(t, l.s), bytesOf(t, restored)) {
		t.Error("a snapshot restores another state")
	}
}

func TestArtifactDescriptionIsKeptOrReplaced(t *testing.T) {
	l := withProject(t)
	for _, step := range []struct{ digest, text, want string }{{"x", "one", "one"}, {"x", "", "one"}, {"x", "two", "two"}, {"y", "", "two"}, {"z", "three", "three"}} {
		cmd := declare("av_"+fmt.Sprint(l.n), "art_"+fmt.Sprint(l.n), "ann", "r1", "f", step.digest)
		cmd.GetDeclareArtifact().Description = step.text
		if got := l.apply(cmd).GetArtifactDeclared().GetArtifact().GetDescription(); got != step.want {
			t.Errorf("%v gave %q", step, got)
		}
	}
}

func TestArtifactsAreDeleted(t *testing.T) {
	l := withProject(t)
	for i, digest := range []string{"x", "y", "z"} {
		l.apply(declare(fmt.Sprintf("av_%d", i), fmt.Sprintf("art_%d", i), "ann", "r1", "f", digest))
	}
	remove := func(artifact, version string) *raftlogv1.Answer {
		return l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_DeleteArtifact{DeleteArtifact: &raftlogv1.DeleteArtifact{Id: artifact, VersionId: version}}})
	}
	if got := remove("art_0", "av_2").GetFailure(); got.GetReason() != problem.InvalidArgument {
		t.Errorf("the latest alone: %v", got)
	}
	if got := remove("art_0", "av_0").GetArtifact(); got.GetVersions() != 2 || got.GetBytes() != 20 {
		t.Errorf("the first: %v", got)
	}
	if got := remove("art_0", "av_0").GetFailure(); got.GetReason() != problem.NotFound {
		t.Errorf("the first again: %v", got)
	}
	if got := remove("art_0", "").GetArtifact(); got.GetVersions() != 0 || l.s.Read().ArtifactVersion("av_2") != nil || l.s.Read().ArtifactUsage("p").GetVersions() != 0 {
		t.Errorf("all: %v", got)
	}
}

//skerry:test slow norace
func TestArtifactLimits(t *testing.T) {
	l := withProject(t)
	big := declare("av_1", "art_1", "ann", "r1", "f", "x")
	big.GetDeclareArtifact().MostBytes = 9
	if got := l.apply(big).GetFailure(); got.GetReason() != problem.LimitExceeded {
		t.Errorf("over the project's bytes: %v", got)
	}
	for i := range MaxArtifactVersions + 1 {
		got := l.apply(declare(fmt.Sprintf("av_%d", i), fmt.Sprintf("art_%d", i), "ann", "r1", "f", fmt.Sprint(i))).GetFailure()
		if refused := got.GetReason() == problem.LimitExceeded; refused != (i == MaxArtifactVersions) {
			t.Fatalf("version %d: %v", i, got)
		}
	}
	for i := 1; i <= MaxArtifacts; i++ {
		got := l.apply(declare(fmt.Sprintf("av_more_%d", i), fmt.Sprintf("art_more_%d", i), "bob", "r1", fmt.Sprint(i), "x")).GetFailure()
		if refused := got.GetReason() == problem.LimitExceeded; refused != (i == MaxArtifacts) {
			t.Fatalf("artifact %d: %v", i, got)
		}
	}
	if n := l.s.Read().FamilyBytes("bob"); n < MaxArtifacts*RecordBytes {
		t.Errorf("bob's artifacts weigh %d bytes", n)
	}
}

// What a runner has goes with it, and is not removed unasked where nobody else
// has it.
func TestArtifactCopiesOfARemovedRunner(t *testing.T) {
	l := withProject(t)
	l.apply(declare("av_1", "art_1", "ann", "r1", "f", "x"))
	l.apply(declare("av_2", "art_2", "ann", "r1", "g", "y"))
	l.apply(copies("r2", []string{"av_1", "av_9"}, nil))
	remove := func(force bool) *raftlogv1.Answer {
		return l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_RemoveRunner{RemoveRunner: &raftlogv1.RemoveRunner{Name: "r1", Force: force}}})
	}
	if got := remove(false).GetFailure(); got.GetReason() != problem.RunnerInUse || !strings.Contains(got.GetMessage(), "1 artifact versions") {
		t.Errorf("removed though it alone has a version: %v", got)
	}
	if got := remove(true); got.GetFailure() != nil {
		t.Errorf("by force: %v", got)
	}
	if got := l.s.Read().RemovedWithArtifacts(); !slices.Equal(got, []string{"r1"}) {
		t.Errorf("removed runners with copies: %v", got)
	}
	l.apply(copies("r1", nil, []string{"av_1", "av_2"}))
	r := l.s.Read()
	if one, two := r.ArtifactVersion("av_1").GetCopies(), r.ArtifactVersion("av_2").GetCopies(); !slices.Equal(one, []string{"r2"}) || len(two) != 0 || len(r.RemovedWithArtifacts()) != 0 {
		t.Errorf("copies %v and %v", one, two)
	}
	if got := l.apply(copies("r2", []string{"av_2"}, []string{"av_1"})).GetCounted().GetChanged(); got != 2 || len(l.s.Read().ArtifactsAt("r2")) != 1 {
		t.Errorf("%d changed", got)
	}
}

// Bytes don't move back with the state: those of an artifact that was declared
// after the snapshot would be dropped, those of a deleted one are gone.
func TestRestoredStateKeepsArtifacts(t *testing.T) {
	l := withProject(t)
	l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_InitCluster{InitCluster: &raftlogv1.InitCluster{ClusterId: "cl_1"}}})
	l.apply(declare("av_1", "art_1", "ann", "r1", "f", "x"))
	before := snapshotOf(t, l.s)
	l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_DeleteArtifact{DeleteArtifact: &raftlogv1.DeleteArtifact{Id: "art_1"}}})
	l.apply(declare("av_2", "art_2", "ann", "r1", "g", "y"))
	restored := New()
	if err := restored.Restore(before); err != nil {
		t.Fatal(err)
	}
	if err := restored.KeepCluster(l.s.Read(), "second"); err != nil {
		t.Fatal(err)
	}
	if r := restored.Read(); r.Artifact("art_1") != nil || r.ArtifactVersion("av_2") == nil || r.ArtifactUsage("p").GetVersions() != 1 {
		t.Errorf("usage %v", r.ArtifactUsage("p"))
	}
}

func TestSameBytesFollowALostVersion(t *testing.T) {
	for _, c := range []struct {
		version    uint32
		lost       bool
		tree, want string
	}{{redeclareVersion, true, "new", "av_2"}, {redeclareVersion, true, "old", "av_1"}, {redeclareVersion, false, "new", "av_1"}, {redeclareVersion - 1, true, "new", "av_1"}} {
		l := newLog(t)
		l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_RaiseVersion{RaiseVersion: &raftlogv1.RaiseVersion{Version: c.version}}})
		l.apply(register("r1"))
		l.apply(create("tk_1", "agent", "ann", ""))
		first, second := declare("av_1", "art_1", "ann", "r1", "f", "x"), declare("av_2", "art_2", "ann", "r1", "f", "x")
		first.GetDeclareArtifact().Version.Tree = "old"
		second.GetDeclareArtifact().Version.Tree, second.GetDeclareArtifact().Version.Workspace = c.tree, "ws_other"
		l.apply(first)
		if c.lost {
			l.apply(copies("r1", nil, []string{"av_1"}))
		}
		if got := l.apply(second); got.GetArtifactDeclared().GetVersion().GetId() != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
