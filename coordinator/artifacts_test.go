package coordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// sharer is an agent that works with artifacts.
type sharer struct {
	rpc.ArtifactServiceClient
	t *testing.T
}

func (k *cluster) sharer(t *testing.T, req *skerryv1.CreateTokenRequest) sharer {
	t.Helper()
	secret, _, err := k.CreateToken(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return sharer{rpc.NewArtifactServiceClient(bearer{k.h2, secret}, k.url), t}
}

// declare declares files on a runner.
func (s sharer) declare(req *skerryv1.DeclareArtifactsRequest, runner string, paths ...string) []*skerryv1.DeclaredArtifact {
	s.t.Helper()
	req.Workspace, req.Paths = &skerryv1.WorkspaceSelector{Runner: runner}, paths
	return must[skerryv1.DeclareArtifactsResponse](s.t)(s.DeclareArtifacts(s.t.Context(), connect.NewRequest(req))).GetResults()
}

func (s sharer) read(sel *skerryv1.ArtifactSelector) (string, error) {
	s.t.Helper()
	res, err := s.ReadArtifact(s.t.Context(), connect.NewRequest(&skerryv1.ReadArtifactRequest{Artifact: sel}))
	if err != nil {
		return "", err
	}
	return res.Msg.GetText(), nil
}

func (s sharer) download(sel *skerryv1.ArtifactSelector, offset uint64) string {
	s.t.Helper()
	stream, err := s.DownloadArtifact(s.t.Context(), connect.NewRequest(&skerryv1.DownloadArtifactRequest{Artifact: sel, Offset: offset}))
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = stream.Close() }()
	var text []byte
	for stream.Receive() {
		text = append(text, stream.Msg().GetData()...)
	}
	if stream.Err() != nil {
		s.t.Error(stream.Err())
	}
	return string(text)
}

func (s sharer) names() (out []string) {
	s.t.Helper()
	for page, pages := "", 0; pages < 20; pages++ {
		res := must[skerryv1.ListArtifactsResponse](s.t)(s.ListArtifacts(s.t.Context(), connect.NewRequest(&skerryv1.ListArtifactsRequest{Limit: 1, PageToken: page})))
		for _, a := range res.GetArtifacts() {
			out = append(out, a.GetName())
		}
		if page = res.GetNextPageToken(); page == "" {
			break
		}
	}
	return out
}

func named(name string) *skerryv1.ArtifactSelector { return &skerryv1.ArtifactSelector{Name: name} }

func agentOf(name, project string) *skerryv1.CreateTokenRequest {
	return &skerryv1.CreateTokenRequest{Subject: name, Project: project}
}

func TestArtifactsAreSharedInAProjectAlone(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		r1 := k.runner("r1")
		k.runner("r2")
		ann, bob, eve := k.sharer(t, agentOf("ann", "p")), k.sharer(t, agentOf("bob", "p")), k.sharer(t, agentOf("eve", "q"))
		got := ann.declare(&skerryv1.DeclareArtifactsRequest{Description: "all of it"}, "r1", "out/report", "missing", "table")
		if got[0].GetArtifact().GetName() != "report" || got[1].GetProblem().GetReason() != problem.NotFound || got[2].GetArtifact().GetLatest().GetNumber() != 1 {
			t.Fatalf("declared %v", got)
		}
		if text, err := bob.read(named("report")); err != nil || text != "out/report" {
			t.Errorf("bob reads %q %v", text, err)
		}
		if names := bob.names(); !slices.Equal(names, []string{"report", "table"}) {
			t.Errorf("bob lists %v", names)
		}
		id := got[0].GetArtifact().GetId()
		if _, err := eve.read(&skerryv1.ArtifactSelector{Id: id}); problem.Of(err).GetReason() != problem.NotFound || len(eve.names()) != 0 {
			t.Errorf("eve reads: %v, and lists %v", err, eve.names())
		}
		// A token that is for another runner sees none of this one's.
		near := k.sharer(t, &skerryv1.CreateTokenRequest{Subject: "bob", Runners: []string{"r2"}})
		if _, err := near.read(named("report")); problem.Of(err).GetReason() != problem.NotFound || len(near.names()) != 0 {
			t.Errorf("a token for r2 reads: %v", err)
		}
		if _, err := bob.DeleteArtifact(t.Context(), connect.NewRequest(&skerryv1.DeleteArtifactRequest{Artifact: named("report")})); problem.Of(err).GetReason() != problem.PermissionDenied {
			t.Errorf("bob deletes ann's: %v", err)
		}
		latest := &skerryv1.ArtifactSelector{Name: "report", Version: must[skerryv1.GetArtifactResponse](t)(ann.GetArtifact(t.Context(), connect.NewRequest(&skerryv1.GetArtifactRequest{Artifact: named("report")}))).GetArtifact().GetLatest().GetNumber()}
		if _, err := ann.DeleteArtifact(t.Context(), connect.NewRequest(&skerryv1.DeleteArtifactRequest{Artifact: latest})); problem.Of(err).GetReason() != problem.InvalidArgument || problem.Of(err).GetRemedy() == "" {
			t.Errorf("the latest version alone: %v", err)
		}
		// An admin sees what there is, and can delete it, but reads nothing.
		root := k.sharer(t, &skerryv1.CreateTokenRequest{Role: skerryv1.RoleAdmin, Subject: "root"})
		if list := must[skerryv1.ListArtifactsResponse](t)(root.ListArtifacts(t.Context(), connect.NewRequest(&skerryv1.ListArtifactsRequest{Project: "p"}))).GetArtifacts(); len(list) != 2 {
			t.Errorf("an admin lists %v", list)
		}
		if _, err := eve.ListArtifacts(t.Context(), connect.NewRequest(&skerryv1.ListArtifactsRequest{Project: "p"})); problem.Of(err).GetReason() != problem.PermissionDenied {
			t.Errorf("eve lists another project: %v", err)
		}
		if _, err := root.read(&skerryv1.ArtifactSelector{Id: id}); problem.Of(err).GetReason() != problem.NotFound {
			t.Errorf("an admin reads another project's: %v", err)
		}
		must[skerryv1.DeleteArtifactResponse](t)(root.DeleteArtifact(t.Context(), connect.NewRequest(&skerryv1.DeleteArtifactRequest{Artifact: &skerryv1.ArtifactSelector{Id: id}})))
		if kept := r1.Versions(); len(kept) != 1 || kept[0] != got[2].GetArtifact().GetLatest().GetId() {
			t.Errorf("kept after the deletion: %v", kept)
		}
	})
}

func TestADeclarationFollowsOrConflicts(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		r1 := k.runner("r1")
		ann, bob := k.sharer(t, agentOf("ann", "p")), k.sharer(t, agentOf("bob", "p"))
		first := ann.declare(&skerryv1.DeclareArtifactsRequest{Name: "n"}, "r1", "a")[0].GetArtifact().GetLatest()
		if again := ann.declare(&skerryv1.DeclareArtifactsRequest{Name: "n"}, "r1", "a")[0]; !again.GetUnchanged() || again.GetArtifact().GetLatest().GetId() != first.GetId() {
			t.Errorf("the same bytes: %v", again)
		}
		conflict := bob.declare(&skerryv1.DeclareArtifactsRequest{Name: "n"}, "r1", "b")[0]
		if p := conflict.GetProblem(); p.GetReason() != problem.VersionConflict || p.GetExpected() != first.GetId() || !strings.Contains(p.GetRemedy(), "baseVersionId") {
			t.Errorf("another's artifact: %v", conflict)
		}
		if next := bob.declare(&skerryv1.DeclareArtifactsRequest{BaseVersionId: first.GetId()}, "r1", "b")[0].GetArtifact(); next.GetName() != "n" || next.GetLatest().GetNumber() != 2 {
			t.Errorf("with a base: %v", next)
		}
		if kept := r1.Versions(); len(kept) != 2 {
			t.Errorf("versions that were not made are kept: %v", kept)
		}
		for name, req := range map[string]*skerryv1.DeclareArtifactsRequest{
			"no path": {}, "a name for two": {Paths: []string{"a", "b"}, Name: "x"}, "a base for two": {Paths: []string{"a", "b"}, BaseVersionId: first.GetId()},
			"a name with ..": {Paths: []string{"a"}, Name: "a/../b"}, "a name that is an id": {Paths: []string{"a"}, Name: ids.New(ids.Artifact, 0, time.Now()).String()},
		} {
			if _, err := ann.DeclareArtifacts(t.Context(), connect.NewRequest(req)); problem.Of(err).GetReason() != problem.InvalidArgument {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// What the disks of runners take is bounded, and one agent can't have all of it.
func TestArtifactBytesAreShared(t *testing.T) {
	virtual(t, func(t *testing.T) {
		cfg := testConfig(t.TempDir())
		cfg.Limits.ProjectArtifacts = 20
		k := startWith(t, cfg)
		k.runner("r1")
		ann, bob := k.sharer(t, agentOf("ann", "p")), k.sharer(t, agentOf("bob", "p"))
		for i, step := range []struct {
			who  sharer
			path string
			ok   bool
		}{{ann, "12345678", true}, {ann, "1234", false}, {bob, "abcdefghi", true}, {bob, "x", true}, {bob, "xyz", false}} {
			got := step.who.declare(&skerryv1.DeclareArtifactsRequest{}, "r1", step.path)[0]
			if (got.GetProblem().GetReason() == problem.LimitExceeded) == step.ok {
				t.Errorf("%d: %v", i, got)
			}
		}
	})
}

func TestArtifactsOfRunnersThatAreAway(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		r1 := newNamed("r1")
		stop := k.run(r1)
		k.runner("r2")
		ann := k.sharer(t, agentOf("ann", "p"))
		v := ann.declare(&skerryv1.DeclareArtifactsRequest{}, "r1", "f")[0].GetArtifact().GetLatest()
		copied := must[skerryv1.CopyArtifactResponse](t)(ann.CopyArtifact(t.Context(), connect.NewRequest(&skerryv1.CopyArtifactRequest{Artifact: named("f"),
			Workspace: &skerryv1.WorkspaceSelector{Runner: "r2"}, Path: "in/f"})))
		if copied.GetPath() != "in/f" || copied.GetDigest() != "from r1" || copied.GetRunner() != "r2" {
			t.Errorf("copied %v", copied)
		}
		stop()
		waittest.Until(k.t, "r1 is away", func() bool { return k.links.Get("r1") == nil })
		_, err := ann.read(named("f"))
		if p := problem.Of(err); p.GetReason() != problem.RunnerUnreachable || !p.GetRetryable() || !strings.Contains(err.Error(), "r1") {
			t.Errorf("away: %v", err)
		}
		if _, err := k.node.Apply(t.Context(), &raftlogv1.Command{Op: &raftlogv1.Command_RemoveRunner{RemoveRunner: &raftlogv1.RemoveRunner{Name: "r1", Force: true}}}); err != nil {
			t.Fatal(err)
		}
		if _, err := ann.read(named("f")); problem.Of(err).GetReason() != problem.ArtifactLost {
			t.Errorf("removed: %v", err)
		}
		waittest.Until(k.t, "it is forgotten", func() bool { return len(k.state.Read().ArtifactVersion(v.GetId()).GetCopies()) == 0 })
		list := must[skerryv1.GetArtifactResponse](t)(ann.GetArtifact(t.Context(), connect.NewRequest(&skerryv1.GetArtifactRequest{Artifact: named("f")}))).GetVersions()
		if len(list) != 1 || list[0].GetState() != skerryv1.ArtifactLost || list[0].GetId() != v.GetId() {
			t.Errorf("versions %v", list)
		}
	})
}

// Versions of replicated workspaces get to a second runner, from which they are
// read when the first is gone.
func TestArtifactsAreCopiedWhereWorkspacesAre(t *testing.T) {
	virtual(t, func(t *testing.T) {
		cfg := testConfig(t.TempDir())
		cfg.Replication.Policy = skerryv1.ReplicateOnCommit
		k := startWith(t, cfg)
		r1 := newNamed("r1")
		stop := k.run(r1)
		k.runner("r2")
		waittest.Until(k.t, "a grant key", func() bool { return len(k.state.Read().GrantKeys()) > 0 })
		ann := k.sharer(t, agentOf("ann", "p"))
		v := ann.declare(&skerryv1.DeclareArtifactsRequest{}, "r1", "f")[0].GetArtifact().GetLatest()
		waittest.Until(k.t, "a copy", func() bool { return len(k.state.Read().ArtifactVersion(v.GetId()).GetCopies()) == 2 })
		r1.LoseVersion(v.GetId()) // which is not noticed yet
		if text := ann.download(named("f"), 1); text != "ulled from r1" {
			t.Errorf("downloaded %q", text)
		}
		stop()
		waittest.Until(k.t, "r1 is away", func() bool { return k.links.Get("r1") == nil })
		if text, err := ann.read(named("f")); err != nil || text != "pulled from r1" {
			t.Errorf("read %q %v", text, err)
		}
	})
}

// When a runner comes, what it keeps and what is recorded are made to agree:
// what nobody will record is dropped, a copy that was not recorded is, and one
// that is gone is not counted on.
func TestRunnersKeepWhatIsRecorded(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		r1, r2 := newNamed("r1"), newNamed("r2")
		stop := k.run(r1)
		ann := k.sharer(t, agentOf("ann", "p"))
		var versions []string
		for _, got := range ann.declare(&skerryv1.DeclareArtifactsRequest{}, "r1", "a", "b", "c", "d") {
			versions = append(versions, got.GetArtifact().GetLatest().GetId())
		}
		stop()
		waittest.Until(k.t, "r1 is away", func() bool { return k.links.Get("r1") == nil })
		r1.KeepVersion(ids.New(ids.ArtifactVersion, 1, time.Now()).String(), "left over")
		former := ids.New(ids.ArtifactVersion, 1, time.Now().Add(-time.Hour)).String()
		r1.KeepVersion(former, "declared before there was this cluster")
		r1.LoseVersion(versions[1])
		r2.KeepVersion(versions[2], "c")
		k.run(r1)
		k.run(r2)
		waittest.Until(k.t, "copies are right", func() bool {
			view := k.state.Read()
			return len(view.ArtifactVersion(versions[1]).GetCopies()) == 0 && slices.Equal(view.ArtifactVersion(versions[2]).GetCopies(), []string{"r1", "r2"})
		})
		waittest.Until(k.t, "the rest is dropped", func() bool { return len(r1.Versions()) == 4 })
		want := []string{former, versions[0], versions[2], versions[3]}
		slices.Sort(want) // ids of one moment have no order
		if !slices.Equal(r1.Versions(), want) {
			t.Errorf("kept %v", r1.Versions())
		}
	})
}

// A version whose call is still at work is not taken for left over.
func TestAVersionThatIsBeingRecordedIsKept(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		r1 := newNamed("r1")
		var looked error
		r1.OnKeep = func(ctx context.Context) { looked = k.copies.SettleArtifacts(ctx, k.links.Get("r1")) }
		k.run(r1)
		ann := k.sharer(t, agentOf("ann", "p"))
		got := ann.declare(&skerryv1.DeclareArtifactsRequest{}, "r1", "a")[0]
		if looked != nil || !slices.Equal(r1.Versions(), []string{got.GetArtifact().GetLatest().GetId()}) {
			t.Errorf("looked %v, keeps %v, declared %v", looked, r1.Versions(), got)
		}
	})
}

// servingEnv names the data directory of a child that serves its API.
const servingEnv = "SKERRY_TEST_SERVING_DIR"

// runServing is this test binary as a coordinator that waits to be killed. It says
// where it is, and the tokens of agent ann and runner r1.
func runServing() {
	c, err := New(context.Background(), testConfig(os.Getenv(servingEnv)), Deps{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		fmt.Println("error", err)
		os.Exit(1)
	}
	ann, _, annErr := c.CreateToken(context.Background(), &skerryv1.CreateTokenRequest{Subject: "ann"})
	r1, _, r1Err := c.CreateToken(context.Background(), &skerryv1.CreateTokenRequest{Role: skerryv1.RoleRunner, Subject: "r1"})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(annErr, r1Err, err); err != nil {
		fmt.Println("error", err)
		os.Exit(1)
	}
	fmt.Println("http://"+ln.Addr().String(), ann, r1)
	fmt.Println("error", c.Serve(context.Background(), ln))
	os.Exit(1)
}

// The coordinator is killed between the keeping of a version and its record: the
// next one has the runner drop what was kept for nothing, and loses nothing.
func TestAKillBeforeTheRecordLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	child := exec.Command(os.Args[0])
	child.Env = append(os.Environ(), servingEnv+"="+dir)
	out, err := child.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	kill := sync.OnceFunc(func() {
		_ = child.Process.Kill()
		_ = child.Wait()
	})
	t.Cleanup(kill)
	var url, secret, token string
	if _, err := fmt.Fscan(out, &url, &secret, &token); err != nil || url == "error" {
		t.Fatalf("%v: %s %s %s", err, url, secret, token)
	}
	r1 := newNamed("r1")
	var deadly atomic.Bool
	r1.OnKeep = func(context.Context) {
		if deadly.Load() {
			kill()
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- r1.Run(ctx, url, token) }()
	ann := sharer{rpc.NewArtifactServiceClient(bearer{plainClient(t, true), secret}, url), t}
	kept := ""
	waittest.For(t, "the runner's link", func() error {
		res, err := ann.DeclareArtifacts(t.Context(), connect.NewRequest(&skerryv1.DeclareArtifactsRequest{Paths: []string{"a"}}))
		if err != nil {
			return err
		}
		if kept = res.Msg.GetResults()[0].GetArtifact().GetLatest().GetId(); kept == "" {
			return fmt.Errorf("no version: %v", res.Msg)
		}
		return nil
	})
	deadly.Store(true)
	if _, err := ann.DeclareArtifacts(t.Context(), connect.NewRequest(&skerryv1.DeclareArtifactsRequest{Paths: []string{"b"}})); err == nil || len(r1.Versions()) != 2 {
		t.Fatalf("declared: %v, kept %v", err, r1.Versions())
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	k := startWith(t, testConfig(dir))
	k.run(r1)
	waittest.Until(k.t, "nothing is left over", func() bool { return len(r1.Versions()) == 1 })
	if r1.Versions()[0] != kept || !slices.Equal(k.state.Read().ArtifactVersion(kept).GetCopies(), []string{"r1"}) {
		t.Errorf("kept %v", r1.Versions())
	}
}

func TestArtifactNamesHaveDirectories(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.runner("r1")
		ann := k.sharer(t, agentOf("ann", "p"))
		ann.declare(&skerryv1.DeclareArtifactsRequest{Name: "tables/d.csv"}, "r1", "d")
		for _, paths := range [][]string{{"r1/m.csv", "r2/m.csv"}, {"r1/m.csv"}, {"r1/n.csv"}, {"r2/n.csv"}, {"r1/n.csv", "r2/n.csv"}} {
			for _, d := range ann.declare(&skerryv1.DeclareArtifactsRequest{}, "r1", paths...) {
				if d.GetProblem() != nil {
					t.Error(d)
				}
			}
		}
		if names := ann.names(); !slices.Equal(names, []string{"n.csv", "r1/m.csv", "r2/m.csv", "r2/n.csv", "tables/d.csv"}) {
			t.Error(names)
		}
	})
}
