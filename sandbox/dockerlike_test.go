package sandbox

import (
	"archive/tar"
	"debug/elf"
	"encoding/binary"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/sandbox/supervisor"
)

//skerry:test slow
func TestI7InstanceSetIDWorksOnlyInItsImage(t *testing.T) {
	perRoot(t, func(t *testing.T, w *world, root layer.Root) {
		volume := t.TempDir()
		if err := os.Chmod(volume, 0o777); err != nil {
			t.Fatal(err)
		}
		m := w.startInstance(t, root, func(p *Policy) {
			p.Volumes = []Volume{{Name: "v", Source: volume, Writable: true}}
			p.Groups = []int{4242}
		})
		m.expect(t, "", `for f in /id /data/v/id /dev/id /dev/shm/id; do cat /usr/bin/id >$f; chmod 4755 $f; done; grep -v nosuid /proc/self/mounts | cut -d' ' -f2 | grep -vx /.skerry`, "/\n")
		if root.IDs.Ranged() {
			m.expect(t, "app", `/id -u; /data/v/id -u; /dev/id -u; /dev/shm/id -u`, "0\n1234\n1234\n1234\n")
		}
		if root.IDs.Ranged() && os.Getuid() == 0 { // the image's groups, the project's and the agent's
			m.expect(t, "app", `id -G; grep -cE '16777216 +4242 ' /proc/self/gid_map`, "1235 16777216 65536 50\n1\n")
		}
	})
}

//skerry:test slow
func TestI7InstanceRestrictsTheMountsBelowAVolume(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can mount")
	}
	volume := privateDir(t)
	below := filepath.Join(volume, "a b")
	if os.Chmod(volume, 0o755) != nil || os.Mkdir(below, 0o755) != nil || unix.Mount("below", below, "tmpfs", unix.MS_NOEXEC, "") != nil {
		t.Fatal("cannot mount ", below)
	}
	t.Cleanup(func() { _ = unix.Unmount(below, unix.MNT_DETACH) })
	m := newMachine(t, func(p *Policy) {
		p.Volumes = []Volume{{Name: "r", Source: volume}, {Name: "w", Source: volume, Writable: true}}
	})
	m.expect(t, "", `for v in r w; do grep "^below /data/$v" /proc/self/mounts | cut -d' ' -f4 | cut -d, -f1-4; done`, "ro,nosuid,nodev,noexec\nrw,nosuid,nodev,noexec\n")
}

// program32 is an i386 program. It exits with 41 plus the error of a call that only the filter refuses.
func program32(t *testing.T) string {
	const base, headers = 0x8048000, 52 + 32
	const code = "\xb8\x88\x00\x00\x00\xbb\x00\x00\x04\x00\xcd\x80" + // personality(ADDR_NO_RANDOMIZE)
		"\xbb\x29\x00\x00\x00\x29\xc3\xb8\x01\x00\x00\x00\xcd\x80" // exit(41 - eax)
	program, err := binary.Append(nil, binary.LittleEndian, struct {
		File elf.Header32
		Text elf.Prog32
	}{
		elf.Header32{Ident: [16]byte{0x7f, 'E', 'L', 'F', 1, 1, 1}, Type: uint16(elf.ET_EXEC), Machine: uint16(elf.EM_386), Version: 1, Entry: base + headers, Phoff: 52, Ehsize: 52, Phentsize: 32, Phnum: 1},
		elf.Prog32{Type: uint32(elf.PT_LOAD), Vaddr: base, Filesz: headers + uint32(len(code)), Memsz: headers + uint32(len(code)), Flags: uint32(elf.PF_R | elf.PF_X)},
	})
	if err != nil {
		t.Fatal(err)
	}
	return string(program) + code
}

//skerry:test slow
func TestInstanceIsLikeAContainer(t *testing.T) {
	w, image := newWorld(t, nil), instanceImage
	image.Files = maps.Clone(image.Files)
	image.Files["program32"] = program32(t)
	image.Entries = []tar.Header{{Name: "far", Mode: 0o644, Uid: 197609, Gid: 197121}}
	m := w.startInstance(t, w.newRoot(t, image, "", false), func(p *Policy) {
		p.ThreadsHint, p.Root.Env = 2, []string{"USER=dev", "OMP_NUM_THREADS=1"}
	})
	m.expect(t, "", `echo $USER $LOGNAME $OMP_NUM_THREADS $MKL_NUM_THREADS ${MAKEFLAGS-serial} $(</etc/hostname)`, "dev root 1 2 serial skerry\n")
	m.expect(t, "", `cd /proc/sys/net/ipv4; cat ip_unprivileged_port_start; cut -f1 ping_group_range; ln -s null /dev/log`, "0\n0\n")
	if runtime.GOARCH == "amd64" {
		m.expect(t, "", "chmod +x /program32; /program32; echo $?", "42\n")
	}
	const chown = `: >/f; chown 197609:197121 /f && chown 1516583083:1516583083 /f && stat -c %u:%g /f`
	if os.Getuid() != 0 {
		m.expect(t, "", chown, "0:0\n")
		return
	}
	m.expect(t, "", chown+" /far", "197609:197121\n197609:197121\n")
	m.expect(t, "197609:197121", "echo >/f; id -u", "197609\n")
}

//skerry:test slow
func TestInstanceUsersWithOneID(t *testing.T) {
	w := newWorld(t, nil)
	m := w.startInstance(t, w.newRoot(t, instanceImage, "", true), nil)
	m.expect(t, "", `for p in su sudo gosu; do printf '#!/bin/sh\necho original\n' >/usr/bin/$p; chmod +x /usr/bin/$p; done; mkdir -p /home/app`, "")
	m.expect(t, "app", `A=1 sleep 1000 & echo $! >/pid; grep CapEff /proc/self/status; sudo id -u; sudo sudo -u app id -u; su -c 'stat -c %u /pid'`, "CapEff:\t0000000000000000\n0\n1234\n0\n")
	m.expect(t, "app", `readlink /proc/$(</pid)/cwd`, "/task/dir\n")
	const show = `'echo $(id -u) $(stat -c %U /pid) $HOME $PWD $A'`
	m.expect(t, "", "export A=1; su app -c "+show+"; su - app -s /bin/bash --command="+show+"; su -m app -c "+show+"; gosu app sh -c "+show+"; su --pty app; su app -c 'exit 3'; echo $?",
		"1234 app /home/app /task/dir 1\n1234 app /home/app /home/app\n1234 app /root /task/dir 1\n1234 app /home/app /task/dir 1\noriginal\n3\n")
	// The root of a nested namespace has all capabilities there.
	m.expect(t, "app", `for c in 'unshare -m true' 'unshare -n true' 'mount -t tmpfs none /tmp' 'readlink /proc/1/cwd'; do sudo $c && echo $c; done; true`, "")
}

//skerry:test slow
func TestInstanceShellDoesNotNoticeAPause(t *testing.T) {
	for _, signals := range []bool{false, true} {
		w := newWorld(t, func(c *Config) { c.NoCgroups = signals })
		m := w.startInstance(t, w.newRoot(t, instanceImage, "", false), nil)
		shell := m.launch(t, `exec bash -ic 'sleep 1000; echo status-$?'`, func(s *supervisor.Spec) {
			s.Input, s.Timeout = &supervisor.Input{Terminal: &supervisor.WindowSize{Rows: 24, Cols: 80}}, time.Hour
		})
		other := m.launch(t, "trap '' TERM; sleep 2000", func(s *supervisor.Spec) { s.Timeout = time.Hour })
		m.await(t, "[ $( ("+sleepers+") | grep -c 000) = 2 ]")
		for i := range 25 {
			if err := m.Pause(t.Context()); err != nil {
				t.Fatal(err)
			}
			if i == 0 {
				if signals {
					m.awaitChildren(t, "^TT+$")
				} else if canFreeze() {
					m.awaitChildren(t, "^FF+$")
				}
				if err := other.Cancel(t.Context(), "enough"); err != nil || other.end(t).Kind != supervisor.KindCancelled {
					t.Errorf("a paused command was not cancelled: %v", err)
				}
			}
			if err := m.Resume(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		m.expect(t, "", `for p in /proc/[0-9]*; do grep -qx sleep $p/comm && kill ${p#/proc/}; done; true`, "")
		if r := shell.end(t); !strings.Contains(r.stdout, "status-143") || strings.Contains(r.stdout, "Stopped") {
			t.Errorf("signals %v: %+v", signals, r)
		}
	}
}

// canFreeze reports whether root has a version 2 hierarchy beside version 1.
func canFreeze() bool {
	return os.Getuid() == 0 && kernelAtLeast(5, 2) && unix.Access("/sys/fs/cgroup/unified/cgroup.procs", unix.W_OK) == nil
}

// isFrozen reports whether a process is in a frozen cgroup.
func isFrozen(pid string) bool {
	groups, _ := os.ReadFile("/proc/" + pid + "/cgroup")
	_, group, _ := strings.Cut("\n"+string(groups), "\n0::")
	return slices.ContainsFunc([]string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"}, func(mount string) bool {
		events, _ := os.ReadFile(mount + strings.TrimSpace(group) + "/cgroup.events")
		return strings.Contains(string(events), "frozen 1")
	})
}
