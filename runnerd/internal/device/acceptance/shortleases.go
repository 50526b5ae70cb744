package acceptance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/npu"
	"skerry.internal/runnerd/devices"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

const (
	openedPipe = "/.skerry-opened"
	// openAndWait outlasts the second after which Ascend's driver clears a namespace by force.
	openAndWait = `"$@" >/dev/null 2>&1; sleep 1.2; echo >` + openedPipe + `; exec sleep 600`
)

// shortLeases runs leases and probes back to back on all devices, if the driver assigns those to mount namespaces.
func (r Run) shortLeases(ctx context.Context, d npu.Driver, usable []npu.Device) {
	if needs, err := d.Needs(usable[:1]); r.ShortLeases == 0 || err != nil || !needs.OwnedByNamespace {
		return
	}
	rounds := (r.ShortLeases + len(usable) - 1) / len(usable)
	errs := make([]error, len(usable))
	var all sync.WaitGroup
	for i, dev := range usable {
		all.Go(func() {
			for round := 1; round <= rounds && errs[i] == nil; round++ {
				if err := r.shortLease(ctx, d, dev); err != nil {
					errs[i] = fmt.Errorf("%s, lease %d: %w", dev.ID, round, err)
				}
			}
		})
	}
	all.Wait()
	r.Report(d.Name()+" short leases", fmt.Sprintf("%d on each of %d devices", rounds, len(usable)), errors.Join(errs...))
}

// shortLease opens a device straight after its probe. The lease still has it if a second sandbox is refused.
func (r Run) shortLease(ctx context.Context, d npu.Driver, dev npu.Device) error {
	opened, err := r.openPipe(dev)
	if err != nil {
		return err
	}
	defer opened.Close()
	needs, err := d.Needs([]npu.Device{dev})
	if err != nil {
		return err
	}
	probe := d.Probe(dev)
	policy := sandbox.Policy{Args: slices.Concat([]string{"/bin/sh", "-c", openAndWait, "sh"}, probe.Argv), ReadOnly: []sandbox.Bind{{Source: opened.Name(), Target: openedPipe}}}
	if err := devices.Give(r.Host, &policy, needs); err != nil {
		return err
	}
	if err := r.Host.MakePlaces(policy.ReadOnly[:1]); err != nil {
		return err
	}
	if err := r.awaitRelease(ctx, d, []npu.Device{dev}); err != nil {
		return err
	}
	leased, endLease := context.WithCancel(ctx)
	var lease sync.WaitGroup
	var exit supervisor.Exit
	var failure error
	lease.Go(func() {
		exit, _, failure = r.Host.Try(leased, policy, 3*probe.Timeout)
		_ = opened.SetReadDeadline(time.Now())
	})
	defer lease.Wait()
	defer endLease()
	if _, err := opened.Read(make([]byte, 1)); err != nil {
		lease.Wait()
		return cmp.Or(failure, fmt.Errorf("its sandbox ended early (%s): %s", exit.Kind, exit.Detail))
	}
	if devices.Prober(r.Host)(ctx, d, dev) == nil {
		return errors.New("a second sandbox could open the chip, so the driver has taken it from the lease, or shares it")
	}
	return nil
}

// openPipe returns a named pipe that the sandbox's user can write.
func (r Run) openPipe(dev npu.Device) (*os.File, error) {
	path := filepath.Join(r.Dir, string(dev.ID)+".opened")
	if err := unix.Mkfifo(path, 0); err != nil && !errors.Is(err, unix.EEXIST) {
		return nil, os.NewSyscallError("mkfifo", err)
	}
	if err := unix.Chmod(path, 0o622); err != nil {
		return nil, os.NewSyscallError("chmod", err)
	}
	return os.OpenFile(path, os.O_RDWR, 0)
}
