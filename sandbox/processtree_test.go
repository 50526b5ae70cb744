package sandbox

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/sandbox/supervisor"
)

// mainProcess is the main process of a machine.
type mainProcess struct {
	*begun
	supervisor.MainProcess
}

// startMain returns when script runs. Its stop would wait for an hour.
func (m machine) startMain(t *testing.T, script string) mainProcess {
	t.Helper()
	b := m.launch(t, script, func(s *supervisor.Spec) {
		s.Main = &supervisor.MainStop{Signal: syscall.SIGTERM, Timeout: time.Hour, Planned: true}
		s.Timeout, s.Command.ReportPID, s.Command.ConfirmExec = time.Hour, true, true
	})
	main := mainProcess{b, supervisor.MainProcess{Handle: b.Handle}}
	if !main.AwaitExec(t.Context()) {
		t.Fatalf("the main process did not start: %+v", b.end(t))
	}
	return main
}

func withProfile(profile supervisor.Profile) func(*Policy) {
	return func(p *Policy) { p.Profile = profile }
}

// perKindOfIDs is perRoot for a test that must always run with a range and with one id, whose filters differ.
func perKindOfIDs(t *testing.T, test func(*testing.T, *world, layer.Root)) {
	w := newWorld(t, nil)
	for name, single := range map[string]bool{"default": false, "single": true} {
		t.Run(name, func(t *testing.T) { test(t, w, w.newRoot(t, instanceImage, "", single)) })
	}
}

var likeDocker = supervisor.Profile{ProcessOne: supervisor.OneIsMain, DockerDefaults: true}

func TestInstanceMainIsProcessOne(t *testing.T) {
	perRoot(t, func(t *testing.T, w *world, root layer.Root) {
		m := w.startInstance(t, root, withProfile(likeDocker))
		m.expect(t, "", `sleep 2000 & [ $PPID != 1 ]`, "")
		main := m.startMain(t, `echo $$ $PPID; exec sleep 1000`)
		m.await(t, "("+sleepers+") | grep 1000")
		m.expect(t, "", "echo $PPID; "+sleepers, "0\n1000\n")
		m.expect(t, "app", "echo $PPID", "0\n")
		m.expect(t, "", `echo logged >/proc/1/fd/1; kill 1; kill -KILL 1; kill -STOP 1; sleep 3000 & kill -KILL -1; wait; `+sleepers, "1000\n")

		// Process 1 gets the orphans, and this one never reaps.
		m.expect(t, "", `(sleep 3000 & echo $! >/orphan); kill -KILL $(cat /orphan)`, "")
		m.await(t, `[ "$(cut -d' ' -f3,4 /proc/$(cat /orphan)/stat)" = "Z 1" ]`)

		last := m.launch(t, `echo $$ >/last; exec sleep 4000`, func(s *supervisor.Spec) { s.Command.ReportPID = true })
		m.await(t, "("+sleepers+") | grep 4000")
		status, err := last.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		m.expect(t, "", "cat /last", fmt.Sprintln(status.PID))

		if exit := m.stop(t); exit.Main == nil || exit.Main.Code != 137 {
			t.Errorf("the instance: %+v", exit)
		}
		if r := main.end(t); r.stdout != "1 0\nlogged\n" || r.PID != 1 {
			t.Errorf("the main process: %+v", r)
		}
	})
}

//skerry:test slow
func TestI7InstanceMainGetsNoMoreThanOtherCommands(t *testing.T) {
	const rights = `grep -E '^(Cap|Seccomp|NoNewPrivs)' /proc/self/status
		for f in /proc/sys/vm/swappiness /proc/sys/kernel/hostname /proc/sysrq-trigger; do [ -w $f ] && echo $f; done
		cat /proc/sys/kernel/random/boot_id; head -qc1 /proc/keys /proc/timer_list; ls /proc/acpi /proc/scsi
		grep ' /proc' /proc/self/mounts | cut -d' ' -f2-4 | while read -r line; do echo "$line" >"/mounts/${line//[\/ ]/_}"; done; cat /mounts/*; rm /mounts/*
		unshare -m true; unshare -p true; mount -t proc none /srv; echo end`
	perKindOfIDs(t, func(t *testing.T, w *world, root layer.Root) {
		bootID := privateDir(t) + "/boot_id"
		if err := os.WriteFile(bootID, []byte("own boot\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		plain := w.startInstance(t, root, func(p *Policy) { p.BootID = bootID })
		plain.expect(t, "", "mkdir /mounts", "")
		want := plain.launch(t, rights, nil).end(t)
		plain.stop(t)
		if !strings.Contains(want.stdout, "own boot") || !strings.Contains(want.stdout, "/proc/sys proc ro,") || strings.Count(want.stderr, "\n") < 3 {
			t.Fatalf("the check sees too little: %+v", want)
		}

		m := w.startInstance(t, root, func(p *Policy) { p.BootID, p.Profile.ProcessOne = bootID, supervisor.OneIsMain })
		m.expect(t, "", rights, want.stdout)
		m.startMain(t, "exec 2>/dev/null; ("+rights+") >/main; exec sleep 1000")
		m.await(t, "grep -x end /main")
		m.expect(t, "", "cat /main", want.stdout)
		m.expect(t, "", rights, want.stdout)
		m.expect(t, "", `grep -ls skerry /proc/[0-9]*/comm /proc/1/cwd/../proc/[0-9]*/comm; readlink /proc/1/exe`, "/usr/bin/sleep\n")
	})
}

//skerry:test slow
func TestInstanceStopWaitsOnlyForAMainThatCanReceiveItsSignal(t *testing.T) {
	const ready = `: >/ready; `
	// As tini does, it blocks SIGTERM and waits for it. It is ready when it appears not to block that.
	sigwait := fmt.Sprintf(`(until grep -q 'SigBlk:.0*$' /proc/1/status && [ -e /blocked ]; do sleep 0.01; done; %s) &
		exec perl -e '$set = pack "Q", 1 << 14; syscall %d, 0, $set, 0, 8; mkdir "/blocked"; 1 while ($got = syscall %d, $set, 0, 0, 8) < 0; exit $got'`,
		ready, syscall.SYS_RT_SIGPROCMASK, syscall.SYS_RT_SIGTIMEDWAIT)
	image := instanceImage
	image.Programs = append([]string{"perl"}, image.Programs...)
	for name, tc := range map[string]struct {
		profile supervisor.Profile
		script  string
		code    int
	}{
		"no handler":             {likeDocker, ready + `exec sleep 1000`, 137},
		"a busy shell":           {likeDocker, ready + `while :; do sleep 0; done`, 137},
		"a handler":              {likeDocker, `trap 'sleep 0.1; exit 3' TERM; ` + ready + `sleep 1000 & wait`, 3},
		"sigwait":                {likeDocker, sigwait, 15},
		"not Docker's container": {supervisor.Profile{ProcessOne: supervisor.OneIsMain}, ready + `exec sleep 1000`, 143},
		"under a reaper":         {supervisor.Profile{ProcessOne: supervisor.OneIsReaper, DockerDefaults: true}, ready + `exec sleep 1000`, 143},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, nil)
			m := w.startInstance(t, w.newRoot(t, image, "", false), withProfile(tc.profile))
			m.startMain(t, tc.script)
			m.await(t, "[ -e /ready ]")
			if exit := m.stop(t); exit.Main == nil || exit.Main.Code != tc.code {
				t.Errorf("got %+v, %+v", exit.Main, exit)
			}
		})
	}
}

//skerry:test slow
func TestInstanceMainIgnoresUnhandledSignalsOnlyLikeDocker(t *testing.T) {
	m := newMachine(t, withProfile(likeDocker))
	main := m.startMain(t, `trap 'exit 5' USR2; : >/ready; sleep 1000 & wait`)
	m.await(t, "[ -e /ready ]")
	for _, sig := range []syscall.Signal{syscall.SIGTSTP, syscall.SIGUSR1, syscall.SIGUSR2} {
		if err := main.Signal(t.Context(), sig); err != nil {
			t.Fatal(err)
		}
	}
	if r := main.end(t); r.Code == nil || *r.Code != 5 {
		t.Errorf("%+v", r)
	}

	m = newMachine(t, withProfile(supervisor.Profile{ProcessOne: supervisor.OneIsMain}))
	main = m.startMain(t, `exec sleep 1000`)
	m.await(t, "("+sleepers+") | grep 1000")
	for _, sig := range []syscall.Signal{syscall.SIGWINCH, syscall.SIGUSR1} {
		if err := main.Signal(t.Context(), sig); err != nil {
			t.Fatal(err)
		}
	}
	if r := main.end(t); r.Signal != "SIGUSR1" {
		t.Errorf("%+v", r)
	}
}

func TestInstanceReaperIsLikeDockerInit(t *testing.T) {
	m := newMachine(t, withProfile(supervisor.Profile{ProcessOne: supervisor.OneIsReaper, DockerDefaults: true}))
	main := m.startMain(t, `trap 'exit 7' TERM; echo $PPID; : >/ready; sleep 1000 & wait`)
	m.await(t, "[ -e /ready ]")
	m.expect(t, "", `echo $PPID; echo logged >/proc/1/fd/1; (sleep 3000 & echo $! >/orphan); kill -KILL $(cat /orphan)`, "0\n")
	m.await(t, `[ ! -e /proc/$(cat /orphan) ]`)
	m.launch(t, "kill 1", nil).end(t)
	if r := main.end(t); r.Code == nil || *r.Code != 7 || r.stdout != "1\nlogged\n" {
		t.Errorf("%+v", r)
	}
}

func TestInstanceCommandsLearnWhyTheEndOfMainKilledThem(t *testing.T) {
	m := newMachine(t, withProfile(likeDocker))
	m.startMain(t, `until [ -e /go ]; do sleep 0.01; done; exit 3`)
	if r := m.launch(t, `kill -KILL $$`, nil).end(t); r.Signal != "SIGKILL" {
		t.Errorf("while the main process runs: %+v", r)
	}
	if r := m.launch(t, `: >/go; sleep 1000`, nil).end(t); r.Kind != supervisor.KindCancelled || !strings.Contains(r.Detail, "its main process exited with code 3") {
		t.Errorf("%+v", r)
	}
}

func TestInstanceCommandsKeepTheirGraceTimeBesideProcessOne(t *testing.T) {
	m := newMachine(t, withProfile(likeDocker))
	m.startMain(t, `exec sleep 1000`)
	graceful := m.launch(t, `trap 'sleep 0.2; echo saved; exit' TERM; : >/ready; sleep 2000 & wait`, func(s *supervisor.Spec) { s.MainFirst, s.Grace = true, time.Hour })
	m.await(t, "[ -e /ready ]")
	m.stop(t)
	if r := graceful.end(t); r.stdout != "saved\n" {
		t.Errorf("%+v", r)
	}
}

//skerry:test slow
func TestInstanceCommandsAreNotChildrenOfProcessOne(t *testing.T) {
	perRoot(t, func(t *testing.T, w *world, root layer.Root) {
		m := w.startInstance(t, root, nil)
		const notInit = `[ $PPID -gt 1 ] && echo own`
		m.expect(t, "app", notInit, "own\n")
		if r := m.launch(t, `kill -KILL -1; sleep 0.05; exit 9`, nil).end(t); r.Code == nil || *r.Code != 9 {
			t.Errorf("a command that kills its parent: %+v", r)
		}

		second := w.policy
		second.Workspace, second.Cwd, second.Root, second.Join = "", "/", &Root{Layer: &root}, m.Dir()
		second.Args = []string{"bash", "-c", notInit}
		if r := w.begin(t, second, nil).end(t); r.stdout != "own\n" || r.LeftoverProcesses != 0 {
			t.Errorf("a second sandbox: %+v", r)
		}
		second.Args, second.Profile = []string{"bash", "-c", `echo $$ $PPID; : >/ready; exec sleep 1000`}, likeDocker
		main := w.begin(t, second, func(_ string, s *supervisor.Spec) {
			s.Main = &supervisor.MainStop{Signal: syscall.SIGTERM, Timeout: time.Hour, Planned: true}
		})
		m.await(t, "[ -e /ready ]")
		if exit := m.stop(t); exit.Main == nil || exit.Main.Code != 137 {
			t.Errorf("%+v", exit)
		}
		if r := main.end(t); r.stdout != "1 0\n" {
			t.Errorf("a main process in a second sandbox: %+v", r)
		}
	})
}

//skerry:test slow
func TestInstanceRestrictions(t *testing.T) {
	// A shell forks until that fails, and exits. Its parent counts the other 19 without a fork.
	least := 19
	if os.Getuid() != 0 { // without a cgroup, the host command and fuse-overlayfs count too
		least = 16
	}
	fill := fmt.Sprintf(`sh -c 'while :; do sleep 1000 & done'; set -- /proc/[0-9]*; (($# >= %d && $# <= 19)) && echo as allowed || echo $#`, least)
	perRoot(t, func(t *testing.T, w *world, root layer.Root) {
		profile := likeDocker
		profile.NoNewPrivileges, profile.MaxProcesses = true, 20
		m := w.startInstance(t, root, withProfile(profile))
		m.startMain(t, `exec sleep 1000`)
		m.expect(t, "", `cat /usr/bin/id >/id; chmod 4755 /id; grep NoNewPrivs /proc/self/status /proc/1/status | cut -f2`, "1\n1\n")
		m.expect(t, "app", `/id -u`, "1234\n")
		m.expect(t, "", fill, "as allowed\n")
	})
}
