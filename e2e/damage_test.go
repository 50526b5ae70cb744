package e2e

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const quickScrub = "store: {scrub_every: 200ms}\n"

func newScrubbed(t *testing.T, coordinator, runner string, names ...string) *apart {
	a := newApart(t, coordinator)
	a.more = map[string]string{}
	for _, name := range names {
		a.more[name] = runner
		a.node(name)
	}
	for _, name := range names {
		a.up(name)
	}
	return a
}

// damage flips a byte of the object with that content, or of all objects for "".
func (a *apart) damage(runner, content string) {
	a.t.Helper()
	suitetest.DamageStore(a.t, filepath.Join(a.dir, runner, "cas"), func(stored []byte) bool { return content == "" || string(stored) == content })
}

func (a *apart) awaitDamage(runner, text string) {
	a.t.Helper()
	a.eventually("the damage of "+runner+" is "+text, func() bool {
		got := a.runnerNamed(runner).GetDamage()
		return strings.Contains(got, text) && (got == "") == (text == "")
	})
}

func (a *apart) awaitDetail(m *mover, id, text string) {
	a.t.Helper()
	a.eventually("the restore reports: "+text, func() bool {
		w := m.find(a.t, id)
		return w.State == skerryv1.WorkspaceRestoring && strings.Contains(w.Detail, text)
	})
}

func (a *apart) wantInbox(secret, text string) {
	a.t.Helper()
	inbox, err := rpc.NewInboxServiceClient(&http.Client{Transport: bearer(secret)}, a.ready.Endpoint).ReadInbox(a.t.Context(), connect.NewRequest(&skerryv1.ReadInboxRequest{}))
	if err != nil {
		a.t.Fatal(err)
	}
	for _, e := range inbox.Msg.Entries {
		if strings.Contains(e.Text, text) {
			return
		}
	}
	a.t.Errorf("no %q in the inbox: %v", text, inbox.Msg)
}

const noGoodCopy = "no connected runner has a good copy"

// Every record of the primary is damaged while it is down: data, chunk lists, directories
// and commits of the head, the history, an environment and an artifact.
func TestI5WhollyDamagedPrimaryIsRepaired(t *testing.T) {
	t.Parallel()
	a := newScrubbed(t, onCommit, quickScrub, "one", "two")
	k, ada := a.keeper("ada"), a.maker("bob", "lab")
	m := &mover{client: k.client}
	first := m.on(t, "one", "echo old > f; head -c 3000000 /dev/urandom > big; sha256sum big > sum")
	env := k.makeEnvironment(t)
	k.wheel(env, "one", "alpha", "1.0")
	m.sh(t, "echo new > f; rm big")
	ada.on(t, "one", "printf result > out")
	if _, err := ada.art.DeclareArtifacts(t.Context(), connect.NewRequest(&skerryv1.DeclareArtifactsRequest{Paths: []string{"out"}})); err != nil {
		t.Fatal(err)
	}
	version := func() *skerryv1.ArtifactVersion {
		res, err := ada.art.GetArtifact(t.Context(), connect.NewRequest(&skerryv1.GetArtifactRequest{Artifact: &skerryv1.ArtifactSelector{Name: "out"}}))
		if err != nil {
			t.Fatal(err)
		}
		return res.Msg.Versions[0]
	}
	a.eventually("the artifact is copied", func() bool { return len(version().Runners) == 2 })
	a.replicated(m, first.Workspace)
	a.replicated(ada.mover, ada.workspace(t, "one"))
	a.crash("two")
	a.crash("one")
	a.damage("one", "")
	a.onHost("rm -rf one/workspaces/*/tree")
	a.nodes["one"].start()
	a.eventually("the lists show the damage", func() bool {
		return strings.Contains(m.find(t, first.Workspace).Damage, noGoodCopy) && len(version().DamagedRunners) == 1
	})
	a.visitor(t, a.ready.Token).want("runners/one", http.StatusOK, ">damaged<", noGoodCopy)

	a.nodes["two"].start()
	a.eventually("the repair", func() bool { return m.find(t, first.Workspace).Damage == "" && len(version().Runners) == 2 })
	a.crash("two")
	if text, err := ada.read(t, "out"); text != "result" {
		t.Errorf("the artifact: %q, %v", text, err)
	}
	if e := k.wantOutput(t, "cat f; python -c 'import alpha'", &skerryv1.RunOptions{EnvironmentId: env}, "new\n"); m.find(t, e.Workspace).Epoch != 1 {
		t.Error("the workspace was restored instead of repaired")
	}
	k.restoreSnapshot(t, first.Snapshot.Digest)
	k.wantOutput(t, "cat f; sha256sum -c sum", nil, "old\nbig: OK\n")
}

// Objects whose records are gone are in no index, so no read can find them damaged.
func TestCutOffPackIsRepaired(t *testing.T) {
	t.Parallel()
	a := newScrubbed(t, onCommit, "store: {scrub_every: 0s}\n", "one", "two")
	m := a.mover("ada")
	id := m.on(t, "one", "echo kept > f").Workspace
	a.replicated(m, id)
	for _, pair := range [][2]string{{"two", "one"}, {"one", "two"}} {
		damaged, source := pair[0], pair[1]
		a.crash(source)
		a.restartAfter(damaged, "truncate -s 100 "+damaged+"/cas/packs/*.pack; rm -rf "+damaged+"/workspaces/*/tree")
		a.awaitDamage(damaged, noGoodCopy)
		a.nodes[source].start()
		a.awaitDamage(damaged, "")
	}
	m.wantOutput(t, "cat f", nil, "kept\n")
}

func TestDamageThatAReadFindsIsRepaired(t *testing.T) {
	t.Parallel()
	a := newScrubbed(t, "", "store: {scrub_every: 0s}\n", "one", "two")
	m, other := a.mover("ada"), a.mover("bob")
	m.on(t, "one", "printf on-disk > f; printf elsewhere > g")
	other.on(t, "two", "printf elsewhere > unrelated")
	a.onHost("rm one/workspaces/*/tree/g")
	for path, content := range map[string]string{"f": "on-disk", "g": "elsewhere"} {
		a.damage("one", content)
		read := func() error { return callErr(m.files.ReadFile, &skerryv1.ReadFileRequest{Path: path}) }
		if err := read(); problem.Of(err).GetReason() != problem.StoreFailed {
			t.Fatalf("the first read of %s: %v", path, err)
		}
		a.eventually("the repair of "+path, func() bool { return read() == nil })
	}
}

func TestI11RestoreFromADamagedReplicaSaysWhy(t *testing.T) {
	t.Parallel()
	a := newScrubbed(t, onCommit, "store: {scrub_every: 0s}\n", "one", "two", "three")
	c, secret := a.agent("ada")
	m := &mover{client: c}
	id := m.on(t, "one", "mkdir d; printf doomed > d/f; echo kept > d/g").Workspace
	holder, target := a.replicated(m, id).Replication.Runner, "two"
	if holder == target {
		target = "three"
	}
	a.crash("one")
	a.crash(holder)
	a.damage(holder, "doomed")
	a.mustReassign(id, target, false) // nothing has found the damage yet
	a.awaitDetail(m, id, `runner "`+holder+`", which has the copy, is not connected`)
	if err := callErr(m.files.ReadFile, &skerryv1.ReadFileRequest{Path: "d/g"}); !strings.Contains(problem.Of(err).GetRemedy(), "runner remove --force "+holder) {
		t.Errorf("a call meanwhile: %v", err)
	}
	a.nodes[holder].start()
	a.awaitDetail(m, id, noGoodCopy+"; to continue: start a runner that has a good copy, or an admin can continue without what is damaged with: skerry workspace reassign "+id+" --accept-loss")

	a.mustReassign(id, "", true)
	m.wantOutput(t, "ls d; cat d/g", nil, "g\nkept\n")
	a.wantInbox(secret, `without: all earlier snapshots, "d/f"`)
	a.replicated(m, id)
	a.awaitDamage(holder, "") // its replica was replaced
}

func TestI11DamageWithoutAGoodCopyMovesOnlyWithAcceptLoss(t *testing.T) {
	t.Parallel()
	for _, to := range []string{"one", "two"} {
		t.Run("to "+to, func(t *testing.T) {
			t.Parallel()
			a := newScrubbed(t, "", "store: {scrub_every: 200ms, drop_idle_after: 1s}\n", "one", "two")
			c, secret := a.agent("ada")
			m := &mover{client: c}
			id := m.on(t, "one", "printf doomed > f; echo kept > g").Workspace
			a.eventually("the directory is dropped", func() bool {
				trees, _ := filepath.Glob(a.dir + "/one/workspaces/*/tree")
				return len(trees) == 0
			})
			a.damage("one", "doomed")
			a.awaitDamage("one", noGoodCopy)
			if _, err := a.reassign(id, "two", false); !strings.Contains(problem.Of(err).GetRemedy(), "--to two --accept-loss") {
				t.Fatalf("a move without acceptLoss: %v", err)
			}
			a.mustReassign(id, to, true)
			m.wantOutput(t, "ls; cat g", nil, "g\nkept\n")
			a.wantInbox(secret, `"f"`)
			a.eventually("the branch is listed as damaged", func() bool {
				res, err := m.ws.ListBranches(t.Context(), connect.NewRequest(&skerryv1.ListBranchesRequest{}))
				return err == nil && len(res.Msg.Branches) == 1 && res.Msg.Branches[0].Damage != "" && m.find(t, id).Damage == ""
			})
		})
	}
}

func TestRestoreOntoAFullRunnerSaysWhy(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "one")
	a.more = map[string]string{"full": "store: {min_free: 1000TiB}\n"}
	a.node("full")
	a.up("full")
	c, secret := a.agent("ada")
	(&mover{client: c}).on(t, "one", "echo inherited > f")
	res, err := rpc.NewForkServiceClient(a.connection(secret)).ForkAgent(t.Context(), connect.NewRequest(&skerryv1.ForkAgentRequest{Name: "child", Runner: "full"}))
	if err != nil {
		t.Fatal(err)
	}
	child, id := &mover{client: a.client(res.Msg.Secret)}, res.Msg.Workspace.Id
	a.awaitDetail(child, id, `the last attempt failed on runner "full"`)
	if detail := child.find(t, id).Detail; !strings.Contains(detail, "free") || !strings.Contains(detail, "reassign "+id+" --to RUNNER") {
		t.Errorf("detail: %s", detail)
	}
	a.mustReassign(id, "one", false)
	child.wantOutput(t, "cat f", nil, "inherited\n")
}
