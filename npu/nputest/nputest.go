// Package nputest holds what every npu.Driver promises, as tests that each driver
// runs against a host that it stands up from files. It also has a model of Ascend hosts.
package nputest

import (
	"context"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"skerry.internal/npu"
)

// Host stands hosts up. Each function makes one, and a driver that looks at it.
type Host struct {
	// Healthy has at least three devices, which can all be used.
	Healthy func(t *testing.T) npu.Driver
	// Damaged is such a host, but the description of one device, or more, can't be
	// read. Nil: the driver reads no descriptions that can be damaged.
	Damaged func(t *testing.T) npu.Driver
	// Hanging has a tool that does not end by itself within minutes. Nil: the driver
	// runs no tool.
	Hanging func(t *testing.T) npu.Driver
}

// patience bounds what should take no time at all. It must stay below the time that a Hanging tool takes.
const patience = 30 * time.Second

// Run runs all tests.
func Run(t *testing.T, h Host) {
	t.Run("Scan", h.scan)
	t.Run("Needs", h.needs)
	t.Run("NeedsOfNone", h.needsOfNone)
	t.Run("Probe", h.probe)
	if h.Damaged != nil {
		t.Run("Damaged", h.damaged)
	}
	t.Run("Cancelled", h.cancelled)
	if h.Hanging != nil {
		t.Run("Hanging", h.hanging)
	}
	t.Run("AtOnce", h.atOnce)
}

func scan(t *testing.T, d npu.Driver) []npu.Device {
	t.Helper()
	s, err := d.Scan(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if s.At.IsZero() {
		t.Error("a scan without its time")
	}
	return s.Devices
}

func healthy(t *testing.T, d npu.Driver) []npu.Device {
	t.Helper()
	devices := scan(t, d)
	if len(devices) < 3 {
		t.Fatalf("%d devices; the suite needs three", len(devices))
	}
	for _, dev := range devices {
		if dev.Fault != nil {
			t.Fatalf("%s: %v", dev.ID, dev.Fault)
		}
	}
	return devices
}

// place is what of a device must not change from scan to scan.
func place(d npu.Device) npu.Device {
	d.Readings = npu.Readings{}
	return d
}

// scan tests that devices are sorted, have ids of their own, and keep them.
func (h Host) scan(t *testing.T) {
	d := h.Healthy(t)
	devices := healthy(t, d)
	if !slices.IsSortedFunc(devices, npu.Compare) {
		t.Error("the devices are not sorted")
	}
	seen := map[npu.DeviceID]bool{}
	for _, dev := range devices {
		if dev.ID == "" || seen[dev.ID] || dev.Kind == "" || strings.ContainsAny(string(dev.ID), " \t\n") {
			t.Errorf("id %q, kind %q", dev.ID, dev.Kind)
		}
		seen[dev.ID] = true
		if !dev.Health.Usable() {
			t.Errorf("%s has no fault, but health %q", dev.ID, dev.Health)
		}
	}
	again := healthy(t, d)
	for i, dev := range devices {
		if i >= len(again) || !reflect.DeepEqual(place(dev), place(again[i])) {
			t.Fatalf("another scan differs:\n%+v\n%+v", devices, again)
		}
	}
}

func needs(t *testing.T, d npu.Driver, devices ...npu.Device) npu.Needs {
	t.Helper()
	n, err := d.Needs(devices)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func hostNodes(n npu.Needs) map[string]bool {
	out := map[string]bool{}
	for _, node := range n.Nodes {
		out[node.Host] = true
	}
	return out
}

// needs tests that a sandbox gets the devices that are named, always the same way,
// and no node that is another device's alone.
func (h Host) needs(t *testing.T) {
	d := h.Healthy(t)
	devices := healthy(t, d)
	own := map[npu.DeviceID]map[string]bool{}
	for i, dev := range devices {
		own[dev.ID] = hostNodes(needs(t, d, dev))
		for node := range hostNodes(needs(t, d, devices[(i+1)%len(devices)])) {
			delete(own[dev.ID], node) // shared by both
		}
	}
	for _, some := range [][]npu.Device{devices[:1], devices[1:2], devices[:2], {devices[0], devices[2]}, devices} {
		n := needs(t, d, some...)
		if !reflect.DeepEqual(n, needs(t, d, some...)) {
			t.Errorf("needs of the same devices differ: %+v", n)
		}
		wellFormed(t, n)
		var ids []npu.DeviceID
		for _, dev := range some {
			ids = append(ids, dev.ID)
		}
		if !slices.Equal(n.Visible, ids) {
			t.Errorf("visible are %v, want %v", n.Visible, ids)
		}
		for _, dev := range devices {
			for node := range own[dev.ID] {
				if given := hostNodes(n)[node]; given != slices.Contains(ids, dev.ID) {
					t.Errorf("needs of %v: node %s of %s is there: %t", ids, node, dev.ID, given)
				}
			}
		}
	}
	if _, err := d.Needs([]npu.Device{devices[1], devices[0]}); err == nil {
		t.Error("devices out of order are taken")
	}
}

// wellFormed tests what a sandbox rests on.
func wellFormed(t *testing.T, n npu.Needs) {
	t.Helper()
	places := map[string]bool{}
	at := func(host, sandbox string) {
		if !path.IsAbs(host) || path.Clean(sandbox) != sandbox || !path.IsAbs(sandbox) || sandbox == "/" || places[sandbox] {
			t.Errorf("%q at %q", host, sandbox)
		}
		places[sandbox] = true
	}
	for _, node := range n.Nodes {
		at(node.Host, node.Sandbox)
		if info, err := os.Stat(node.Host); err != nil || info.Mode()&os.ModeCharDevice == 0 {
			t.Errorf("%s is not a character device: %v", node.Host, err)
		}
		if !strings.HasPrefix(node.Sandbox, "/dev/") {
			t.Errorf("a device at %s", node.Sandbox)
		}
	}
	for _, m := range n.Mounts {
		at(m.Host, m.Sandbox)
		if _, err := os.Stat(m.Host); err != nil {
			t.Error(err)
		}
		if strings.HasPrefix(m.Sandbox, "/dev/") || m.Sandbox == "/dev" {
			t.Errorf("a mount over the sandbox's own %s", m.Sandbox)
		}
	}
	if slices.Contains(n.Groups, 0) {
		t.Error("root's group, which sandboxes never have")
	}
	for name := range n.Paths {
		if _, both := n.Env[name]; both {
			t.Errorf("%s is both a variable and a list of paths", name)
		}
	}
}

// needsOfNone tests what a daemon asks when it starts: where mounts will be.
func (h Host) needsOfNone(t *testing.T) {
	d := h.Healthy(t)
	n := needs(t, d)
	if len(n.Visible) > 0 {
		t.Errorf("%v", n.Visible)
	}
	known := map[string]bool{}
	for _, m := range n.Mounts {
		known[m.Sandbox] = true
	}
	for _, m := range needs(t, d, healthy(t, d)...).Mounts {
		if !known[m.Sandbox] {
			t.Errorf("the mount at %s is told only with devices", m.Sandbox)
		}
	}
}

// probe tests that a program that did not end well is no proof.
func (h Host) probe(t *testing.T) {
	d := h.Healthy(t)
	for _, dev := range healthy(t, d) {
		p := d.Probe(dev)
		if len(p.Argv) == 0 || p.Timeout <= 0 {
			t.Fatalf("%+v", p)
		}
		for _, code := range []int{-1, 1, 127} {
			if p.Judge(code, nil) == nil {
				t.Errorf("%s passes its probe with exit code %d", dev.ID, code)
			}
		}
	}
}

// damaged tests that what can't be read of one device is told, and hides no other.
func (h Host) damaged(t *testing.T) {
	s, err := h.Damaged(t).Scan(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	fine, faulty := 0, len(s.Unreadable)
	for _, dev := range s.Devices {
		if dev.Fault == nil {
			fine++
		} else {
			faulty++
		}
	}
	if fine < 2 || faulty == 0 {
		t.Errorf("%d devices are offered, %d are told to be unreadable: %+v", fine, faulty, s)
	}
}

// within fails the test if f does not return in time.
func within(t *testing.T, what string, f func()) {
	t.Helper()
	done := make(chan struct{})
	go func() { defer close(done); f() }()
	select {
	case <-done:
	case <-time.After(patience):
		t.Fatalf("%s did not return", what)
	}
}

func (h Host) cancelled(t *testing.T) {
	d := h.Healthy(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	within(t, "a scan whose context has ended", func() {
		if _, err := d.Scan(ctx); err == nil {
			t.Error("no error")
		}
	})
}

// hanging tests that a scan ends with its context whatever its tool does, and that
// needs don't wait for the tool.
func (h Host) hanging(t *testing.T) {
	d := h.Hanging(t)
	ctx, cancel := context.WithCancel(t.Context())
	timer := time.AfterFunc(100*time.Millisecond, cancel)
	defer timer.Stop()
	within(t, "a scan whose tool hangs", func() {
		if _, err := d.Scan(ctx); err == nil {
			t.Error("no error")
		}
	})
	within(t, "Needs while the tool hangs", func() { _, _ = d.Needs(nil) })
}

// atOnce is for the race detector.
func (h Host) atOnce(t *testing.T) {
	d := h.Healthy(t)
	devices := healthy(t, d)
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			s, err := d.Scan(t.Context())
			if err != nil || len(s.Devices) != len(devices) {
				t.Errorf("%d devices: %v", len(s.Devices), err)
			}
			for i := range s.Devices {
				s.Devices[i].ID = "" // a scan is its caller's
			}
		})
		all.Go(func() {
			if _, err := d.Needs(devices); err != nil {
				t.Error(err)
			}
			if d.Probe(devices[0]).Judge(-1, nil) == nil {
				t.Error("a probe that did not end counts as passed")
			}
		})
	}
	all.Wait()
}
