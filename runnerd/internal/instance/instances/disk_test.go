package instances_test

import (
	"cmp"
	"log/slog"
	"testing"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/disk/diskuse"
	"skerry.internal/runnerd/internal/host/health"
	"skerry.internal/runnerd/internal/instance/groupspec"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/workspace"
)

func TestI10InstancesThatFillTheDiskStopFirst(t *testing.T) {
	for _, volume := range []string{"", "shared"} {
		simulate(t, func(h *host) {
			none := func() []*workspace.Workspace { return nil }
			m := diskuse.Meter{Layers: h.Layers(), Workspaces: &workspace.Manager{}, Copies: none, Revisions: none}
			go diskuse.Brake{Space: disk{h: h}, Writers: m.Writers, Log: slog.New(slog.DiscardHandler)}.Run(h.t.Context())
			idle := h.start(request(&skerryv1.InstanceSpec{}, groupspec.Scratch{Kind: groupspec.Named, Volume: "shared", ReadOnly: true}))
			var writers []*instances.Instance
			for range 6 {
				writers = append(writers, h.start(request(&skerryv1.InstanceSpec{}, groupspec.Scratch{Kind: groupspec.Named, Volume: "shared"})))
			}
			for range 300 {
				h.pass(200 * time.Millisecond)
				for _, x := range writers {
					h.write(x, cmp.Or(volume, x.ID()), 2_000_000)
				}
			}
			if free := (disk{h: h}).Free().Bytes; free < 100*mib {
				h.t.Errorf("%d MiB are free", free/mib)
			}
			for _, x := range writers {
				h.want(x, "stopped: it was about to fill the runner's disk")
			}
			h.want(idle, "running")
		})
	}
}

func TestI10AnInstanceOverItsLimitResumesOnlyToShrink(t *testing.T) {
	simulate(t, func(h *host) {
		req := request(&skerryv1.InstanceSpec{}, groupspec.Scratch{Kind: groupspec.Named, Volume: "data"})
		req.DiskLimit = 10 * mib
		x := h.start(req)
		h.write(x, "data", 6*mib)
		const over = "stopped: its files took"
		for _, c := range []struct {
			mib  int64
			want string
		}{{4, "running"}, {10, over}, {0, "running"}, {2, over}, {-5, "running"}, {2, over}, {-13, "running"}, {4, "running"}} {
			h.must(instances.Resume{}.Apply(h.t.Context(), x))
			h.want(x, "running")
			h.write(x, x.ID(), c.mib*mib)
			h.pass(2 * time.Second)
			h.want(x, c.want)
		}
	})
}

func TestOnlyLayersThatMayHaveChangedAreWalked(t *testing.T) {
	simulate(t, func(h *host) {
		x := h.start(request(&skerryv1.InstanceSpec{}))
		h.start(request(&skerryv1.InstanceSpec{}))
		h.write(x, x.ID(), 150*mib)
		h.pass(time.Minute)
		h.write(x, x.ID(), 10*mib)
		h.must(stop(x, h.t.Context()))
		h.pass(time.Minute)
		if size := x.Status().DiskBytes; h.walks != 2 || size != 160*mib {
			h.t.Errorf("%d walks found %d MiB", h.walks, size/mib)
		}
	})
}

// crowded returns an instance of a runner on which a scan of all processes is slow, and has just ended.
func crowded(h *host) *instances.Instance {
	req := request(&skerryv1.InstanceSpec{})
	req.DiskLimit = 10 * mib
	x := h.start(req)
	h.locked(func() { h.scanTime = 150 * time.Millisecond })
	h.write(x, "journal", 4096)
	h.pass(2 * time.Second)
	h.locked(func() { h.scans = 0 })
	return x
}

func TestTheCostOfMeasuringFollowsWhatIsWritten(t *testing.T) {
	for _, c := range []struct {
		perSecond   int64
		least, most int
	}{{0, 0, 0}, {4096, 3, 4}, {15 * mib, 10, 15}, {160 * mib, 80, 120}} {
		simulate(t, func(h *host) {
			x := crowded(h)
			for i := range int64(120) { // the instance runs, but only others write and delete
				h.write(x, "journal", c.perSecond*(1-i%2*2))
				h.pass(time.Second)
			}
			h.locked(func() {
				if h.scans < c.least || h.scans > c.most {
					h.t.Errorf("%d bytes a second caused %d scans, want %d to %d", c.perSecond, h.scans, c.least, c.most)
				}
			})
		})
	}
}

func TestI10ALimitDoesNotWaitForARefresh(t *testing.T) {
	for freedByOthers, within := range map[int64]time.Duration{0: 2 * time.Second, 12*mib - 4096: time.Minute} {
		simulate(t, func(h *host) {
			x := crowded(h)
			h.write(x, x.ID(), 12*mib)
			h.write(x, "journal", -freedByOthers)
			h.pass(within)
			h.want(x, "stopped: its files took")
		})
	}
}

func TestI12FullDiskSparesIdleInstances(t *testing.T) {
	simulate(t, func(h *host) {
		idle, busy := h.start(request(&skerryv1.InstanceSpec{})), h.start(request(&skerryv1.InstanceSpec{}))
		h.write(idle, idle.ID(), mib)
		h.pass(time.Minute)
		h.write(busy, busy.ID(), 0)
		instances.MarkDiskTrouble(h.Manager, health.Full)
		if idle.Status().Fault != nil || busy.Status().Fault == nil {
			h.t.Errorf("idle: %v; busy: %v", idle.Status().Fault, busy.Status().Fault)
		}
		instances.MarkDiskTrouble(h.Manager, "input/output error")
		if idle.Status().Fault == nil {
			h.t.Error("an error spared the idle instance")
		}
	})
}

func TestI12ARestartMarksOnlyWhatAFullDiskMayHaveHit(t *testing.T) {
	for _, settled := range []bool{false, true} {
		simulate(t, func(h *host) {
			x := h.start(request(&skerryv1.InstanceSpec{}))
			h.pass(time.Minute)
			full := health.Trouble{Detail: health.Full, Seen: time.Now()}
			h.health = health.NewDisk(workingDevice{}, slog.New(slog.DiscardHandler))
			h.health.SetLastTrouble(full)
			h.health.Settle(health.Trouble{Detail: health.Full})
			if settled {
				h.health.Settle(full)
			}
			h.restart(false)
			if x, _ = h.Find("ann", x.ID()); (x.Status().Fault == nil) != settled {
				h.t.Errorf("settled %t: the fault is %v", settled, x.Status().Fault)
			}
		})
	}
}

type workingDevice struct{}

func (workingDevice) Probe() error   { return nil }
func (workingDevice) Full() bool     { return false }
func (workingDevice) Writes() uint64 { return 0 }
