package consensus

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"skerry.internal/internal/testkit/suitetest"
)

const raftFileEnv = "SKERRY_TEST_RAFT_FILE"

// openRaftFile is this test binary as one that opens a log and reads all of it.
func openRaftFile(path string) {
	store, err := OpenStore(path)
	if err != nil {
		fmt.Println("refused:", errors.Is(err, ErrDamagedLog), err)
		return
	}
	first, firstErr := store.FirstIndex()
	last, lastErr := store.LastIndex()
	if err := errors.Join(firstErr, lastErr); err != nil || first == 0 {
		fmt.Println("opened, empty", err)
		return
	}
	for i := first; i <= last; i++ {
		var entry raft.Log
		if err := store.GetLog(i, &entry); err != nil && !errors.Is(err, raft.ErrLogNotFound) {
			fmt.Println("opened, entry", i, err)
		}
	}
	fmt.Println("opened", first, last)
}

func makeRaftFile(t *testing.T) []byte {
	t.Helper()
	path := filepath.Join(t.TempDir(), RaftLogFile)
	store, err := OpenStore(path)
	if err != nil {
		t.Fatal(err)
	}
	log := logStore{store, path}
	for i := range uint64(400) {
		entry := &raft.Log{Index: i + 1, Term: 1, Data: []byte(strings.Repeat(fmt.Sprint(i), 60))}
		if err := log.StoreLogs([]*raft.Log{entry}); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(log.DeleteRange(1, 50), store.Set([]byte("k"), []byte("v")), store.Close()); err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return whole
}

func openInChild(t *testing.T, content []byte) (said string, ok bool) {
	t.Helper()
	path := filepath.Join(t.TempDir(), RaftLogFile)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	child := exec.CommandContext(t.Context(), os.Args[0])
	child.Env = append(os.Environ(), raftFileEnv+"="+path)
	out, err := child.CombinedOutput()
	return string(out), err == nil
}

// A page of the log's file that is broken is an error that says what to do, and
// not the library's panic at each start.
func TestDamagedRaftFileIsRefused(t *testing.T) {
	whole := makeRaftFile(t)
	if said, ok := openInChild(t, whole); !ok || !strings.HasPrefix(said, "opened 51 400") {
		t.Fatalf("as written: %s", said)
	}
	page := os.Getpagesize()
	fill := func(from, to int, b byte) []byte {
		out := append([]byte(nil), whole...)
		for i := from; i < min(to, len(out)); i++ {
			out[i] = b
		}
		return out
	}
	// Headers of pages: id, flags, count, overflow; a branch's elements follow.
	cases := map[string][]byte{
		"both metas":         fill(0, 2*page, 0xff),
		"all pages zero":     fill(2*page, len(whole), 0),
		"all pages ones":     fill(2*page, len(whole), 0xff),
		"cut after metas":    append([]byte(nil), whole[:2*page]...),
		"cut in the middle":  append([]byte(nil), whole[:len(whole)/2]...),
		"not a log":          []byte(strings.Repeat("no log at all\n", 1000)),
		"counts of elements": append([]byte(nil), whole...),
	}
	for at := 2 * page; at+16 <= len(whole); at += page {
		cases["counts of elements"][at+10], cases["counts of elements"][at+11] = 0xff, 0xff
	}
	for name, content := range cases {
		if said, ok := openInChild(t, content); !ok || !strings.HasPrefix(said, "refused: true") || !strings.Contains(said, "join again") {
			t.Errorf("%s: %.600s", name, said)
		}
	}
}

// Whatever bytes are flipped, the process says something and does not crash.
//
//skerry:test norace
func TestFlippedRaftFileNeverPanics(t *testing.T) {
	whole, random := makeRaftFile(t), rand.New(rand.NewPCG(5, 1))
	refused := 0
	for range 60 {
		content := append([]byte(nil), whole...)
		for range 8 {
			at := random.IntN(len(content))
			if random.IntN(2) == 0 { // a page's header, its first elements
				at = at/os.Getpagesize()*os.Getpagesize() + random.IntN(64)
			}
			content[at] ^= 1 << random.IntN(8)
		}
		said, ok := openInChild(t, content)
		if !ok {
			t.Fatalf("crashed: %.2000s", said)
		}
		if strings.HasPrefix(said, "refused: true") {
			refused++
		}
	}
	if refused == 0 {
		t.Error("none was refused: the flips hit nothing")
	}
}

func TestMain(m *testing.M) {
	if path := os.Getenv(raftFileEnv); path != "" {
		openRaftFile(path)
		return
	}
	if flag.Parse(); flag.Lookup("test.bench").Value.String() == "" { // benchmarks measure the real disk
		suitetest.TempInMemory()
	}
	goleak.VerifyTestMain(m)
}
