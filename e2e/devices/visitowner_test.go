package devices

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/journal"
)

// sharedSite has two root runners with the same directory as their volume "lab". r2 has one chip.
func sharedSite(t *testing.T, homeChips int) site {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only a root daemon gives agents their own UIDs")
	}
	_, shared := volumeAt(t, "shared_id: 'nfs1:/lab'")
	volumes := "volumes: {lab: " + shared + "}\n"
	return newSite(t, "", chips(homeChips, "")+volumes, chips(1, "")+volumes)
}

func (s site) labAgent(name string) *devtest.Mover {
	token := s.CommandAs(s.Ready.Token, "token", "create", "--agent", name, "--project", "lab")
	return &devtest.Mover{Client: s.Client(strings.TrimSpace(token))}
}

// withLab runs on the named runner, or on any with a free chip.
func withLab(runner string) *skerryv1.RunOptions {
	o := &skerryv1.RunOptions{Runner: runner, Volumes: []string{"lab"}, Background: true}
	if runner == "" {
		o.Npu = 1
	}
	return o
}

// appendOwn appends to one private file, counts its lines, and tries to read another.
func appendOwn(own, other string) string {
	return fmt.Sprintf("cd /data/lab; umask 077; echo >> %s; wc -l < %[1]s; cat %s 2>&1 | grep -o denied || true", own, other)
}

func TestAnAgentOwnsItsFilesOnASharedVolumeFromEveryRunner(t *testing.T) {
	s := sharedSite(t, 1)
	// Each is the first agent of its runner.
	ann, bob := s.labAgent("ann"), s.labAgent("bob")
	s.wantRun(ann, ann.Start(t, appendOwn("ann", "bob"), withLab("r1")), "r1", "1\n")
	s.wantRun(bob, bob.Start(t, appendOwn("bob", "ann"), withLab("r2")), "r2", "1\ndenied\n")
	s.wantRun(ann, ann.Start(t, appendOwn("ann", "bob"), withLab("r1")), "r1", "2\ndenied\n")

	s.Head.Kill()
	s.Head.Start()
	s.Up("r1")
	s.Up("r2")
	s.hold("r1", 1)
	s.wantRun(ann, ann.Start(t, appendOwn("ann", "bob"), withLab("")), "r2", "3\ndenied\n")
	s.wantRun(bob, bob.Start(t, appendOwn("bob", "ann"), withLab("r1")), "r1", "2\ndenied\n")
}

func TestAnAgentKeepsTheUIDThatARunnerGaveItEarlier(t *testing.T) {
	s := sharedSite(t, 1)
	uid := s.giveLocalUID("r1", "old")
	old, bob := s.labAgent("old"), s.labAgent("bob")
	s.wantRun(old, old.Start(t, appendOwn("old", "bob"), withLab("r1")), "r1", "1\n")
	if got := ownerOf(t, s.Dir+"/r1/workspaces/"+s.workspace(old).Id+"/tree"); got != uid {
		t.Errorf("its files belong to %d, not to %d", got, uid)
	}
	s.wantRun(bob, bob.Start(t, appendOwn("bob", "old"), withLab("r2")), "r2", "1\ndenied\n")

	release := s.hold("r1", 1)
	e := old.Start(t, appendOwn("old", "bob"), withLab(""))
	s.awaitReason(old, e.Id, "another UID")
	release()
	s.wantRun(old, e, "r1", "2\ndenied\n")
}

// giveLocalUID restarts a runner with an agent to which it has given a UID itself, as those of 0.7 do.
func (s site) giveLocalUID(runner, agent string) uint32 {
	s.t.Helper()
	s.Crash(runner)
	j, err := journal.Open(s.t.Context(), s.Dir+"/"+runner)
	if err != nil {
		s.t.Fatal(err)
	}
	uid, err := j.AgentUID(s.t.Context(), agent, 2_000_000_000, 10_000)
	if closeErr := j.Close(); err != nil || closeErr != nil {
		s.t.Fatal(err, closeErr)
	}
	s.Nodes[runner].Start()
	s.Up(runner)
	s.awaitFree(runner)
	return uid
}

func ownerOf(t *testing.T, path string) uint32 {
	t.Helper()
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		t.Fatal(err)
	}
	return st.Uid
}
