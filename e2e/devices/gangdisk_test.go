package devices

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// gangOnTmpfs starts two runners. That of rank 1 has a disk of its own, of which it uses about 40 MiB.
func gangOnTmpfs(t *testing.T, size string) *devtest.Apart {
	a := devtest.NewApart(t, "")
	config := fmt.Sprintf(gangRunner, ", reserve_after: 1ms") + "store: {min_free: 16MiB}\n"
	a.More = map[string]string{"one": config, "two": config}
	small := filepath.Join(a.Dir, "two")
	if err := os.Mkdir(small, 0o711); err != nil {
		t.Fatal(err)
	}
	devtest.MountTmpfs(t, small, size)
	for _, name := range []string{"one", "two"} {
		a.Node(name)
		a.Up(name)
	}
	return a
}

func TestI10GangEndsWhenARankFillsItsDisk(t *testing.T) {
	t.Parallel()
	a := gangOnTmpfs(t, "150m")
	ada, _ := a.Agent("ada")
	const fill = `[ $SKERRY_NODE_RANK = 1 ] || sleep 600; echo fills; dd if=/dev/urandom of=big bs=80M iflag=fullblock`
	e := ada.Wait(t, ada.Start(t, fill, gangOf(2, 0)).Id)
	// The runner can stop the writer while its files still fit. They leave less space for the next attempt.
	for attempts := 1; attempts < 5 && len(e.Ranks) == 2 && e.Ranks[1].Branch != ""; attempts++ {
		e = ada.Wait(t, ada.Start(t, fill, gangOf(2, 0)).Id)
	}
	if e.State == "completed" || e.Verdict.GetRank() != 1 || e.Stdout.GetText() != "[rank 1] fills\n" || !strings.Contains(e.Verdict.Detail, "could not keep its files") {
		t.Fatalf("%v", e)
	}
	a.Eventually("the space is free again", func() bool { return ada.Wait(t, ada.Start(t, "true", gangOf(2, 0)).Id).State == "completed" })
}

//skerry:test exempt=restarted: it arranges the order of a reservation by the leader and a start that bypasses the leader
func TestAnIdleDirectoryOfARankDoesNotBlockItsRunner(t *testing.T) {
	t.Parallel()
	a := gangOnTmpfs(t, "100g")
	ada, _ := a.Agent("ada")
	bob, _ := a.Agent("bob")
	eve, _ := a.Agent("eve")
	directories := func() int {
		found, _ := filepath.Glob(filepath.Join(a.Dir, "two/ranks/*/tree/note"))
		return len(found)
	}
	// Zeros take space only in the directory.
	const fill = `[ $SKERRY_NODE_RANK = 0 ] || { echo kept > note; fallocate -l 102M big; }`
	first := ada.Wait(t, ada.Start(t, fill, gangOf(2, 0)).Id)
	devtest.WantState(t, first, "completed", "exited")

	// Bob's rank gets its files, but never starts.
	awaitFreeChips(a, "two", 2)
	busy := eve.Start(t, "sleep 600", &skerryv1.RunOptions{Runner: "two", Npu: 1})
	awaitFreeChips(a, "two", 1)
	bob.Wait(t, bob.Start(t, "echo unused > note", &skerryv1.RunOptions{Runner: "one"}).Id)
	waits := bob.Start(t, "true", gangOf(2, 2))
	awaitWaiting(a, bob, waits.Id, "are kept for it")
	halt := takeReservedChip(t, a, "two")
	awaitWaiting(a, bob, waits.Id, "on two, which waits for devices")
	cancelGang(t, bob, waits.Id)
	halt()
	cancelGang(t, eve, busy.Id)
	if n := directories(); n != 2 {
		t.Fatalf("with enough space, the runner has %d directories", n)
	}

	devtest.ShrinkDisk(t, filepath.Join(a.Dir, "two"), 8<<20)
	a.Eventually("the directories are removed", func() bool { return directories() == 0 })
	a.Eventually("the next gang runs", func() bool { return ada.Wait(t, ada.Start(t, "true", gangOf(2, 0)).Id).State == "completed" })
	branch := &skerryv1.WorkspaceSelector{Branch: first.Ranks[1].Branch}
	if got := (&devtest.Mover{Client: ada}).Cat(t, branch, "note"); got != "kept\n" {
		t.Errorf("the first gang's file has %q", got)
	}
}
