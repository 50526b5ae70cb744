package history

import (
	"bytes"
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/promauto"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/monitor/spoiled"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func at(second int) *timestamppb.Timestamp {
	return timestamppb.New(epoch.Add(time.Duration(second) * time.Second))
}

type fixture struct {
	*Recorder
	t *testing.T
}

func newFixture(t *testing.T) fixture {
	db := &Database{Path: t.TempDir() + "/history/db", Logger: slog.New(slog.DiscardHandler)}
	t.Cleanup(func() { _ = db.Close() })
	return fixture{NewRecorder(db, promauto.With(nil), spoiled.NewCounter(promauto.With(nil), time.Now())), t}
}

func (f fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f fixture) put(all ...*record) error {
	for _, r := range all {
		r.Agent, r.Created = cmp.Or(r.Agent, "ann"), at(0)
		f.add(r.Agent, r.Id, func(current *record) *record { return fromRunner(current, r) })
	}
	return f.Flush(f.t.Context())
}

type request = skerryv1.ListInstanceHistoryRequest

// want compares "FAULTS/TOTAL" and the ids that ann gets.
func (f fixture) want(req *request, want string, runners ...string) {
	f.t.Helper()
	ctx, out := f.t.Context(), &skerryv1.ListInstanceHistoryResponse{}
	f.must(f.db.read(ctx, func(t table) error {
		return t.list(ctx, filterOf(auth.Identity{Subject: "ann", Runners: runners}, req), req, out)
	}))
	got := fmt.Sprintf("%d/%d", out.Faults, out.Total)
	for _, r := range out.Records {
		got += " " + r.Id
	}
	if got != want {
		f.t.Errorf("%v: got %q, want %q", req, got, want)
	}
}

var drained = &skerryv1.InstanceFault{Cause: ending.Drain, Time: at(1)}

func TestFilters(t *testing.T) {
	f := newFixture(t)
	f.want(&request{}, "0/0")
	f.must(f.put(&record{Id: "a", Runner: "r1", Labels: map[string]string{ending.LabelRun: "x", "k": "v'%"}},
		&record{Id: "b", Runner: "cpu-pilot-1", Pool: "cpu", Fault: drained, Labels: map[string]string{ending.LabelRun: "x", "j": labelLine("k", "v'%")}},
		&record{Id: "c", Agent: "bob", Fault: drained}, &record{Id: "d", Replaced: true, Fault: drained},
		&record{Id: "e", IdempotencyKey: "again", Fault: drained}, &record{Id: "f", Runner: "r1", IdempotencyKey: "again"}))
	f.want(&request{}, "1/3 f b a")
	f.want(&request{Everybody: true, OnlyFaults: true}, "2/4 c b")
	f.want(&request{Labels: map[string]string{ending.LabelRun: "x"}, OnlyFaults: true}, "1/2 b")
	f.want(&request{Labels: map[string]string{"k": "v'%"}}, "0/1 a")
	f.want(&request{Labels: map[string]string{"k": "v"}}, "0/0")
	f.want(&request{Runner: "cpu"}, "1/1 b")
	f.want(&request{InstanceId: "c"}, "0/0")
	f.want(&request{Since: at(1)}, "0/0")
	f.want(&request{Limit: 1, PageToken: "f"}, "0/0 b")
	f.want(&request{}, "1/1 b", "cpu-*")
}

func TestVersionsMergeInAnyOrder(t *testing.T) {
	running := &record{Changed: at(1), StartTimes: &skerryv1.StartTimes{BootMs: 5}}
	assumed := closed(running, epoch, ending.RunnerLost, "")
	returned := fromRunner(assumed, running)
	if faultOf(assumed) == nil || faultOf(merge(returned, assumed)) != nil || returned.Stopped != nil {
		t.Fatalf("assumed %v, then %v", assumed, returned)
	}
	versions := []*record{{Changed: at(0)}, running, assumed, returned, {Fault: drained},
		{Changed: at(9), Stopped: at(9), Fault: &skerryv1.InstanceFault{Cause: ending.Lost, Time: at(9)}}}
	want := &record{Changed: at(9), Stopped: at(9), Fault: drained, StartTimes: running.StartTimes}
	rapid.Check(t, func(t *rapid.T) {
		var got *record
		for _, r := range rapid.Permutation(slices.Repeat(versions, 2)).Draw(t, "order") {
			got = merge(got, r)
		}
		if !proto.Equal(got, want) {
			t.Fatal(got)
		}
	})
}

func TestAnAgentCannotPushOutAnothersRecords(t *testing.T) {
	f := newFixture(t)
	f.must(f.put(&record{Id: "0old", Stopped: at(-7200)}, &record{Id: "1bob", Agent: "bob", Stopped: at(0)}, &record{Id: "2hit", Stopped: at(0), Fault: drained},
		&record{Id: "3live"}, &record{Id: "4", Stopped: at(0)}, &record{Id: "5", Stopped: at(0)}, &record{Id: "6", Agent: "gone"}))
	f.must(Retention{MaxAge: 2 * time.Hour, MaxRecords: 5}.prune(t.Context(), f.db, at(3600).AsTime(), func(name string) bool { return name != "gone" }))
	f.want(&request{Everybody: true}, "1/4 5 3live 2hit 1bob")
}

func TestChangesWaitForTheDisk(t *testing.T) {
	f := newFixture(t)
	dir := filepath.Dir(f.db.Path)
	f.must(os.WriteFile(dir, nil, 0o600))
	if f.put(&record{Id: "a"}) == nil {
		t.Fatal("wrote below a file")
	}
	f.must(os.Remove(dir))
	f.must(f.put(&record{Id: "b"}))
	f.want(&request{}, "0/2 b a")
}

func TestAPeerRefillsADamagedFile(t *testing.T) {
	f, peer := newFixture(t), newFixture(t)
	var all []*record
	for n := range copyPage + 1 {
		all = append(all, &record{Id: strconv.Itoa(n)})
	}
	f.must(peer.put(all...))
	f.must(os.Mkdir(filepath.Dir(f.db.Path), 0o700))
	f.must(os.WriteFile(f.db.Path, bytes.Repeat([]byte("damaged "), 1000), 0o600))
	copyAll := func() error {
		return (&Replica{Database: f.db, Logger: f.db.Logger}).copyFrom(t.Context(), "peer", &Replica{Database: peer.db})
	}
	if copyAll() == nil {
		t.Fatal("the damage went unnoticed")
	}
	f.must(copyAll())
	f.must(peer.put(&record{Id: "7", Fault: drained}))
	f.must(copyAll())
	f.want(&request{OnlyFaults: true}, "1/501 7")
}

func TestI12SuspectedInstancesAreListedApartFromFaults(t *testing.T) {
	f := newFixture(t)
	waited, late := []*skerryv1.Suspicion{{Cause: ending.ImageWait}}, []*skerryv1.Suspicion{{Cause: ending.ImageWait, Deadline: true}}
	f.must(f.put(&record{Id: "a"}, &record{Id: "b", Suspicions: waited}, &record{Id: "c", Suspicions: late, Fault: drained},
		&record{Id: "d", Suspicions: late, Changed: at(1)}, &record{Id: "d", Suspicions: waited, Changed: at(2)},
		&record{Id: "e", Labels: map[string]string{"k": deadlineLine}}))
	f.want(&request{OnlyFaults: true}, "1/5 c")
	f.want(&request{OnlySuspected: true}, "1/5 d b")
	f.want(&request{OnlyFaults: true, OnlySuspected: true}, "1/5 d c b")
	out := &skerryv1.ListInstanceHistoryResponse{}
	f.must(f.db.read(t.Context(), func(table table) error {
		return table.list(t.Context(), filterOf(auth.Identity{Subject: "ann"}, &request{}), &request{}, out)
	}))
	if out.Suspected != 2 || out.SuspectedDeadlines != 1 {
		t.Errorf("want 2 suspected instances, and 1 with a deadline: %v", out)
	}
}
