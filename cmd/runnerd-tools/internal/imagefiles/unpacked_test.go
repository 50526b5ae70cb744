package imagefiles

import (
	"bytes"
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
)

var unlimited = layer.Size{Bytes: 1 << 40, Inodes: 1 << 30}

// site is a probed host and a directory on it.
type site struct {
	layer.Host
	t   *testing.T
	dir string
}

func probe(t *testing.T, o layer.Options) layer.Host {
	o.Shim, o.Dir, o.FirstID, o.IDCount = self(t), t.TempDir(), firstID, 100_000
	suitetest.Require(t, "FUSE", layer.CheckOnDemand(o.Shim))
	h, err := layer.Probe(t.Context(), o)
	suitetest.Require(t, string(o.Method), err)
	return h
}

func newSite(t *testing.T, h layer.Host) site {
	s := site{h, t, suitetest.MemoryDir(t)} // an overlay's unmount syncs its whole file system
	if suitetest.Long() {
		s.dir = t.TempDir()
	}
	t.Cleanup(func() { must(t, layer.Root{Host: h, Dir: s.dir}.Remove(context.Background())) })
	return s
}

func (s site) path(name any) string { return filepath.Join(s.dir, fmt.Sprint(name)) }

func (s site) unpack(layers stack, l loan) (dirs []string) {
	for i, members := range layers {
		size, err := s.Unpack(s.t.Context(), s.path(i), archive(s.t, members), unlimited)
		if err != nil || size != l.sizes[i] {
			s.t.Fatalf("layer %d has an outline of %v, but Unpack returns %v, %v", i, l.sizes[i], size, err)
		}
		dirs = append(dirs, s.path(i))
	}
	return dirs
}

func (s site) root(name string, spec *ondemand.Spec, lower ...string) layer.Root {
	r := layer.Root{Host: s.Host, Dir: s.path(name), Lower: lower, OnDemand: spec}
	_, err := r.Create(s.t.Context())
	must(s.t, err)
	return r
}

func (s site) see(o order) (seen sight) {
	t := s.t
	t.Helper()
	encoded, err := json.Marshal(o)
	must(t, err)
	var out, failure bytes.Buffer
	cmd := exec.CommandContext(waittest.Context(t), s.Shim, "mount", string(encoded))
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &out, &failure, &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS}
	if o.Root.OnDemand != nil {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		server, err := ondemand.Start(o.Root.OnDemand, s.dir, &layer.Files{})
		must(t, err)
		defer server.Kill()
		defer server.Socket.Close()
		cmd.Stdin = server.Socket
	}
	switch attr := cmd.SysProcAttr; {
	case s.Privileged:
		must(t, cmd.Start())
	case o.Flat == "":
		must(t, s.IDs.Start(t.Context(), cmd))
	default: // a command has one id, which is not root's
		attr.Cloneflags |= syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 1000, HostID: os.Getuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 1001, HostID: os.Getgid(), Size: 1}}
		attr.AmbientCaps = []uintptr{unix.CAP_SYS_ADMIN}
		must(t, cmd.Start())
	}
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%v: %.2000s", err, &failure)
	}
	if fault := ondemand.Examine(s.dir, time.Unix(1, 0), time.Time{}).Fault(); fault != "" {
		t.Error(fault)
	}
	must(t, gob.NewDecoder(&out).Decode(&seen))
	return seen
}

// compare reports the first difference in each property.
func (s site) compare(what string, got, want listing, ignored ...string) {
	s.t.Helper()
	all := listing{}
	maps.Copy(all, got)
	maps.Copy(all, want)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if got[name] == nil || want[name] == nil {
			s.t.Errorf("%s: %.80q is %v, but after unpacking %v", what, name, got[name], want[name])
			return
		}
		for key, value := range want[name] {
			if got[name][key] != value && !slices.Contains(ignored, key) && !mayDiffer(key, want[name]) {
				s.t.Errorf("%s: %s of %.80q (%s) is %.80q, but after unpacking %.80q", what, key, name, want[name]["mode"], got[name][key], value)
				ignored = append(ignored, key)
			}
		}
	}
}

// mayDiffer has the properties that an image does not determine.
func mayDiffer(key string, unpacked map[string]string) bool {
	isDir := unpacked["readdir"] != ""
	return isDir && key == "time" && unpacked[key] == recent
}

func (s site) compareWritable(seed int, spec *ondemand.Spec, lower []string) {
	full, served := s.root("full", nil, lower...), s.root("lazy", spec, spec.Dir)
	want, got := s.see(order{Root: full, Changes: seed}), s.see(order{Root: served, Changes: seed})
	s.compare("at the start", got.Before, want.Before)
	s.compare("calls", got.Calls, want.Calls)
	s.compare("after changes", got.After, want.After)

	s.compare("in a snapshot of the served image", s.diff(served), s.diff(full))

	served.OnDemand, served.Lower = nil, lower
	s.compare("after a restart", s.see(order{Root: served}).Before, s.see(order{Root: full}).Before)
	s.compare("in a snapshot", s.diff(served), s.diff(full))
}

func (s site) diff(r layer.Root) listing {
	var out bytes.Buffer
	must(s.t, r.Diff(s.t.Context(), &out))
	return listArchive(s.t, &out)
}

func (s site) compareFlat(g generator, spec ondemand.Spec, lower []string) {
	spec.Flat = &ondemand.MountPoints{Dirs: []string{"/proc", "/.skerry/bin"}, Files: []string{"/etc/hosts"}}
	for range 3 {
		name := func() string {
			return "/" + pick(g, "a/", "b/", "c/", "d/") + pick(g, "a", "b", "d", "a/e", "e/a", "f/b/c")
		}
		spec.Flat.Dirs, spec.Flat.Files = append(spec.Flat.Dirs, name()), append(spec.Flat.Files, name())
	}
	_, err := s.Merge(s.t.Context(), s.path("merged"), lower)
	must(s.t, err)
	err = s.Flatten(s.t.Context(), s.path("flat"), []string{s.path("merged")}, spec.Flat.Dirs, spec.Flat.Files)
	must(s.t, err)
	want, got := s.see(order{Flat: s.path("flat")}), s.see(order{Flat: spec.Dir, Root: layer.Root{OnDemand: &spec}})
	for _, p := range want.Before {
		if p["readdir"] == "" {
			delete(p, "links") // it grows with each flat tree that the runner has of the image
		}
	}
	s.compare("flat", got.Before, want.Before)
	s.compare("flat calls", got.Calls, want.Calls)
}

// compareStack reports whether the stack can be loaded on demand.
func (s site) compareStack(seed int, extra []member) bool {
	g := newGenerator(seed, 0)
	layers := g.stack()
	layers[0] = append(layers[0], extra...)
	l, err := layers.borrow()
	if errors.Is(err, layer.ErrNeedsUnpacking) {
		return false
	}
	must(s.t, err)
	spec := newSpec(s.t, s.dir, l.index)
	spec.Owners = s.Owners()
	lower := s.unpack(layers, l)
	complete := seed%2 == 0
	if complete {
		writeOutcome(s.t, spec, ondemand.Outcome{Layers: lower})
	}
	if !complete || !s.Privileged {
		startDaemon(s.t, spec, l.respond)
	}
	_, err = s.Inherit(s.t.Context(), s.path("inherited"), lower)
	must(s.t, err)
	lower = slices.Insert(lower, 0, s.path("inherited"))
	s.compareWritable(seed, spec, lower)
	s.compareFlat(g, *spec, lower)
	return true
}

func firstSeed() int {
	seed, _ := strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 64)
	return max(int(seed%1e9), 1)
}

func TestAServedImageEqualsTheUnpackedOne(t *testing.T) {
	t.Parallel()
	choices := []layer.Options{{Method: layer.Overlay}, {Method: layer.Overlay, Single: true, Sharing: layer.Unshared}}
	for i, o := range choices {
		t.Run(fmt.Sprintf("%s,single=%t", o.Method, o.Single), func(t *testing.T) {
			h, extra := probe(t, o), fixtures(t)
			must(t, h.ProbeOnDemand(t.Context(), h.Shim, newSite(t, h).dir))
			for seed, left := firstSeed()+1001*i+os.Getuid(), suitetest.Size(1, 20); left > 0; seed++ {
				left--
				t.Run(fmt.Sprint(seed), func(t *testing.T) {
					if newSite(t, h).compareStack(seed, extra) {
						extra = nil
					} else {
						left++
					}
				})
			}
		})
	}
	if os.Getuid() != 0 {
		return
	}
	name := t.Name()
	t.Run("ordinary user", func(t *testing.T) {
		suitetest.Require(t, "FUSE", layer.CheckOnDemand(self(t)))
		cmd := exec.CommandContext(t.Context(), self(t), "user", "-test.v", "-test.run="+name)
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
		cmd.Env = append(os.Environ(), "TMPDIR=/tmp")
		if out, err := cmd.CombinedOutput(); err != nil || strings.Contains(string(out), "--- SKIP") {
			t.Fatalf("%v: %s", err, out)
		}
	})
}
