// Package acceptance tests a host's accelerators in the sandboxes that executions get.
package acceptance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"skerry.internal/npu"
	"skerry.internal/npu/manifest"
	"skerry.internal/runnerd/devices"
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
	// Dir holds temporary files.
	Dir string
	// Report receives the outcome of each check.
	Report func(name, detail string, err error)
}

// Driver checks all devices of a driver. It continues after a device fails.
func (r Run) Driver(ctx context.Context, d npu.Driver) {
	scan, err := d.Scan(ctx)
	if err == nil && len(scan.Devices) == 0 {
		err = errors.New("the driver found no devices")
	}
	for _, problem := range scan.Unreadable {
		err = errors.Join(err, errors.New(problem))
	}
	r.Report(d.Name()+" inventory", describeScan(scan), err)
	var usable []npu.Device
	for _, dev := range scan.Devices {
		err := r.probe(ctx, d, dev)
		r.Report("probe "+string(dev.ID), describeDevice(dev), err)
		if err == nil {
			usable = append(usable, dev)
		}
	}
	if len(usable) == 0 {
		return
	}
	counts, leases := plan(usable)
	needs, err := d.Needs(usable[:1])
	if len(counts) == 0 {
		err = errors.Join(err, errors.New("the topology allows no lease of the working devices"))
	}
	r.Report(d.Name()+" leases", fmt.Sprintf("valid counts %v\n%s", counts, describeNeeds(needs, r.Host.Image(r.Policy) != "")), err)
	for _, lease := range leases {
		name := "smoke test"
		for _, dev := range lease {
			name += " " + string(dev.ID)
		}
		out, err := r.smokeTest(ctx, d, lease)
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

func (r Run) smokeTest(ctx context.Context, d npu.Driver, lease []npu.Device) (string, error) {
	needs, err := d.Needs(lease)
	if err != nil {
		return "", err
	}
	policy, limit, err := r.smokePolicy(len(lease))
	if err != nil {
		return "", err
	}
	if err := errors.Join(devices.Give(r.Host, &policy, needs), r.awaitRelease(ctx, d, lease)); err != nil {
		return "", err
	}
	exit, out, err := r.Host.Try(ctx, policy, limit)
	switch {
	case err != nil:
	case exit.Code == nil:
		err = fmt.Errorf("%s: %s", exit.Kind, exit.Detail)
	case *exit.Code != 0:
		err = fmt.Errorf("exit status %d", *exit.Code)
	}
	return strings.TrimSpace(string(out)), err
}

// reportThenErrors appends the end of a failed command's stderr to its stdout.
const reportThenErrors = `"$@" 2>/tmp/stderr || { status=$?; tail -n 40 /tmp/stderr; exit $status; }`

// smokePolicy runs the built-in workload on n devices.
func (r Run) smokePolicy(n int) (sandbox.Policy, time.Duration, error) {
	policy := r.Policy
	catalogue, err := manifest.Load("", manifest.Options{})
	if err != nil {
		return policy, 0, err
	}
	w := catalogue.Workload("npu.smoke_test")
	policy.ReadOnly = slices.Clone(policy.ReadOnly)
	for name, content := range w.Files {
		file := filepath.Join(r.Dir, name)
		if err := errors.Join(os.WriteFile(file, content, 0o600), os.Chmod(file, 0o644)); err != nil {
			return policy, 0, err
		}
		policy.ReadOnly = append(policy.ReadOnly, sandbox.Bind{Source: file, Target: manifest.FileDir + "/" + name})
	}
	run := manifest.Run{Python: r.Python, Workspace: sandbox.WorkspaceDir, Files: manifest.FileDir}
	for i := range n {
		run.Devices = append(run.Devices, i)
	}
	argv, env, err := w.Command(run)
	policy.Args, policy.Env = append([]string{"/bin/bash", "-c", reportThenErrors, "bash"}, argv...), env
	return policy, w.TimeLimit, err
}
