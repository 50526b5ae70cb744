package sitecheck

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// canary is a file in the workspace. It has the agent's name.
const canary = "canary"

// command creates the agent and its workspace, and so gets a pool its pilot.
func (t *trial) command(ctx context.Context) (_ string, err error) {
	if t.home = t.target.name; t.target.pool != nil {
		peers := t.site.peers("")
		i := slices.IndexFunc(peers, (*skerryv1.Runner).GetStorageOnly)
		if i < 0 {
			return "", t.site.noStorage()
		}
		t.home = peers[i].Name
	}
	if t.token, err = t.mint(ctx, &skerryv1.CreateTokenRequest{}); err != nil {
		return "", err
	}
	ctx = t.as(ctx)
	if err := t.write(ctx, t.home, "input", []byte(t.name)); err != nil {
		return "", err
	}
	e, err := t.try(ctx, "cat input >"+canary, nil)
	if err != nil {
		return "", err
	}
	t.workspace = e.Workspace
	unknown := t.learnHost(ctx, e.Runner)
	if err := cmp.Or(succeeded(e), unknown); err != nil {
		return "", err
	}
	data, err := t.download(ctx, canary)
	if err == nil && string(data) != t.name {
		err = Failed.because("check the disk of the runner's data_dir", "a committed file has %.100q instead of %q", data, t.name)
	}
	if err != nil {
		return "", err
	}
	return "a command on " + e.Runner + " read a file and committed another", t.ownProgram(ctx)
}

// noStorage says why no storage runner accepts a new workspace.
func (s site) noStorage() error {
	for _, r := range s.runners {
		if r.StorageOnly && r.LaunchProblem != "" {
			return Failed.because("check the disk of its data_dir; see skerry status", "storage runner %s takes no work: %s", r.Name, r.LaunchProblem)
		}
	}
	return Failed.because("start a runnerd with storage_only; see skerry runner list", "a pool needs a storage runner, and none is available")
}

// runOwnProgram prints the workspace's mount options if a script there cannot run.
const runOwnProgram = `echo '#!/bin/bash' >program; chmod +x program; ./program && exit
while read -r _ _ _ _ point options _; do [ "$point" != "$PWD" ] || echo ",$options,"; done </proc/self/mountinfo; exit 1`

func (t *trial) ownProgram(ctx context.Context) error {
	e, err := t.try(ctx, runOwnProgram, nil)
	if err != nil {
		return err
	}
	if !strings.Contains(stdout(e), ",noexec,") {
		return succeeded(e)
	}
	dir := "the runner's data_dir"
	if t.target.pool != nil {
		dir = "the pool's scratch directory"
	}
	return Failed.because("choose a directory on another file system, or mount this one with exec", "%s is mounted noexec, so a script in the workspace cannot run on %s", dir, e.Runner)
}

func (t *trial) learnHost(ctx context.Context, name string) error {
	res, err := instanceio.Call(asAdmin(ctx), t.api.Runners.ListRunners, &skerryv1.ListRunnersRequest{Runner: name})
	for _, r := range res.GetRunners() {
		if r.Name == name && !r.StorageOnly {
			t.host = r
			return nil
		}
	}
	return cmp.Or(err, NotRun.because(runAgain, "runner %s has left", name))
}

// runnerConfig has the keys that distinguish a feature that is off from a broken one.
type runnerConfig struct {
	Environments struct{ Enabled bool }
	Instances    struct{ Max int }
	Network      struct {
		Policies map[string]struct{ Host bool }
	}
}

// doctor reads the probes that the runner made at its start, and its present problems.
func (t *trial) doctor(ctx context.Context) (string, error) {
	if err := t.learnHost(ctx, t.host.Name); err != nil {
		return "", err
	}
	daemons := skerryv1connect.NewDaemonServiceClient(t.api.Connection())
	res, err := instanceio.Call(asAdmin(ctx), daemons.GetDiagnostics, &skerryv1.GetDiagnosticsRequest{Name: "runner/" + t.host.Name})
	if err != nil {
		return "", err
	}
	if yaml.Unmarshal([]byte(res.Files["config.yaml"]), &t.config) != nil {
		t.config = nil
	}
	t.doctorText = res.Files["doctor.txt"]
	var notes strings.Builder
	for line := range strings.SplitSeq(t.doctorText, "\n") {
		if word, _, _ := strings.Cut(line, " "); line != "" && slices.Contains([]string{"MISSING", "CANNOT", "WARNING", ""}, word) {
			notes.WriteString("\n" + line)
		}
	}
	switch r := t.host; {
	case r.LaunchProblem != "" || r.Tier == "none":
		return "", Failed.because("", "%s%s", cmp.Or(r.LaunchProblem, "the host can make no sandbox"), &notes)
	case r.Damage != "":
		return "", Failed.because("check the disk of the runner's data_dir", "%s", r.Damage)
	case r.VersionSkew != "":
		return "", Failed.because("upgrade the older daemon", "%s", r.VersionSkew)
	case t.doctorText == "":
		return "", NotRun.because("", "the runner sent no report: %s", res.Daemon.GetProblem())
	}
	return "the host has what a sandbox requires" + notes.String(), nil
}

const (
	// allocate takes a buffer of a size, and fills it.
	allocate = "exec dd if=/dev/zero of=/dev/null count=1 iflag=fullblock bs="
	// keepFilling holds the buffer for long enough that a runner without cgroups measures it.
	keepFilling = " count=40"
	showLimits  = `echo "$(env -u OMP_NUM_THREADS nproc) CPU, $(($(stat -fc '%b*%S' /dev/shm) >> 20)) MiB of /dev/shm"; `
)

func (t *trial) limits(ctx context.Context) (string, error) {
	limited := func() *skerryv1.RunOptions {
		return &skerryv1.RunOptions{Memory: "128MiB", Shm: "8MiB", Cpus: min(1, cmp.Or(t.host.Capacity.GetMaxCpus(), 1))}
	}
	if err := t.expect(ctx, showLimits+allocate+"16M", limited(), "1 CPU, 8 MiB of /dev/shm"); err != nil {
		return "", err
	}
	e, err := t.try(ctx, "export LC_ALL=C; "+allocate+"256M"+keepFilling, limited())
	if err != nil {
		return "", err
	}
	scope := "of a command"
	if e.Verdict.GetKind() != skerryv1.VerdictOOMKilled {
		if scope = "of each process"; !strings.Contains(e.Stderr.GetText(), "memory") {
			return "", cmp.Or(succeeded(e), Failed.because("", "a command with a limit of 128 MiB used 256 MiB of memory or swap"))
		}
	}
	if e, err = t.try(ctx, "exec sleep 60", &skerryv1.RunOptions{TimeoutS: 1}); err != nil {
		return "", err
	}
	if e.Verdict.GetKind() != skerryv1.VerdictTimedOut {
		return "", cmp.Or(succeeded(e), Failed.because("", "a command with a time limit of 1 s ran for 60 s"))
	}
	return "time, CPU count, /dev/shm and the memory " + scope + " are limited", nil
}
