package health

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
)

const (
	probeEvery = 2 * time.Second
	lookEvery  = 250 * time.Millisecond
	// hangAfter is how long a probe may wait while its device completes no write.
	hangAfter = 12 * time.Second
	// blindHangAfter replaces it without counters, where a busy disk looks like a hung one.
	blindHangAfter = time.Minute
	// Errors and stalls are lasting once they have been seen for this long.
	lastingErrors, lastingStall = 8 * time.Second, 5 * time.Minute
	// doubtAfter is the age from which a start waits for the probe in flight.
	doubtAfter = time.Second
	// goodProbes in a row end a failure, so that a flapping disk stays out.
	goodProbes = 3

	diskHung = "the runner's disk does not respond"
)

// Full is the trouble that affects only the work that writes meanwhile.
const Full = "the runner's disk was full"

// Device is the disk of a data directory.
type Device interface {
	// Probe writes durably. It may block forever.
	Probe() error
	// Full is cheap enough for the end of each command.
	Full() bool
	// Writes counts those that the device has completed for anybody. It is 0 if that is unknown.
	Writes() uint64
}

// Disk tracks whether the data directory's disk works. Only its probe decides, so no agent's error disables
// a runner. Its texts name no host path. A nil Disk always works.
type Disk struct {
	device Device
	log    *slog.Logger
	wake   chan struct{}
	// Recovering is called after errors, before the disk counts as working again. Set it before Run.
	Recovering func()
	// erred is set from an error until that call. Only Run uses it.
	erred bool

	mu sync.Mutex
	// problem is "" while the disk works, and good counts the successful probes since the last failure.
	problem string
	good    int
	last    Trouble
	// firstFailed and lastFailed span the problem. stalled is when the disk was last seen to hang.
	firstFailed, lastFailed, stalled time.Time
	// begun and ended count probes. began is the start of the latest.
	begun, ended uint64
	began        time.Time
	// mark is nil outside Run.
	mark func(detail string)
	// changed is closed and replaced after each result.
	changed chan struct{}
}

// NewDisk returns one that works until Run finds otherwise.
func NewDisk(device Device, log *slog.Logger) *Disk {
	return &Disk{device: device, log: log, Recovering: func() {}, wake: make(chan struct{}, 1), changed: make(chan struct{})}
}

// Run probes until ctx ends. It calls mark, which must not wait for the disk, whenever that returns
// an error or is full. A stall loses no data, and only stops new work.
func (d *Disk) Run(ctx context.Context, mark func(detail string)) {
	d.update(func() { d.mark = mark })
	defer d.update(func() { d.mark = nil })
	go func() { // nothing can wait for a system call that hangs
		for pause.For(ctx, lookEvery) {
			d.lookAtSpace()
		}
	}()
	for ctx.Err() == nil {
		d.probe(ctx)
		select {
		case <-ctx.Done():
		case <-d.wake:
		case <-time.After(probeEvery):
		}
	}
}

func (d *Disk) update(change func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change()
	close(d.changed)
	d.changed = make(chan struct{})
}

func (d *Disk) probe(ctx context.Context) {
	d.update(func() { d.begun, d.began = d.begun+1, time.Now() })
	defer d.update(func() { d.ended++ })
	result := make(chan error, 1)
	go func() { result <- d.device.Probe() }()
	// Looks are counted instead of time, so that a daemon that was suspended does not blame the disk.
	for idle, writes := time.Duration(0), d.device.Writes(); ; idle += lookEvery {
		select {
		case <-ctx.Done():
			return
		case err := <-result:
			d.judge(err)
			return
		case <-time.After(lookEvery):
		}
		if now := d.device.Writes(); now != writes {
			idle, writes = 0, now
		}
		if idle >= blindHangAfter || idle >= hangAfter && writes > 0 {
			d.fail(diskHung)
		}
	}
}

func (d *Disk) judge(err error) {
	errno, _ := errors.AsType[unix.Errno](err)
	switch {
	case errno == unix.EMFILE, errno == unix.ENFILE, errno == unix.ENOMEM: // these say nothing about the disk
		return
	case errno == unix.ENOSPC, errno == unix.EDQUOT: // admission has its own rules, which let agents free space
		d.note(Full)
	case err != nil:
		d.erred = true
		d.fail("the runner's disk fails: " + cmp.Or(errno, unix.EIO).Error())
		return
	}
	if d.erred {
		d.erred = false
		d.Recovering()
	}
	d.update(func() {
		d.good++
		if d.problem != "" && d.good >= goodProbes {
			d.problem = ""
			d.log.Info("the disk works again")
		}
	})
}

func (d *Disk) fail(why string) {
	var before string
	d.update(func() {
		before, d.problem, d.good, d.lastFailed = d.problem, why, 0, time.Now()
		if before == "" {
			d.firstFailed = d.lastFailed
		}
		if why == diskHung {
			d.stalled = d.lastFailed
		}
	})
	if why != diskHung {
		d.note(why)
	}
	if before != why {
		d.log.Error("this runner takes no new work", "cause", why)
	}
}

func (d *Disk) note(trouble string) {
	d.mu.Lock()
	d.last = Trouble{Detail: trouble, Seen: time.Now()}
	mark := d.mark
	d.mu.Unlock()
	if mark != nil {
		mark(trouble)
	}
}

func (d *Disk) lookAtSpace() {
	if d.device.Full() {
		d.note(Full)
	}
}

// Problem returns why the disk is unusable, or "". It never waits for the disk.
func (d *Disk) Problem() string {
	if d == nil {
		return ""
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.problem
}

// UnlessHung calls write, or returns an error if that would block.
func (d *Disk) UnlessHung(write func() error) error {
	if d.Problem() == diskHung {
		return refusal(diskHung)
	}
	return write()
}

// Refusal returns the error for new work while there is a Problem.
func (d *Disk) Refusal() error {
	why := d.Problem()
	if why == "" {
		return nil
	}
	return refusal(why)
}

func refusal(why string) error {
	return problem.New(connect.CodeUnavailable, problem.StoreFailed, "use another runner, or retry when the operator has repaired the disk", "%s", why).Retry()
}

// Check is Refusal after a new probe. Call it after an error that the disk may have caused.
func (d *Disk) Check(ctx context.Context) error {
	return d.await(ctx, func() uint64 {
		if d.problem == "" {
			select {
			case d.wake <- struct{}{}:
			default:
			}
		}
		return d.begun + 1
	})
}

// Admit is Refusal, but first waits for a probe that is overdue. Work that has touched a hung disk cannot go elsewhere.
func (d *Disk) Admit(ctx context.Context) error {
	return d.await(ctx, func() uint64 {
		if time.Since(d.began) < doubtAfter {
			return 0
		}
		return d.begun
	})
}

// await waits for the end of the probe whose number choose returns. It calls that under mu.
func (d *Disk) await(ctx context.Context, choose func() uint64) error {
	if d == nil {
		return nil
	}
	d.mu.Lock()
	for probe := choose(); d.ended < probe && d.problem == "" && d.mark != nil && ctx.Err() == nil; {
		changed := d.changed
		d.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		d.mu.Lock()
	}
	d.mu.Unlock()
	return d.Refusal()
}
