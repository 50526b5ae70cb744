package devices

import (
	_ "embed"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

//go:embed testdata/zoo.py
var zoo string

// listing runs a command and then lists all files. It runs on r1, or with a chip on r2.
func (s site) listing(m *devtest.Mover, runner, command string) string {
	s.t.Helper()
	options := &skerryv1.RunOptions{Runner: "r1", Background: true}
	if runner == "r2" {
		options = onChips(1)
	}
	e := m.Wait(s.t, m.Start(s.t, "set -e; "+command+"; python3 zoo.py show > /tmp/list; sha256sum < /tmp/list; grep -v ddddd /tmp/list", options).Id)
	if e.State != skerryv1.StateCompleted || e.Runner != runner || e.Stderr.GetText() != "" {
		s.t.Fatalf("on %s: %v", runner, e)
	}
	return e.Stdout.GetText()
}

func wantSameListing(t *testing.T, when, want, got string) {
	t.Helper()
	if got == want {
		return
	}
	for line := range strings.Lines(want) {
		if !strings.Contains(got, line) {
			t.Errorf("%s, missing: %.200s", when, line)
		}
	}
	t.Fatalf("%s:\n%s", when, got)
}

func TestFilesAreTheSameOnAVisitAndAfterIt(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, "")+"agent_uids: {first: 2000100000, count: 100}\n")
	ann := s.agentOn("ann", "r1")
	ann.Write(t, "zoo.py", zoo)

	want := s.listing(ann, "r1", "python3 zoo.py make home; chmod g+s .")
	wantSameListing(t, "on the first visit", want, s.listing(ann, "r2", "true"))
	want = s.listing(ann, "r2", "python3 zoo.py make away; rm home/fifo; chmod g-s . home/setgid; chmod +t home/empty")
	wantSameListing(t, "after the first visit", want, s.listing(ann, "r1", "true"))

	// Both runners now have an older directory.
	want = s.listing(ann, "r1", "rm -r home/acl away/acl home/many away/many away/socket; chmod u-s away/setuid; mkfifo home/fifo")
	wantSameListing(t, "on the second visit", want, s.listing(ann, "r2", "true"))
	want = s.listing(ann, "r2", "rm home/fifo; mkdir home/fifo; chmod -t home/empty; chmod +t .")
	wantSameListing(t, "after the second visit", want, s.listing(ann, "r1", "true"))
}

// withLargeAttributes gives one runner a file system that takes larger extended attributes than the other's.
func withLargeAttributes(t *testing.T, runner string) site {
	t.Helper()
	s := newSite(t, "")
	const size = 30000
	if unix.Setxattr(s.Dir, "user.probe", make([]byte, size), 0) == nil {
		t.Skip("the temporary directory takes large extended attributes")
	}
	dir := s.Dir + "/" + runner
	if err := os.Mkdir(dir, 0o711); err != nil {
		t.Fatal(err)
	}
	devtest.MountTmpfs(t, dir, "8g")
	if err := unix.Setxattr(dir, "user.probe", make([]byte, size), 0); err != nil {
		t.Skip("tmpfs takes no extended attributes: ", err)
	}
	for _, name := range []string{"r1", "r2"} {
		s.More[name] = chips(1, "")
		s.Node(name)
		s.Up(name)
		s.awaitFree(name)
	}
	return s
}

func TestWhatTheVisitedRunnerCannotHoldPreventsTheVisit(t *testing.T) {
	for name, size := range map[string]string{"in the snapshot": "10000", "beside the snapshot": "30000"} {
		t.Run(name, func(t *testing.T) {
			s := withLargeAttributes(t, "r1")
			ann := s.agentOn("ann", "r1")
			ann.Sh(t, `mkfifo pipe; python3 -c 'import os; os.setxattr("mine", "user.large", bytes(`+size+`))'`)
			release := s.hold("r1", 1)
			e := ann.Start(t, `test -p pipe && python3 -c 'import os; print(len(os.getxattr("mine", "user.large")))'`, onChips(1))
			s.awaitReason(ann, e.Id, `it cannot visit r2: the workspace would lose "mine" (its extended attributes`)
			release()
			s.wantRun(ann, e, "r1", size+"\n")
		})
	}
}

func TestWhatTheHomeCannotHoldIsReportedAndTheWorkspaceReturns(t *testing.T) {
	s := withLargeAttributes(t, "r2")
	client, token := s.Agent("ann")
	ann := &devtest.Mover{Client: client}
	ann.On(t, "r1", "echo ann > mine")
	s.hold("r1", 1)
	s.wantRun(ann, ann.Start(t, `mkfifo pipe; python3 -c 'import os; os.setxattr("mine", "user.large", bytes(30000))'`, onChips(1)), "r2", "")
	s.wantRun(ann, ann.On(t, "r1", "test -p pipe && cat mine"), "r1", "ann\n")
	inbox := devtest.Succeed(t, s.Inbox(token).ReadInbox, &skerryv1.ReadInboxRequest{})
	if !slices.ContainsFunc(inbox.Entries, func(e *skerryv1.InboxEntry) bool { return strings.Contains(e.Text, `it has lost "mine"`) }) {
		t.Errorf("inbox: %v", inbox)
	}
}

func TestFilesThatNoSnapshotStoresKeepAWorkspaceWhereItIsUntilTheyAreRemoved(t *testing.T) {
	const nest = `python3 -c 'import os
for _ in range(4100): os.mkdir("d"); os.chdir("d")'`
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.agentOn("ann", "r1")
	s.wantRun(ann, ann.Start(t, nest, onChips(1)), "r2", "")
	atHome := ann.Start(t, "ls", &skerryv1.RunOptions{Runner: "r1", Background: true, Concurrent: new(true)})
	s.awaitReason(ann, atHome.Id, "nested too deep")
	s.wantRun(ann, ann.Start(t, "rm -r d", &skerryv1.RunOptions{Background: true}), "r2", "")
	s.wantRun(ann, atHome, "r1", "mine\n")
}

func TestFilesKeepWhatTheyHadAtHomeWhenTheVisitedRunnerIsLost(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(3, ""))
	ann, token := s.agentWithToken("ann", "r1")
	bob, bobsToken := s.agentWithToken("bob", "r1")
	bob.Sh(t, "mkdir -m 1777 shared")
	ann.Write(t, "zoo.py", zoo)
	s.listing(ann, "r1", "python3 zoo.py make home; chmod g+s .; cp -p home/setuid rewritten; mkfifo replaced; mkdir gone; mkfifo gone/fifo")

	const changes = "echo new > rewritten; chmod u-s rewritten; rm -r replaced gone; echo new > replaced; echo new > home/setgid/added"
	// The workspaces stay on r2 from the first command on.
	beside := &skerryv1.RunOptions{Npu: 1, Background: true, Concurrent: new(true)}
	visit := ann.Start(t, "sleep 600", beside)
	s.awaitState(ann, visit.Id, skerryv1.StateRunning)
	s.awaitState(bob, bob.Start(t, "sleep 600", beside).Id, skerryv1.StateRunning)
	want := s.listing(ann, "r2", changes)
	s.wantRun(bob, bob.Start(t, "chmod 700 shared", onChips(1)), "r2", "")
	for _, m := range []*devtest.Mover{ann, bob} {
		s.Eventually("the home has the last snapshot", func() bool {
			ws := s.workspace(m)
			return ws.GetReplication().GetSeq() == ws.GetHead().GetSeq()
		})
	}
	s.Crash("r2")
	devtest.Succeed(t, s.CA.Runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "r2", Force: true})
	s.awaitState(ann, visit.Id, skerryv1.StateUnknown)
	s.awaitHome(ann)
	wantSameListing(t, "after the loss", want, s.listing(ann, "r1", "true"))
	s.awaitEntry(token, "workspace_restored", s.workspace(ann).Id, `it has lost "rewritten"`)
	s.awaitEntry(bobsToken, "workspace_restored", s.workspace(bob).Id, `it has lost "shared"`)
}
