package gang

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

// The flag -rapid.seed overrides this seed.
func TestMain(m *testing.M) {
	_ = flag.Set("rapid.seed", "1") // rapid defines it
	m.Run()
}

const (
	queued, running   = skerryv1.StateQueued, skerryv1.StateRunning
	completed, failed = skerryv1.StateCompleted, skerryv1.StateFailed
	cancelled         = skerryv1.StateCancelled
	unknown           = skerryv1.StateUnknown
)

func member(id string) *skerryv1.GangMember {
	return &skerryv1.GangMember{ExecutionId: id, Snapshot: "files", Rank: &skerryv1.Rank{Runner: "r" + id, State: queued}}
}

func open(dir string) *Head {
	return Open(dir, supervisor.LogLimits{}, &skerryv1.Gang{Members: []*skerryv1.GangMember{member("0")}, Need: &skerryv1.Held{Nodes: 3}, Snapshot: "files"})
}

func stateOf(h *Head) *skerryv1.Gang {
	g, _ := h.Get()
	return g
}

func placeOn(h *Head, ids ...string) {
	req := &skerryv1.PlaceGangRequest{Placements: stateOf(h).Placements}
	for _, id := range ids {
		req.Members = append(req.Members, member(id))
	}
	h.Place(req)
}

func setReady(h *Head, id string, ready bool) {
	m := member(id)
	if ready {
		m.Host = &skerryv1.RankHost{}
	}
	h.Report(&skerryv1.RankReport{Member: m})
}

func started(t testing.TB, dir string) *Head {
	h := open(dir)
	placeOn(h, "1", "2")
	for _, id := range []string{"0", "1", "2"} {
		setReady(h, id, true)
	}
	if !stateOf(h).Started {
		t.Fatalf("not started: %v", stateOf(h))
	}
	return h
}

func end(h *Head, rank int, state string, ago time.Duration) {
	m := member(fmt.Sprint(rank))
	m.Rank.State, m.Rank.Verdict, m.Drained = state, &skerryv1.Verdict{Kind: state}, true
	h.Report(&skerryv1.RankReport{Member: m, EndedMsAgo: uint64(ago.Milliseconds())})
}

func output(rank int, from uint64, text string) *skerryv1.RankReport {
	m := member(fmt.Sprint(rank))
	m.Rank.State, m.Cursor = running, from+uint64(len(text))
	return &skerryv1.RankReport{Member: m, From: from, Records: []*skerryv1.LogRecord{{Cursor: from, Stream: "stdout", Data: []byte(text)}}}
}

func logOf(t testing.TB, dir string) string {
	out, _, err := supervisor.Summary(dir, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	return string(out.Head)
}

func TestAGangStartsOnlyWhenAllItsRanksAreReady(t *testing.T) {
	root := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		dir, _ := os.MkdirTemp(root, "")
		h, members, ready := open(dir), []string{"0"}, map[string]bool{}
		defer func() { _ = h.Close() }()
		for range 25 {
			switch rapid.IntRange(0, 9).Draw(t, "step") {
			case 0:
				placeOn(h)
				members, ready = members[:1], map[string]bool{}
			case 1, 2:
				last := rapid.SampledFrom([]string{"2", "3"}).Draw(t, "last")
				placeOn(h, "1", last)
				if len(members) == 1 || members[2] != last {
					ready[last] = false
				}
				members = []string{"0", "1", last}
			case 3:
				_ = h.Close()
				h, ready["0"] = open(dir), false
			default:
				id, is := rapid.SampledFrom([]string{"0", "1", "2", "3"}).Draw(t, "rank"), rapid.IntRange(0, 4).Draw(t, "ready") > 0
				setReady(h, id, is)
				ready[id] = is && (id == "0" || len(members) == 3)
			}
			all := len(members) == 3 && ready["0"] && ready["1"] && ready[members[2]]
			if g := stateOf(h); g.Started != all {
				t.Fatalf("with %v of %v: %v", ready, members, g)
			} else if all {
				return
			}
		}
	})
}

func TestVerdict(t *testing.T) {
	type ending struct {
		rank  int
		state string
		ago   time.Duration
	}
	tests := []struct {
		name   string
		cancel bool
		ends   []ending
		state  string
		rank   *uint32
	}{
		{"all complete", false, []ending{{0, completed, 0}, {2, completed, 0}, {1, completed, 0}}, completed, nil},
		{"rank 0 completes before another fails", false, []ending{{0, completed, time.Hour}, {2, failed, 0}, {1, cancelled, 0}}, failed, proto.Uint32(2)},
		{"the first is reported last", false, []ending{{0, failed, 0}, {2, failed, time.Minute}, {1, failed, time.Hour}}, failed, proto.Uint32(1)},
		{"a runner is lost", false, []ending{{0, failed, 0}, {1, cancelled, 0}, {2, unknown, time.Hour}}, unknown, proto.Uint32(2)},
		{"a drain cancels one", false, []ending{{1, cancelled, time.Hour}, {0, failed, 0}, {2, cancelled, 0}}, cancelled, proto.Uint32(1)},
		{"ranks fail because of a cancellation", true, []ending{{1, failed, time.Hour}, {0, failed, 0}, {2, cancelled, 0}}, cancelled, nil},
		{"a cancellation comes too late", true, []ending{{0, completed, 0}, {1, completed, 0}, {2, completed, 0}}, completed, nil},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			h, r := started(t, t.TempDir()), &skerryv1.Execution{}
			if tt.cancel {
				h.Cancel("enough")
			}
			for _, e := range tt.ends {
				if h.Done() {
					t.Fatalf("done before rank %d", e.rank)
				}
				if end(h, e.rank, e.state, e.ago); e.rank == 0 {
					r.State, r.Verdict = e.state, &skerryv1.Verdict{Kind: e.state}
				}
			}
			Conclude(stateOf(h), r)
			if want := (&skerryv1.Verdict{Kind: tt.state, Rank: tt.rank, Detail: r.Verdict.Detail}); !h.Done() || r.State != tt.state || !proto.Equal(r.Verdict, want) {
				t.Errorf("%v", r)
			}
		})
	}
}

func TestRankZeroIsBlamedForTheLossOfItsRunner(t *testing.T) {
	for name, ends := range map[string]func(*Head){
		"its host restarts": func(h *Head) {
			end(h, 1, failed, time.Minute)
			end(h, 0, unknown, 0)
		},
		"it is cut off": func(h *Head) {
			m := member("1")
			m.Rank.State, m.Rank.Verdict = cancelled, &skerryv1.Verdict{Kind: skerryv1.VerdictCancelled, Reason: ReasonHeadLost}
			h.Report(&skerryv1.RankReport{Member: m})
			end(h, 0, cancelled, 0)
		},
		"it is cut off from a released runner": func(h *Head) {
			m := member("1")
			m.Rank.State, m.Rank.Verdict = cancelled, &skerryv1.Verdict{Kind: skerryv1.VerdictCancelled, Detail: skerryv1.HeadLost + "; the command was ended"}
			h.Report(&skerryv1.RankReport{Member: m})
			end(h, 0, cancelled, 0)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			_ = started(t, dir).Close()
			time.Sleep(time.Hour) // the bubble's clock
			h := open(dir)
			ends(h)
			own := stateOf(h).Members[0].Rank
			r := &skerryv1.Execution{State: own.State, Verdict: own.Verdict}
			if Conclude(stateOf(h), r); r.State != unknown || r.Verdict.Rank == nil || *r.Verdict.Rank != 0 {
				t.Errorf("%s: %v", name, r)
			}
		})
	}
}

func TestOnlyAStoppedGangEndsWithoutACoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := started(t, t.TempDir())
		end(h, 0, completed, 0)
		if time.Sleep(time.Hour); h.Done() { // the bubble's clock
			t.Fatal("done while other ranks run")
		}
		h.Heard()
		if h.Cancel(""); h.Done() {
			t.Fatal("done although a coordinator can report the others")
		}
		time.Sleep(silence + time.Second) // the bubble's clock
		r := &skerryv1.Execution{State: completed}
		if Conclude(stateOf(h), r); !h.Done() || r.State != cancelled || r.Ranks[1].State != unknown {
			t.Errorf("%v", r)
		}
	})
}

func TestAGangThatCannotBeSavedDoesNotStart(t *testing.T) {
	dir := t.TempDir()
	h := open(dir)
	placeOn(h, "1", "2")
	setReady(h, "0", true)
	setReady(h, "1", true)
	if err := os.Symlink("/dev/full", filepath.Join(dir, stateFile+".new")); err != nil {
		t.Fatal(err)
	}
	setReady(h, "2", true)
	r := &skerryv1.Execution{State: cancelled}
	if Conclude(stateOf(h), r); stateOf(h).Started || !h.Done() || r.State != failed || !strings.Contains(r.Verdict.Detail, "disk") {
		t.Errorf("%v", r)
	}
}

func TestOutputIsTakenOnce(t *testing.T) {
	dir := t.TempDir()
	h := started(t, dir)
	again := output(1, 0, "one\n")
	h.Report(again)
	again.Member.Rank.State, again.Member.Drained = completed, true
	if res := h.Report(again); res.Cursor != 4 || res.Done || stateOf(h).Members[1].Rank.State != completed {
		t.Errorf("a repeat: %v, %v", res, stateOf(h))
	}
	// The daemon dies between the state and the log.
	segment := filepath.Join(dir, "log", "0000000000000000.seg")
	before, err := os.ReadFile(segment)
	h.Report(output(2, 0, "two\n"))
	if err != nil || os.WriteFile(segment, before, 0o600) != nil {
		t.Fatal(err)
	}
	h = open(dir)
	h.Report(output(1, 0, "one\n"))
	h.Report(output(2, 0, "two\n"))
	if got := logOf(t, dir); got != "[rank 1] one\n[rank 2] two\n" {
		t.Errorf("%q", got)
	}
}

func TestLabels(t *testing.T) {
	dir := t.TempDir()
	h := started(t, dir)
	for _, r := range []*skerryv1.RankReport{output(0, 0, "a\n\nb"), output(0, 4, "c\r\n1%\r2%"), output(1, 0, "d\n"), output(0, 12, "\n")} {
		h.Report(r)
	}
	gap := output(2, 100, "e\n")
	gap.From = 0
	h.Report(gap)
	if got := logOf(t, dir); got != "[rank 0] a\n[rank 0] \n[rank 0] bc\r\n[rank 0] 1%\r[rank 0] 2%\n[rank 1] d\n[rank 0] \n[rank 2] e\n" {
		t.Errorf("%q", got)
	}
	if _, errs, _ := supervisor.Summary(dir, 1<<20); string(errs.Head) != "[rank 2] [... 100 bytes dropped ...]\n" {
		t.Errorf("%q", errs.Head)
	}
}

// However two ranks' output is cut, every line has the label of the rank that wrote its text.
func FuzzLabels(f *testing.F) {
	f.Add([]byte("a\r\nb\rc\n"), []byte("\n\nd"), uint8(2))
	f.Fuzz(func(t *testing.T, a, b []byte, size uint8) {
		texts, want := [2][]byte{}, [2]int{}
		for rank, text := range [2][]byte{a, b} {
			for _, c := range text {
				if c != '\n' && c != '\r' {
					c = "xy"[rank]
					want[rank]++
				}
				texts[rank] = append(texts[rank], c)
			}
		}
		var l line
		var out []byte
		for rank := 0; len(texts[0])+len(texts[1]) > 0; rank = 1 - rank {
			n := min(len(texts[rank]), int(size)+1)
			out, texts[rank] = l.label(out, uint32(rank), texts[rank][:n]), texts[rank][n:]
		}
		for _, line := range strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' || r == '\r' }) {
			rank := strings.Index("01", line[min(6, len(line)-1):][:1])
			text, ok := strings.CutPrefix(line, fmt.Sprintf("[rank %d] ", rank))
			if !ok || strings.Trim(text, "xy"[rank:rank+1]) != "" {
				t.Fatalf("line %q of %q", line, out)
			}
			want[rank] -= len(text)
		}
		if want != [2]int{} {
			t.Fatalf("%v bytes are missing in %q", want, out)
		}
	})
}
