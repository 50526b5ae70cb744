package sandbox

import (
	"archive/tar"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/supervisor"
)

//skerry:test slow
func TestInstanceRoot(t *testing.T) {
	perRoot(t, func(t *testing.T, w *world, root layer.Root) {
		m := w.startInstance(t, root, nil)
		m.expect(t, "", `echo $(id -u) $HOME $USER $PWD $FROM_IMAGE; echo new >/usr/new; rm /srv/old/file; mkdir /home /home/app; chown app:app /home/app`, "0 /root root /task/dir 1\n")
		m.expect(t, "app", `echo $(id -u) $(id -g) $HOME $(stat -c %u $HOME) >/dev/stdout`, "1234 1235 /home/app 1234\n")
		if root.IDs.Ranged() {
			m.expect(t, "app", `id -G; grep CapEff /proc/self/status; echo x >/usr/x || echo refused`, "1235 50\nCapEff:\t0000000000000000\nrefused\n")
		}

		// A second sandbox has the same files and loopback, but its own processes and devices.
		m.expect(t, "", "sleep 1000 & readlink /proc/self/ns/net >/net", "")
		second := w.policy
		second.Workspace, second.Cwd, second.Root, second.Join = "", "/", &Root{Layer: &root}, m.Dir()
		second.Devices = []Bind{{Source: "/dev/zero", Target: "/dev/chips/0"}}
		second.User, second.ReadOnly = "app", []Bind{{Source: shimBinary, Target: "/.skerry/lib/driver"}}
		second.Args = []string{"bash", "-c", `cat /usr/new; [ $(cat /net) = $(readlink /proc/self/ns/net) ] && head -qc1 /dev/chips/0 /.skerry/lib/driver >~/second; ` + sleepers}
		if r := w.begin(t, second, nil).end(t); r.stdout != "new\n" {
			t.Errorf("the second sandbox: %+v", r)
		}
		m.expect(t, "", "stat -c %s /home/app/second; ls /dev | grep chip; "+sleepers, "2\n1000\n")

		if exit := m.stop(t); exit.Kind != supervisor.KindCancelled {
			t.Errorf("%+v", exit)
		}
		if left := processesNaming(root.Path(), m.Dir()); len(left) > 0 {
			t.Errorf("left after the end: %v", left)
		}
		w.startInstance(t, root, nil).expect(t, "", "cat /usr/new; ls /srv/old; "+sleepers, "new\n")
		if _, err := os.Stat(filepath.Join(root.Lower[0], "srv/old/file")); err != nil {
			t.Errorf("the image changed: %v", err)
		}
	})
}

// processesNaming lists the processes whose arguments, variables or mounts name one of the paths.
func processesNaming(paths ...string) (found []string) {
	for _, kind := range []string{"cmdline", "environ", "mountinfo"} {
		files, _ := filepath.Glob("/proc/[0-9]*/" + kind)
		for _, file := range files {
			text, _ := os.ReadFile(file)
			for _, path := range paths {
				if strings.Contains(string(text), path) && !strings.Contains(string(text), "\x00supervise\x00") {
					found = append(found, file)
				}
			}
		}
	}
	return found
}

//skerry:test slow
func TestI1InstanceEndsOnlyACommandsProcesses(t *testing.T) {
	m := newMachine(t, nil)
	if len(processesNaming(m.Dir())) == 0 {
		t.Error("the check for processes finds none of a running instance")
	}
	// These keep the command's pipes, and must not die of SIGPIPE or delay its end.
	m.expect(t, "", `(until [ -e /go ]; do read -t 0.01 <> <(:); done; echo late; exec sleep 999) </dev/null & setsid sleep 1001 & echo started`, "started\n")
	if r := m.launch(t, "yes & echo $! >/yes", nil).end(t); r.Kind != supervisor.KindExited || r.Detail != "" {
		t.Errorf("with a process that keeps writing: %+v", r.Exit)
	}
	m.expect(t, "", `kill $(cat /yes) && : >/go`, "")
	m.await(t, "("+sleepers+") | grep -x 999")

	const hide = `trap '' TERM; (setsid sleep 2001 &); env -i sleep 2002 & sleep 2003`
	cancelled := m.launch(t, hide, nil)
	m.await(t, "[ $( ("+sleepers+") | grep -c 200) = 3 ]")
	if err := cancelled.Cancel(t.Context(), "enough"); err != nil {
		t.Fatal(err)
	}
	if r := cancelled.end(t); r.Kind != supervisor.KindCancelled {
		t.Errorf("%+v", r)
	}
	if r := m.launch(t, hide, func(s *supervisor.Spec) { s.Timeout = 50 * time.Millisecond }).end(t); r.Kind != supervisor.KindTimedOut {
		t.Errorf("%+v", r)
	}
	m.launch(t, "setsid sleep 2004 &", func(s *supervisor.Spec) { s.Command.KillRest = true }).end(t)
	m.expect(t, "", "("+sleepers+") | grep 00", "1001\n")

	last := m.launch(t, "sleep 3000", nil)
	m.await(t, "("+sleepers+") | grep 3000")
	m.stop(t)
	if r := last.end(t); r.Kind != supervisor.KindCancelled || !strings.Contains(r.Detail, "the instance stopped: the test is over") {
		t.Errorf("%+v", r)
	}
}

//skerry:test slow
func TestInstanceCommandsThatCannotStart(t *testing.T) {
	m := newMachine(t, nil)
	for want, change := range map[string]func(*supervisor.Command){
		`no user "ann"`:                       func(c *supervisor.Command) { c.User = "ann" },
		`no group "wheel"`:                    func(c *supervisor.Command) { c.User = "app:wheel" },
		`directory "/task/dir/none": no such`: func(c *supervisor.Command) { c.Cwd = "none" },
		"program not found":                   func(c *supervisor.Command) { c.Args, c.Shell = []string{"none"}, false },
	} {
		if r := m.launch(t, "true", func(s *supervisor.Spec) { change(s.Command) }).end(t); r.Kind != supervisor.KindStartFailed || !strings.Contains(r.Detail, want) {
			t.Errorf("want %s: %+v", want, r.Exit)
		}
	}
	m.expect(t, "", "rm /usr/bin/bash /etc/passwd && mknod /etc/passwd p", "")
	m.expect(t, "", "echo ${BASH_VERSION-sh} $HOME", "sh /root\n")
}

//skerry:test slow
func TestInstanceTerminalPauseAndRenewal(t *testing.T) {
	m := newMachine(t, nil)
	shell := m.launch(t, `read line; echo "$line $(tty)" >/dev/tty`, func(s *supervisor.Spec) {
		s.Command.User, s.Input = "app", &supervisor.Input{Terminal: &supervisor.WindowSize{Rows: 24, Cols: 80}}
	})
	if _, err := shell.WriteInput(t.Context(), supervisor.InputChunk{Data: []byte("hi\n")}); err != nil {
		t.Fatal(err)
	}
	if r := shell.end(t); !strings.Contains(r.stdout, "hi /dev/pts/0") {
		t.Errorf("%+v", r)
	}

	m.expect(t, "", "sleep 1000 & echo $! >/pid; sleep 1001 & kill -STOP $!; echo $! >/stopped", "")
	if err := m.Pause(t.Context()); err != nil {
		t.Fatal(err)
	}
	m.awaitChildren(t, "^(TT|FF)$")
	if err := m.Resume(t.Context()); err != nil {
		t.Fatal(err)
	}
	m.expect(t, "", `cut -d' ' -f3 /proc/$(cat /pid)/stat /proc/$(cat /stopped)/stat | grep -n T`, "2:T\n")

	if err := m.Renew(t.Context(), time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if exit, err := m.Wait(t.Context()); exit.Kind != supervisor.KindTimedOut {
		t.Errorf("%+v, %v", exit, err)
	}
}

// awaitChildren waits for childStates, because a pause does not wait long for a process that gets no CPU.
func (m machine) awaitChildren(t *testing.T, pattern string) {
	t.Helper()
	want := regexp.MustCompile(pattern)
	waittest.For(t, "processes in the states "+pattern, func() error {
		if states := m.childStates(t); !want.MatchString(states) {
			return fmt.Errorf("they are %q", states)
		}
		return nil
	})
}

// childStates returns the state of each child of init, or F for one that is frozen.
func (m machine) childStates(t *testing.T) (states string) {
	status, err := m.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	children, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", status.LeaderPID))
	for _, file := range children {
		pids, _ := os.ReadFile(file)
		for pid := range strings.FieldsSeq(string(pids)) {
			stat, err := os.ReadFile("/proc/" + pid + "/stat")
			switch {
			case err != nil || strings.Fields(string(stat))[2] == "Z":
			case isFrozen(pid):
				states += "F"
			default:
				states += strings.Fields(string(stat))[2]
			}
		}
	}
	return states
}

// TestI7InstanceIsSealed repeats the checks of TestI7Sealed that hold for root too.
//
//skerry:test slow
func TestI7InstanceIsSealed(t *testing.T) {
	perRoot(t, func(t *testing.T, w *world, root layer.Root) {
		m := w.startInstance(t, root, nil)
		checks := leakChecks(shimBinary)
		maps.DeleteFunc(checks, func(name string, _ leakCheck) bool {
			return strings.Contains("|host homes|host users|capabilities|setuid programs|chroot|block devices|list /proc/1/fd|write /x|write /usr/x|write /etc/x|write /dev/x|", "|"+name+"|")
		})
		if root.IDs.Ranged() { // see TestI7InstanceSetIDWorksOnlyInItsImage
			delete(checks, "new privileges")
		}
		checks["daemon's environment"] = leakCheck{script: checks["daemon's environment"].script + " | grep -vx HOSTNAME=skerry"}
		checks["size of /dev"] = leakCheck{script: "grep ' /dev ' /proc/self/mounts | grep -v size=65536k"}
		checks["init's sockets"] = leakCheck{script: "readlink /proc/1/fd/*"}
		checks["init's memory"] = leakCheck{script: "true </proc/1/mem && echo readable"}
		checks["init's program"] = leakCheck{script: "(true >>/.skerry/init || mv /.skerry /x || true >/.skerry/x || true >>/.skerry/sudo.json) && echo changed"}
		checks["device node"] = leakCheck{script: "mknod /tmp/disk b 8 0; ls /tmp/disk"}
		checks["administration"] = leakCheck{script: `for set in $(grep ^Cap /proc/{1,self}/status | cut -f2); do (( 0x$set & ~0xa80425fb )) && echo $set; done`}
		var script, want string
		for name, check := range checks {
			script += fmt.Sprintf("echo -n %q; (%s)\n", name+": ", check.command())
			want += name + ": done\n"
		}
		m.expect(t, "", script, want)
		m.expect(t, "", "for s in KILL STOP TERM SEGV QUIT; do kill -$s 1; done; kill -KILL -1; echo alive", "alive\n")
		m.expect(t, "", "echo alive", "alive\n")
	})
}

// bubblewrap has the host's root at /oldroot while it creates mount points.
//
//skerry:test slow
func TestI7InstanceLinksDoNotLeadToTheHost(t *testing.T) {
	w, image := newWorld(t, nil), instanceImage
	outside, err := os.MkdirTemp("/tmp", "outside")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(outside)
	if err := os.Chmod(outside, 0o777); err != nil {
		t.Fatal(err)
	}
	image.Links = map[string]string{"proc": "/oldroot" + outside, ".skerry": "/oldroot" + outside, "opt": "/oldroot" + outside, "task": outside, "etc/apt": "../../../oldroot" + outside}
	image.Files = map[string]string{"oldroot" + outside + "/inside": "", outside[1:] + "/inside": ""}
	m := w.startInstance(t, w.newRoot(t, image, "", true), func(p *Policy) { p.EnvPrefix = w.workspace })
	m.expect(t, "", "ls /opt; ls -d /proc/1", "apt.conf.d\nenv\ninside\n/proc/1\n")
	if entries, _ := os.ReadDir(outside); len(entries) > 0 {
		t.Errorf("the image created %v on the host", entries)
	}
}

//skerry:test slow
func TestReadOnlyImage(t *testing.T) {
	w := newWorld(t, nil)
	image := instanceImage
	image.Entries = append([]tar.Header{{Name: "root/tool", Mode: 0o700}, {Name: "root/other", Mode: 0o600, Uid: 1234}}, image.Entries...)
	root := w.newRoot(t, image, "", false)
	w.policy.Root = &Root{Dir: filepath.Join(filepath.Dir(root.Dir), "flat"), Env: []string{"FROM_IMAGE=1"}}
	dirs, files := w.policy.MountPoints()
	merged := w.policy.Root.Dir + "-merged"
	if _, err := root.Merge(t.Context(), merged, root.Lower); err != nil {
		t.Fatal(err)
	}
	if err := root.Flatten(t.Context(), w.policy.Root.Dir, []string{merged}, dirs, files); err != nil {
		t.Fatal(err)
	}
	r := w.shell(t, `/root/tool && cat /root/other && cat /srv/old/file; echo $(id -un) $PWD $HOME $FROM_IMAGE; true >x >/tmp/x >~/x && ! true >/srv/x && grep -c '^Cap.*0000000000000000' /proc/self/status`)
	if r.stdout != "old\nagent /workspace /home/agent 1\n5\n" {
		t.Errorf("%+v", r)
	}
}
