// Package acceptance tests a host's accelerators in the sandboxes that executions get.
package acceptance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"skerry.internal/internal/telemetry/redact"
	"skerry.internal/npu"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/journal"
	"skerry.internal/sandbox"
)

// reclaimTime is how long a driver may take to release a device after a sandbox ends.
const reclaimTime = 30 * time.Second

// Run is one acceptance run.
type Run struct {
	Host *sandbox.Host
	// Policy has the image, limits and read-only paths of the smoke test.
	Policy sandbox.Policy
	// Python is the interpreter's path or name in the sandbox.
	Python string
	// Framework, if set, must compute. Otherwise the first installed one does, if any.
	Framework string
	// Only lists the ids of the devices to test. Empty means all.
	Only []string
	// Leased are the devices that the daemon's executions hold. They are not opened.
	Leased []npu.Device
	// Bwrap, if set, keeps commands outside the sandbox from locking Ascend chips.
	Bwrap string
	// RenumberNodes is the setting npu.ascend.renumber_nodes.
	RenumberNodes bool
	// ShortLeases is the least number of leases in the check of that name. 0 skips it.
	ShortLeases int
	// Redactor learns the secrets among the drivers' variables.
	Redactor *redact.Redactor
	// Dir holds temporary files.
	Dir string
	// Report receives the outcome of each check.
	Report func(name, detail string, err error)
}

// Driver checks all devices of a driver. It continues after a device fails, and
// explains the first failed probe and the first failed smoke test.
func (r Run) Driver(ctx context.Context, d npu.Driver) {
	scan, err := d.Scan(ctx)
	r.learnSecrets(d)
	all := slices.Clone(scan.Devices)
	scan.Devices = slices.DeleteFunc(scan.Devices, r.skips)
	if err == nil && len(scan.Devices) == 0 {
		err = errors.New("the driver found no devices that are free to test")
	}
	for _, problem := range scan.Unreadable {
		err = errors.Join(err, errors.New(problem))
	}
	r.Report(d.Name()+" inventory", describeScan(scan), err)
	usable := r.probeAll(ctx, d, scan.Devices, all)
	defer r.compareNamings(ctx, d, scan.Devices) // also if the configured naming fails every probe
	if len(usable) == 0 {
		return
	}
	counts, leases := plan(usable)
	needs, err := d.Needs(usable[:1])
	if len(counts) == 0 {
		err = errors.Join(err, errors.New("the topology allows no lease of the working devices"))
	}
	r.Report(d.Name()+" leases", fmt.Sprintf("valid counts %v\n%s", counts, describeNeeds(needs, r.Host.Image(r.Policy) != "")), err)
	if d.Name() == "ascend" {
		r.Report("HCCL ports", describeHCCLPorts(os.DirFS("/proc/sys")), nil)
	}
	r.smokeTestAll(ctx, d, leases, all)
	r.shortLeases(ctx, d, usable)
}

func (r Run) skips(dev npu.Device) bool {
	return len(r.Only) > 0 && !slices.Contains(r.Only, string(dev.ID)) || slices.ContainsFunc(r.Leased, func(held npu.Device) bool { return held.ID == dev.ID })
}

// ReadLeases sets Leased from the journal in a daemon's data directory.
func (r *Run) ReadLeases(ctx context.Context, dataDir string) {
	bodies, err := journal.PeekLeases(ctx, dataDir)
	for _, body := range bodies {
		var g npu.Grant
		err = errors.Join(err, json.Unmarshal(body, &g))
		r.Leased = append(r.Leased, g.Devices...)
	}
	if err != nil {
		r.Report("leases", fmt.Sprintf("the daemon's leases are unknown, so all devices are tested (%v)", err), nil)
	}
	for _, dev := range r.Leased {
		r.Report("skip "+string(dev.ID), "an execution holds it", nil)
	}
}

func (r Run) learnSecrets(d npu.Driver) {
	needs, _ := d.Needs(nil) // a failure is reported with the probes
	for name, value := range variables(needs) {
		r.Redactor.Variable(name, value)
	}
}

func (r Run) probeAll(ctx context.Context, d npu.Driver, selected, all []npu.Device) (usable []npu.Device) {
	explained := false
	for _, dev := range selected {
		detail, err := describeDevice(dev), r.probe(ctx, d, dev)
		// A fault of the scan has nothing to do with the sandbox, unless the scan ran in one.
		sandboxed := dev.Fault == nil || dev.Kind == "ascend" && dev.Model == "" && dev.Node != ""
		if err == nil {
			usable = append(usable, dev)
		} else if sandboxed && !explained {
			probe := d.Probe(dev)
			explained = true
			detail += r.explain(ctx, d, step{lease: []npu.Device{dev}, all: all, limit: probe.Timeout, onHost: func(string) ([]string, error) { return probe.Argv, nil }})
		}
		r.Report("probe "+string(dev.ID), detail, err)
	}
	return usable
}

func (r Run) smokeTestAll(ctx context.Context, d npu.Driver, leases [][]npu.Device, all []npu.Device) {
	explained := false
	for _, lease := range leases {
		name := "smoke test"
		for _, dev := range lease {
			name += " " + string(dev.ID)
		}
		out, failed, err := r.smokeTest(ctx, d, lease)
		if failed != nil && !explained {
			failed.all, explained = all, true
			out += r.explain(ctx, d, *failed)
		}
		r.Report(name, out, err)
	}
}

func (r Run) probe(ctx context.Context, d npu.Driver, dev npu.Device) error {
	if dev.Fault != nil {
		return dev.Fault
	}
	if fault := devices.Prober(r.Host)(ctx, d, dev); fault != nil {
		return fault
	}
	return nil
}

// plan returns the valid counts and the leases to test, as the allocator grants
// them: a pair, and then the largest leases until every device is in one.
func plan(usable []npu.Device) (counts []int, leases [][]npu.Device) {
	counts = queueOf(usable).ValidCounts(npu.Request{})
	if slices.Contains(counts, 2) && slices.Max(counts) > 2 {
		leases = append(leases, grant(queueOf(usable), "pair", 2))
	}
	q := queueOf(usable)
	for _, n := range slices.Backward(counts) {
		for {
			lease := grant(q, strconv.Itoa(len(leases)), n)
			if lease == nil {
				break
			}
			leases = append(leases, lease)
		}
	}
	return counts, leases
}

func queueOf(usable []npu.Device) *npu.Queue {
	q := npu.NewQueue(npu.Policy{})
	for _, dev := range usable {
		q.Offer(dev, npu.StateFree)
	}
	return q
}

// grant returns nil if n devices cannot be granted now.
func grant(q *npu.Queue, id string, n int) []npu.Device {
	now := time.Now()
	if q.Add(npu.Request{ID: id, Agent: "doctor", Count: n, Queued: now}, now) != nil {
		return nil
	}
	defer q.Remove(id)
	g, _ := q.Next(now)
	return g.Devices
}

// awaitRelease waits, as the daemon does between leases, until the probes pass.
func (r Run) awaitRelease(ctx context.Context, d npu.Driver, lease []npu.Device) error {
	deadline := time.Now().Add(reclaimTime)
	for _, dev := range lease {
		for err := r.probe(ctx, d, dev); err != nil; err = r.probe(ctx, d, dev) {
			if ctx.Err() != nil || time.Now().After(deadline) {
				return fmt.Errorf("%s was not released after the previous check: %w", dev.ID, err)
			}
			time.Sleep(time.Second)
		}
	}
	return nil
}
