package recovery

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func awaitDetail(a *devtest.Apart, m *devtest.Mover, id, text string) {
	a.T.Helper()
	a.Eventually("the restore reports: "+text, func() bool {
		w := m.Find(a.T, id)
		return w.State == skerryv1.WorkspaceRestoring && strings.Contains(w.Detail, text)
	})
}

func wantInbox(a *devtest.Apart, secret, text string) {
	a.T.Helper()
	inbox, err := rpc.NewInboxServiceClient(&http.Client{Transport: devtest.Bearer(secret)}, a.Ready.Endpoint).ReadInbox(a.T.Context(), connect.NewRequest(&skerryv1.ReadInboxRequest{}))
	if err != nil {
		a.T.Fatal(err)
	}
	for _, e := range inbox.Msg.Entries {
		if strings.Contains(e.Text, text) {
			return
		}
	}
	a.T.Errorf("no %q in the inbox: %v", text, inbox.Msg)
}

// Every record of the primary is damaged while it is down: data, chunk lists, directories
// and commits of the head, the history, an environment and an artifact.
func TestI5WhollyDamagedPrimaryIsRepaired(t *testing.T) {
	t.Parallel()
	a := devtest.NewScrubbed(t, devtest.OnCommit, devtest.QuickScrub, "one", "two")
	k, ada := a.Keeper("ada"), a.Maker("bob", "lab")
	m := &devtest.Mover{Client: k.Client}
	first := m.On(t, "one", "echo old > f; head -c 3000000 /dev/urandom > big; sha256sum big > sum")
	env := k.MakeEnvironment(t)
	k.Wheel(env, "one", "alpha", "1.0")
	m.Sh(t, "echo new > f; rm big")
	ada.On(t, "one", "printf result > out")
	if _, err := ada.Art.DeclareArtifacts(t.Context(), connect.NewRequest(&skerryv1.DeclareArtifactsRequest{Paths: []string{"out"}})); err != nil {
		t.Fatal(err)
	}
	version := func() *skerryv1.ArtifactVersion {
		res, err := ada.Art.GetArtifact(t.Context(), connect.NewRequest(&skerryv1.GetArtifactRequest{Artifact: &skerryv1.ArtifactSelector{Name: "out"}}))
		if err != nil {
			t.Fatal(err)
		}
		return res.Msg.Versions[0]
	}
	a.Eventually("the artifact is copied", func() bool { return len(version().Runners) == 2 })
	a.Replicated(m, first.Workspace)
	a.Replicated(ada.Mover, ada.Workspace(t, "one"))
	a.Crash("two")
	a.Crash("one")
	a.Damage("one", "")
	a.OnHost("rm -rf one/workspaces/*/tree")
	a.Nodes["one"].Start()
	a.Eventually("the lists show the damage", func() bool {
		return strings.Contains(m.Find(t, first.Workspace).Damage, devtest.NoGoodCopy) && len(version().DamagedRunners) == 1
	})
	a.Visitor(t, a.Ready.Token).Want("runners/one", http.StatusOK, ">damaged<", devtest.NoGoodCopy)

	a.Nodes["two"].Start()
	a.Eventually("the repair", func() bool { return m.Find(t, first.Workspace).Damage == "" && len(version().Runners) == 2 })
	a.Crash("two")
	if text, err := ada.Read(t, "out"); text != "result" {
		t.Errorf("the artifact: %q, %v", text, err)
	}
	if e := k.WantOutput(t, "cat f; python -c 'import alpha'", &skerryv1.RunOptions{EnvironmentId: env}, "new\n"); m.Find(t, e.Workspace).Epoch != 1 {
		t.Error("the workspace was restored instead of repaired")
	}
	k.RestoreSnapshot(t, first.Snapshot.Digest)
	k.WantOutput(t, "cat f; sha256sum -c sum", nil, "old\nbig: OK\n")
}

// Objects whose records are gone are in no index, so no read can find them damaged.
func TestCutOffPackIsRepaired(t *testing.T) {
	t.Parallel()
	a := devtest.NewScrubbed(t, devtest.OnCommit, "store: {scrub_every: 0s}\n", "one", "two")
	m := a.Mover("ada")
	id := m.On(t, "one", "echo kept > f").Workspace
	a.Replicated(m, id)
	for _, pair := range [][2]string{{"two", "one"}, {"one", "two"}} {
		damaged, source := pair[0], pair[1]
		a.Crash(source)
		a.RestartAfter(damaged, "truncate -s 100 "+damaged+"/cas/packs/*.pack; rm -rf "+damaged+"/workspaces/*/tree")
		a.AwaitDamage(damaged, devtest.NoGoodCopy)
		a.Nodes[source].Start()
		a.AwaitDamage(damaged, "")
	}
	m.WantOutput(t, "cat f", nil, "kept\n")
}

func TestDamageThatAReadFindsIsRepaired(t *testing.T) {
	t.Parallel()
	a := devtest.NewScrubbed(t, "", "store: {scrub_every: 0s}\n", "one", "two")
	m, other := a.Mover("ada"), a.Mover("bob")
	m.On(t, "one", "printf on-disk > f; printf elsewhere > g")
	other.On(t, "two", "printf elsewhere > unrelated")
	a.OnHost("rm one/workspaces/*/tree/g")
	for path, content := range map[string]string{"f": "on-disk", "g": "elsewhere"} {
		a.Damage("one", content)
		read := func() error { return devtest.CallErr(m.Files.ReadFile, &skerryv1.ReadFileRequest{Path: path}) }
		if err := read(); problem.Of(err).GetReason() != problem.StoreFailed {
			t.Fatalf("the first read of %s: %v", path, err)
		}
		a.Eventually("the repair of "+path, func() bool { return read() == nil })
	}
}

func TestI11RestoreFromADamagedReplicaSaysWhy(t *testing.T) {
	t.Parallel()
	a := devtest.NewScrubbed(t, devtest.OnCommit, "store: {scrub_every: 0s}\n", "one", "two", "three")
	c, secret := a.Agent("ada")
	m := &devtest.Mover{Client: c}
	id := m.On(t, "one", "mkdir d; printf doomed > d/f; echo kept > d/g").Workspace
	holder, target := a.Replicated(m, id).Replication.Runner, "two"
	if holder == target {
		target = "three"
	}
	a.Crash("one")
	a.Crash(holder)
	a.Damage(holder, "doomed")
	a.MustReassign(id, target, false) // nothing has found the damage yet
	awaitDetail(a, m, id, `runner "`+holder+`", which has the copy, is not connected`)
	if err := devtest.CallErr(m.Files.ReadFile, &skerryv1.ReadFileRequest{Path: "d/g"}); !strings.Contains(problem.Of(err).GetRemedy(), "runner remove --force "+holder) {
		t.Errorf("a call meanwhile: %v", err)
	}
	a.Nodes[holder].Start()
	awaitDetail(a, m, id, devtest.NoGoodCopy+"; to continue: start a runner that has a good copy, or an admin can continue without what is damaged with: skerry workspace reassign "+id+" --accept-loss")

	a.MustReassign(id, "", true)
	m.WantOutput(t, "ls d; cat d/g", nil, "g\nkept\n")
	wantInbox(a, secret, `without: all earlier snapshots, "d/f"`)
	a.Replicated(m, id)
	a.AwaitDamage(holder, "") // its replica was replaced
}

func TestI11DamageWithoutAGoodCopyMovesOnlyWithAcceptLoss(t *testing.T) {
	t.Parallel()
	for _, to := range []string{"one", "two"} {
		t.Run("to "+to, func(t *testing.T) {
			t.Parallel()
			a := devtest.NewScrubbed(t, "", "store: {scrub_every: 200ms, drop_idle_after: 1s}\n", "one", "two")
			c, secret := a.Agent("ada")
			m := &devtest.Mover{Client: c}
			id := m.On(t, "one", "printf doomed > f; echo kept > g").Workspace
			a.Eventually("the directory is dropped", func() bool {
				trees, _ := filepath.Glob(a.Dir + "/one/workspaces/*/tree")
				return len(trees) == 0
			})
			a.Damage("one", "doomed")
			a.AwaitDamage("one", devtest.NoGoodCopy)
			if _, err := a.Reassign(id, "two", false); !strings.Contains(problem.Of(err).GetRemedy(), "--to two --accept-loss") {
				t.Fatalf("a move without acceptLoss: %v", err)
			}
			a.MustReassign(id, to, true)
			m.WantOutput(t, "ls; cat g", nil, "g\nkept\n")
			wantInbox(a, secret, `"f"`)
			a.Eventually("the branch is listed as damaged", func() bool {
				res, err := m.Workspaces.ListBranches(t.Context(), connect.NewRequest(&skerryv1.ListBranchesRequest{}))
				return err == nil && len(res.Msg.Branches) == 1 && res.Msg.Branches[0].Damage != "" && m.Find(t, id).Damage == ""
			})
		})
	}
}

func TestRestoreOntoAFullRunnerSaysWhy(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	a.More = map[string]string{"full": "store: {min_free: 1000TiB}\n"}
	a.Node("full")
	a.Up("full")
	c, secret := a.Agent("ada")
	(&devtest.Mover{Client: c}).On(t, "one", "echo inherited > f")
	res, err := rpc.NewForkServiceClient(a.Connection(secret)).ForkAgent(t.Context(), connect.NewRequest(&skerryv1.ForkAgentRequest{Name: "child", Runner: "full"}))
	if err != nil {
		t.Fatal(err)
	}
	child, id := &devtest.Mover{Client: a.Client(res.Msg.Secret)}, res.Msg.Workspace.Id
	awaitDetail(a, child, id, `the last attempt failed on runner "full"`)
	if detail := child.Find(t, id).Detail; !strings.Contains(detail, "free") || !strings.Contains(detail, "reassign "+id+" --to RUNNER") {
		t.Errorf("detail: %s", detail)
	}
	a.MustReassign(id, "one", false)
	child.WantOutput(t, "cat f", nil, "inherited\n")
}
