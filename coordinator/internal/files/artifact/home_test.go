package artifact

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// cluster has the runners r1 and r2, and a workspace that was made on r1.
type cluster struct {
	*state.State
	index     uint64
	workspace string
}

func newCluster(version uint32) *cluster {
	c := &cluster{State: state.New()}
	c.apply(&raftlogv1.Command{Op: &raftlogv1.Command_RaiseVersion{RaiseVersion: &raftlogv1.RaiseVersion{Version: version}}})
	for _, name := range []string{"r1", "r2"} {
		c.apply(&raftlogv1.Command{Op: &raftlogv1.Command_RegisterRunner{RegisterRunner: &raftlogv1.RegisterRunner{Name: name}}})
	}
	token := &raftlogv1.Token{Id: "token", Hash: []byte("hash"), Subject: "ann", Role: skerryv1.RoleAgent}
	c.apply(&raftlogv1.Command{Op: &raftlogv1.Command_CreateToken{CreateToken: &raftlogv1.CreateToken{Token: token}}})
	c.workspace = c.newID(ids.Workspace, "r1")
	c.apply(&raftlogv1.Command{Op: &raftlogv1.Command_AssignWorkspace{AssignWorkspace: &raftlogv1.AssignWorkspace{Id: c.workspace, Agent: "ann", Runner: "r1"}}})
	return c
}

func (c *cluster) apply(cmd *raftlogv1.Command) {
	c.index++
	cmd.Id = fmt.Sprint(c.index)
	c.Apply([]state.Entry{{Index: c.index, Command: cmd}})
}

func (c *cluster) newID(kind ids.Kind, runner string) string {
	return ids.New(kind, c.Read().Runner(runner).GetNumber(), time.Now()).String()
}

func (c *cluster) move(t *testing.T, to string, visit bool) {
	t.Helper()
	ws := c.Read().Workspace(c.workspace)
	op := &raftlogv1.ReassignWorkspace{Workspace: c.workspace, Epoch: ws.GetEpoch(), To: to, Visit: visit, Handover: true, BranchId: c.newID(ids.Branch, ws.GetRunner())}
	c.apply(&raftlogv1.Command{Op: &raftlogv1.Command_ReassignWorkspace{ReassignWorkspace: op}})
	if got := c.Read().Workspace(c.workspace).GetRunner(); got != to {
		t.Fatalf("the workspace is on %s, and not on %s", got, to)
	}
}

func (c *cluster) declare() *raftlogv1.ArtifactVersion {
	ws := c.Read().Workspace(c.workspace)
	v := &raftlogv1.ArtifactVersion{Id: c.newID(ids.ArtifactVersion, ws.GetRunner()), Digest: "digest", Agent: "ann", Workspace: c.workspace,
		Runner: runnerToRecord(c.Read(), state.HomeOf(ws), ws.GetRunner())}
	c.apply(&raftlogv1.Command{Op: &raftlogv1.Command_DeclareArtifact{DeclareArtifact: &raftlogv1.DeclareArtifact{ArtifactId: "artifact", Name: "result", Version: v}}})
	return c.Read().ArtifactVersion(v.GetId())
}

func TestAVersionBelongsToTheHomeAtItsDeclaration(t *testing.T) {
	for name, want := range map[string]struct {
		version                      uint32
		visit                        bool
		recorded, declaredOn, copyTo string
	}{
		"visit":                    {state.ArtifactHomeVersion, true, "r1", "r1", "r1"},
		"visit in an old cluster":  {state.ArtifactHomeVersion - 1, true, "r2", "r1", "r1"},
		"between two migrations":   {state.ArtifactHomeVersion, false, "r2", "r2", ""},
		"migrations in an old one": {state.ArtifactHomeVersion - 1, false, "r2", "r2", ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(want.version)
			c.move(t, "r2", want.visit)
			v := c.declare()
			if v.GetRunner() != want.recorded || !slices.Equal(v.GetCopies(), []string{"r2"}) {
				t.Errorf("the record is %v", v)
			}
			for range 2 { // on r2, and back on r1
				if got := DeclaredOn(c.Read(), v); got != want.declaredOn {
					t.Errorf("it was declared on %q", got)
				}
				if got := homeWithoutCopy(c.Read(), v); got != want.copyTo {
					t.Errorf("it is copied to %q", got)
				}
				if c.Read().Workspace(c.workspace).GetRunner() == "r2" {
					c.move(t, "r1", want.visit)
				}
			}
		})
	}
}
