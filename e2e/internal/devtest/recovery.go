package devtest

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const QuickScrub = "store: {scrub_every: 200ms}\n"

func NewScrubbed(t *testing.T, coordinator, runner string, names ...string) *Apart {
	a := NewApart(t, coordinator)
	a.More = map[string]string{}
	for _, name := range names {
		a.More[name] = runner
		a.Node(name)
	}
	for _, name := range names {
		a.Up(name)
	}
	return a
}

// Damage flips a byte of the object with that content, or of all objects for "".
func (a *Apart) Damage(runner, content string) {
	a.T.Helper()
	suitetest.DamageStore(a.T, filepath.Join(a.Dir, runner, "cas"), func(stored []byte) bool { return content == "" || string(stored) == content })
}

func (a *Apart) AwaitDamage(runner, text string) {
	a.T.Helper()
	a.Eventually("the damage of "+runner+" is "+text, func() bool {
		got := a.RunnerNamed(runner).GetDamage()
		return strings.Contains(got, text) && (got == "") == (text == "")
	})
}

const NoGoodCopy = "no connected runner has a good copy"

func (a *Apart) Replicated(m *Mover, id string) *skerryv1.Workspace {
	a.T.Helper()
	var w *skerryv1.Workspace
	a.Eventually("the head is replicated", func() bool {
		w = m.Find(a.T, id)
		return w.GetHead().GetSeq() > 0 && w.GetReplication().GetSeq() == w.GetHead().GetSeq() && w.GetReplication().GetDigest() == w.GetHead().GetDigest()
	})
	return w
}

func (a *Apart) Reassign(id, to string, accept bool) (*skerryv1.ReassignWorkspaceResponse, error) {
	res, err := a.CA.Workspaces.ReassignWorkspace(a.T.Context(), connect.NewRequest(&skerryv1.ReassignWorkspaceRequest{Workspace: id, To: to, AcceptLoss: accept}))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

const OnCommit = "replication: {policy: on_commit}\n"

// OnHost runs a shell script in the directory that holds the data directories.
func (a *Apart) OnHost(script string) {
	a.T.Helper()
	cmd := exec.Command("bash", "-ec", suitetest.DataDirPrelude+script)
	cmd.Dir = a.Dir
	if out, err := cmd.CombinedOutput(); err != nil {
		a.T.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func (a *Apart) RunnerNamed(name string) *skerryv1.Runner {
	a.T.Helper()
	list, err := a.CA.Runners.ListRunners(a.T.Context(), connect.NewRequest(&skerryv1.ListRunnersRequest{}))
	if err != nil {
		a.T.Fatal(err)
	}
	for _, r := range list.Msg.Runners {
		if r.Name == name {
			return r
		}
	}
	return nil
}

func (a *Apart) Crash(name string) {
	a.T.Helper()
	a.Nodes[name].Kill()
	a.Eventually(name+" is down", func() bool { return a.RunnerNamed(name).GetState() == "down" })
}

// RestartAfter kills a runner, runs a script and starts the runner again.
func (a *Apart) RestartAfter(name, script string) {
	a.T.Helper()
	a.Crash(name)
	a.OnHost(script)
	a.Nodes[name].Start()
	a.Up(name)
}

func (a *Apart) MustReassign(id, to string, acceptLoss bool) *skerryv1.ReassignWorkspaceResponse {
	a.T.Helper()
	res, err := a.Reassign(id, to, acceptLoss)
	if err != nil {
		a.T.Fatalf("reassign to %q: %v", to, err)
	}
	return res
}
