package instances_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/host/health"
	"skerry.internal/runnerd/internal/instance/groupspec"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/internal/instance/services"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

const mib = 1 << 20

var errCrashed = errors.New("the daemon has crashed")

// host is a simulated machine with a daemon. Its journal, supervisors and files outlast the
// daemon. Its clock is that of testing/synctest.
type host struct {
	*instances.Manager
	t            *testing.T
	dir          string
	limits       instances.Limits
	ids          live.IDSource
	cutoff       *timestamppb.Timestamp
	stopServices func()
	health       *health.Disk
	chips        live.Leases

	mu          sync.Mutex
	records     map[string][]byte
	supervisors map[string]*process
	// files has the size of each layer, by instance, and of each volume, by name.
	files map[string]int64
	mains []string
	walks int
	// Each of the scans of all processes takes scanTime.
	scans    int
	scanTime time.Duration
	// check is the exit code of health checks, which take a second.
	check int
	// The change with the number crashAt, and all later ones of that daemon, do not happen.
	changes, crashAt  int
	crashed, diskFull bool
}

type process struct {
	pid      int
	memory   int64
	frozen   bool
	cpu      time.Duration
	deadline *time.Timer
	exit     *supervisor.Exit
	done     chan struct{}
}

func (p *process) runs() bool { return p != nil && p.exit == nil }

func (p *process) end(exit supervisor.Exit) {
	if p.runs() {
		p.exit = &exit
		close(p.done)
	}
}

func simulate(t *testing.T, test func(*host)) {
	synctest.Test(t, func(t *testing.T) {
		h := &host{t: t, dir: t.TempDir(), ids: live.IDSource{Now: time.Now}, limits: instances.Limits{Max: 8, KeepStopped: time.Hour, Hold: time.Hour},
			records: map[string][]byte{}, supervisors: map[string]*process{}, files: map[string]int64{}}
		h.open()
		defer h.close()
		test(h)
	})
}

func (h *host) open() {
	log := slog.New(slog.DiscardHandler)
	h.Manager = instances.New(instances.Config{Dir: h.dir + "/instances", VolumeDir: h.dir + "/volumes", Log: log,
		Open: h.t.Context(), Executions: live.NewSet(false), IDs: &h.ids,
		Records: records{h}, Journal: records{h}, Images: images{}, Launcher: launcher{}, Roots: roots{h}, Volumes: dirs{h: h}, Disk: disk{h: h},
		Health: h.health, Chips: h.chips, Memory: memory{h}, Cutoff: func() *timestamppb.Timestamp { return h.cutoff },
		NewSandbox: func(x *instances.Instance) instances.Sandbox { return &box{h: h, x: x} },
		Limits:     func() instances.Limits { return h.limits },
		Admit:      func(context.Context, *workspace.Workspace, string) error { return nil },
		AgentUID:   func(context.Context, string) (int, error) { return -1, nil }})
	h.stopServices = services.Start(h.Manager, engine{h}, log)
	resume, err := h.Recover(h.t.Context(), nil)
	h.must(err)
	resume()
	h.Watch()
	synctest.Wait()
}

func (h *host) close() {
	h.Close()
	h.stopServices()
}

// restart starts another daemon. A reboot also loses the supervisors and their files.
func (h *host) restart(reboot bool) {
	h.close()
	h.locked(func() {
		h.crashed = false
		if reboot {
			clear(h.supervisors)
		}
	})
	h.open()
}

func (h *host) locked(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

// change is a crash point.
func (h *host) change(f func()) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.changes++
	if h.changes == h.crashAt {
		h.crashed = true
		go h.Close()
	}
	if h.crashed {
		return errCrashed
	}
	f()
	return nil
}

func (h *host) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func request(spec *skerryv1.InstanceSpec, mounts ...groupspec.Scratch) instances.Request {
	spec.TimeoutS = 600
	return instances.Request{Status: &skerryv1.Instance{Agent: "ann", Spec: spec}, Launch: live.Launch{Timeout: 10 * time.Minute}, Group: groupspec.Parsed{Scratch: mounts}}
}

func (h *host) start(req instances.Request) *instances.Instance {
	h.t.Helper()
	x, err := h.Start(h.t.Context(), req)
	h.must(err)
	synctest.Wait()
	return x
}

// want compares the beginning of "STATE: DETAIL", or "missing".
func (h *host) want(x *instances.Instance, want string) {
	h.t.Helper()
	synctest.Wait()
	got := "missing"
	if now, err := h.Find("ann", x.ID()); err == nil {
		got = now.Status().State + ": " + now.Status().Detail
	}
	if !strings.HasPrefix(got, want) {
		h.t.Fatalf("got %q, want %q", got, want)
	}
}

// write adds to a layer or a volume, if the instance runs.
func (h *host) write(x *instances.Instance, to string, size int64) {
	h.locked(func() {
		if p := h.supervisors[x.ID()]; p.runs() {
			p.cpu += time.Millisecond
			h.files[to] += size
		}
	})
}

func (images) WaitingFor(string) string { return "" }

func (roots) Lost(context.Context, *instancestate.Record, time.Time) instancestate.Fault {
	return instancestate.Fault{}
}
