package workspaces

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

//skerry:test quick
func TestTransfer(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "node1", "node2")
	m := a.Mover("alice")
	devtest.WantState(t, m.On(t, "node1", `mkdir -p d/empty d/sub; echo one > d/a; echo two > d/sub/b; chmod 640 d/a; ln -s a d/link; mkfifo d/pipe; echo x > same; echo mine > other; head -c 5000000 /dev/zero > big`), "completed", "exited")
	devtest.WantState(t, m.On(t, "node2", `echo x > same; echo theirs > other; ln -s /tmp out; mkdir is-dir`), "completed", "exited")
	from, to := m.Workspace(t, "node1"), m.Workspace(t, "node2")
	tr := m.Transfer(t, &skerryv1.StartTransferRequest{Source: from, Target: to}, "d:got/d", "same:same", "other:other", "big:big", "none:none", "d/a:out/a", "d/a:is-dir", "d/a:.ssh/a")
	end, files := m.Ended(t, tr.Id)
	if end.State != "partial" || end.Route != "relay" {
		t.Errorf("ended %v", end)
	}
	want := map[string]string{"got/d": "completed", "got/d/a": "completed", "got/d/empty": "completed", "got/d/link": "completed", "got/d/sub": "completed", "got/d/sub/b": "completed",
		"same": "completed", "big": "completed", "other": problem.FileConflict, "none": problem.NotFound, "out/a": problem.PathOutside, "is-dir": problem.NotAFile, ".ssh/a": problem.PathSensitive}
	for path, state := range want {
		f := files[path]
		got := f.GetState()
		if got == "failed" {
			got = f.GetProblem().GetReason()
		}
		if got != state {
			t.Errorf("%s: %v, want %s", path, f, state)
		}
	}
	if len(files) != len(want) || end.Counts.Completed != 8 || end.Counts.Failed != 5 {
		t.Errorf("%d files, counts %v", len(files), end.Counts)
	}
	e := m.On(t, "node2", `cat got/d/a got/d/link got/d/sub/b other; stat -c %a got/d/a; ls -A got/d/empty; stat -c %s big; test ! -e got/d/pipe; ls /tmp`)
	if e.Stdout.Text != "one\none\ntwo\ntheirs\n640\n5000000\n" {
		t.Errorf("target has %q", e.Stdout.Text)
	}
	// The same key gives the same transfer; overwriting takes what was a conflict.
	req := func() *skerryv1.StartTransferRequest {
		return &skerryv1.StartTransferRequest{Source: from, Target: to, Conflict: "overwrite", IdempotencyKey: "k"}
	}
	first := m.Transfer(t, req(), "other:other")
	if again := m.Transfer(t, req(), "other:other"); again.Id != first.Id {
		t.Errorf("the key gave %s and %s", first.Id, again.Id)
	}
	if end, _ := m.Ended(t, first.Id); end.State != "completed" {
		t.Errorf("overwrite %v", end)
	}
	if got := m.On(t, "node2", "cat other").Stdout.Text; got != "mine\n" {
		t.Errorf("other is %q", got)
	}
	other := r(t, a, "bob", from, to)
	other.strangers(t, first.Id)
	hostile(t, m, from, to)
	hist, err := m.Workspaces.History(t.Context(), connect.NewRequest(&skerryv1.HistoryRequest{Workspace: &skerryv1.WorkspaceSelector{Id: to}}))
	if err != nil {
		t.Fatal(err)
	}
	found := false
	for _, rev := range hist.Msg.Revisions {
		found = found || (rev.SourceKind == "transfer" && rev.Source == tr.Id)
	}
	if !found {
		t.Errorf("no revision of the transfer: %v", hist.Msg.Revisions)
	}
}

// stranger is another agent, and alice's workspaces.
type stranger struct {
	*devtest.Mover
	from, to string
}

func r(t *testing.T, a *devtest.Apart, name, from, to string) stranger {
	t.Helper()
	m := a.Mover(name)
	devtest.WantState(t, m.On(t, "node2", "true"), "completed", "exited")
	return stranger{m, from, to}
}

// strangers: another agent cannot see, start, read or cancel anything.
func (s stranger) strangers(t *testing.T, id string) {
	t.Helper()
	own := s.Workspace(t, "node2")
	for name, err := range map[string]error{
		"source": devtest.CallErr(s.Tr.StartTransfer, &skerryv1.StartTransferRequest{Source: s.from, Target: own, Mappings: []*skerryv1.TransferMapping{{Source: "a", Target: "a"}}}),
		"target": devtest.CallErr(s.Tr.StartTransfer, &skerryv1.StartTransferRequest{Source: own, Target: s.to, Mappings: []*skerryv1.TransferMapping{{Source: "a", Target: "a"}}}),
		"get":    devtest.CallErr(s.Tr.GetTransfer, &skerryv1.GetTransferRequest{TransferId: id}),
		"cancel": devtest.CallErr(s.Tr.CancelTransfer, &skerryv1.CancelTransferRequest{TransferId: id}),
	} {
		if p := problem.Of(err); p.GetReason() != problem.NotFound {
			t.Errorf("%s: %v", name, err)
		}
	}
	list, err := s.Tr.ListTransfers(t.Context(), connect.NewRequest(&skerryv1.ListTransfersRequest{}))
	if err != nil || len(list.Msg.Transfers) != 0 {
		t.Errorf("a stranger's list: %v %v", list, err)
	}
}

// hostile mappings are refused before anything is done.
func hostile(t *testing.T, m *devtest.Mover, from, to string) {
	t.Helper()
	many := make([]string, 51)
	for i := range many {
		many[i] = "a:t" + strconv.Itoa(i)
	}
	for name, tc := range map[string]struct {
		mappings []string
		want     string
	}{
		"dot dot source": {[]string{"../x:a"}, problem.PathOutside}, "dot dot target": {[]string{"a:b/../../x"}, problem.PathOutside},
		"absolute": {[]string{"/etc/passwd:a"}, problem.PathOutside}, "absolute target": {[]string{"a:/etc/x"}, problem.PathOutside},
		"NUL": {[]string{"a\x00:b"}, problem.InvalidArgument}, "none": {nil, problem.InvalidArgument}, "51": {many, problem.LimitExceeded},
		"twice": {[]string{"a:x", "b:./x"}, problem.InvalidArgument}, "inside": {[]string{"a:x", "c:x-y", "b:x/y"}, problem.InvalidArgument},
		"root and more": {[]string{"a:", "b:x"}, problem.InvalidArgument}, "long": {[]string{"a:" + strings.Repeat("n", 256)}, problem.LimitExceeded},
	} {
		req := &skerryv1.StartTransferRequest{Source: from, Target: to}
		for _, text := range tc.mappings {
			s, d, _ := strings.Cut(text, ":")
			req.Mappings = append(req.Mappings, &skerryv1.TransferMapping{Source: s, Target: d})
		}
		if err := devtest.CallErr(m.Tr.StartTransfer, req); problem.Of(err).GetReason() != tc.want {
			t.Errorf("%s: %v, want %s", name, err, tc.want)
		}
	}
}

// F50, I3, I4: thousands of files while source, target and coordinator are killed.
func TestF50TransferSurvivesKills(t *testing.T) {
	t.Parallel()
	seed := uint64(time.Now().UnixNano())
	if text := os.Getenv("SKERRY_SEED"); text != "" {
		seed, _ = strconv.ParseUint(text, 10, 64)
	}
	t.Logf("SKERRY_SEED=%d", seed)
	rnd := rand.New(rand.NewPCG(seed, 1))
	files, kills := 10_000, 12
	if !suitetest.Long() {
		files, kills = 2_000, 4
	}
	a := devtest.NewApart(t, "", "node1", "node2")
	m := a.Mover("alice")
	devtest.WantState(t, m.On(t, "node1", fmt.Sprintf(`mkdir -p d; cd d; for i in $(seq %d); do x=$((i %% 97)); test -d $x || mkdir $x; echo content $i > $x/$i; done; head -c 30000000 /dev/urandom > big; sha256sum */* big > ../sums`, files)), "completed", "exited")
	devtest.WantState(t, m.On(t, "node2", "echo keep > keep"), "completed", "exited")
	tr := m.Transfer(t, &skerryv1.StartTransferRequest{Source: m.Workspace(t, "node1"), Target: m.Workspace(t, "node2")}, "d:in/d", "sums:sums")
	victims := []*devtest.Process{a.Head, a.Nodes["node1"], a.Nodes["node2"], a.Nodes["node2"]}
	for range kills {
		time.Sleep(time.Duration(20+rnd.IntN(500)) * time.Millisecond)
		v := victims[rnd.IntN(len(victims))]
		v.Kill()
		time.Sleep(time.Duration(rnd.IntN(100)) * time.Millisecond)
		v.Start()
	}
	end, got := m.Ended(t, tr.Id)
	if end.State != "completed" {
		t.Fatalf("ended %v", end)
	}
	n := 0
	for path, f := range got {
		if f.State != "completed" {
			t.Errorf("%s: %v", path, f)
		}
		if f.Type == "file" {
			n++
		}
	}
	if n != files+2 || int(end.Counts.Completed) != len(got) {
		t.Errorf("%d files, counts %v, %d outcomes", n, end.Counts, len(got))
	}
	a.Up("node2")
	e := m.On(t, "node2", "cd in/d && sha256sum --quiet -c ../../sums && cat ../../keep && find . -type f | wc -l")
	if e.State != "completed" || e.Stdout.Text != fmt.Sprintf("keep\n%d\n", files+1) {
		t.Errorf("target: %v %q %q", e.State, e.Stdout.GetText(), e.Stderr.GetText())
	}
	left, err := filepath.Glob(a.Dir + "/node2/workspaces/*/tmp/*")
	if err != nil || len(left) > 0 {
		t.Errorf("left behind: %v %v", left, err)
	}
}

func TestTransferCancel(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "node1", "node2")
	m := a.Mover("alice")
	devtest.WantState(t, m.On(t, "node1", `mkdir d; for i in $(seq 3000); do echo $i > d/$i; done`), "completed", "exited")
	devtest.WantState(t, m.On(t, "node2", "true"), "completed", "exited")
	from, to := m.Workspace(t, "node1"), m.Workspace(t, "node2")
	cancel := func(id string) *skerryv1.Transfer {
		t.Helper()
		res, err := m.Tr.CancelTransfer(t.Context(), connect.NewRequest(&skerryv1.CancelTransferRequest{TransferId: id}))
		if err != nil {
			t.Fatal(err)
		}
		return res.Msg.Transfer
	}
	a.Eventually("the coordinator knows the head", func() bool {
		res, err := m.Tr.ListTransferWorkspaces(t.Context(), connect.NewRequest(&skerryv1.ListTransferWorkspacesRequest{}))
		return err == nil && len(res.Msg.Workspaces) == 2 && res.Msg.Workspaces[0].Snapshot != ""
	})
	// Queued: the source is away.
	a.Nodes["node1"].Kill()
	queued := m.Transfer(t, &skerryv1.StartTransferRequest{Source: from, Target: to}, "d:queued")
	if got := cancel(queued.Id); got.State != "cancelled" {
		t.Errorf("queued: %v", got)
	}
	a.Nodes["node1"].Start()
	a.Up("node1")
	// While something else holds the workspace: nothing is written.
	hold := m.Start(t, "sleep 60", &skerryv1.RunOptions{Runner: "node2"})
	held := m.Transfer(t, &skerryv1.StartTransferRequest{Source: from, Target: to}, "d:held")
	a.Eventually("the transfer waits for the lane", func() bool {
		res, err := m.Tr.GetTransfer(t.Context(), connect.NewRequest(&skerryv1.GetTransferRequest{TransferId: held.Id, FileLimit: 1}))
		return err == nil && len(res.Msg.Files) == 1 && res.Msg.Transfer.Counts.Pending == 3001
	})
	cancel(held.Id)
	end, files := m.Ended(t, held.Id)
	if end.State != "cancelled" || end.Counts.Cancelled != 3001 || files["held/7"].GetState() != "cancelled" {
		t.Errorf("held: %v %v", end, files["held/7"])
	}
	if _, err := m.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: hold.Id})); err != nil {
		t.Fatal(err)
	}
	m.Wait(t, hold.Id)
	// At any moment: what is told is what is there.
	for _, i := range suitetest.SampleRange(t, 1, 4) {
		name := fmt.Sprintf("t%d", i)
		tr := m.Transfer(t, &skerryv1.StartTransferRequest{Source: from, Target: to}, "d:"+name)
		time.Sleep(time.Duration(i*150) * time.Millisecond)
		cancel(tr.Id)
		end, files := m.Ended(t, tr.Id)
		done := 0
		for _, f := range files {
			if f.State == "completed" && f.Type == "file" {
				done++
			}
		}
		e := m.On(t, "node2", "mkdir -p "+name+"; ls "+name+" | wc -l")
		if e.Stdout.GetText() != fmt.Sprintf("%d\n", done) {
			t.Errorf("%s: %v: %d completed, %s are there", name, end, done, e.Stdout.GetText())
		}
	}
	// Cancelling what has ended changes nothing.
	if got := cancel(held.Id); got.State != "cancelled" {
		t.Errorf("again: %v", got)
	}
}
