package acceptance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"skerry.internal/npu"
	"skerry.internal/npu/manifest"
	"skerry.internal/runnerd/devices"
	"skerry.internal/sandbox"
)

// Frameworks are the values of Run.Framework.
var Frameworks = []string{"torch_npu", "mindspore", "torch"}

// reportThenErrors appends the end of a failed command's stderr to its stdout.
const reportThenErrors = `"$@" 2>"$TMPDIR/stderr" || { status=$?; tail -n 40 "$TMPDIR/stderr"; exit $status; }`

// smokeTest runs the built-in workload on a lease. A step is returned with its failure.
func (r Run) smokeTest(ctx context.Context, d npu.Driver, lease []npu.Device) (string, *step, error) {
	needs, err := d.Needs(lease)
	if err != nil {
		return "", nil, err
	}
	catalogue, err := manifest.Load("", manifest.Options{})
	if err != nil {
		return "", nil, err
	}
	w, policy := catalogue.Workload("npu.smoke_test"), r.Policy
	policy.ReadOnly = slices.Clone(policy.ReadOnly)
	for name := range w.Files {
		policy.ReadOnly = append(policy.ReadOnly, sandbox.Bind{Source: filepath.Join(r.Dir, name), Target: manifest.FileDir + "/" + name})
	}
	if policy.Args, policy.Env, err = r.smokeCommand(w, len(lease), r.Dir, manifest.FileDir); err != nil {
		return "", nil, err
	}
	if err := errors.Join(devices.Give(r.Host, &policy, needs), r.awaitRelease(ctx, d, lease)); err != nil {
		return "", nil, err
	}
	out, err := r.try(ctx, policy, w.TimeLimit)
	if err == nil {
		return out, nil, nil
	}
	return out, &step{lease: lease, policy: r.Policy, limit: w.TimeLimit, onHost: func(dir string) ([]string, error) {
		host := r
		if r.Host.Image(r.Policy) != "" { // the interpreter and its framework are the image's
			host.Python, host.Framework = "python3", ""
		}
		argv, _, err := host.smokeCommand(w, len(lease), dir, dir)
		return argv, err
	}}, err
}

// smokeCommand writes the workload's files to dir, which the command sees as shownAs.
func (r Run) smokeCommand(w *manifest.Workload, n int, dir, shownAs string) ([]string, map[string]string, error) {
	for name, content := range w.Files {
		if err := writePublic(filepath.Join(dir, name), string(content)); err != nil {
			return nil, nil, err
		}
	}
	run := manifest.Run{Python: r.Python, Workspace: sandbox.WorkspaceDir, Files: shownAs}
	for i := range n {
		run.Devices = append(run.Devices, i)
	}
	argv, env, err := w.Command(run)
	if r.Framework != "" {
		argv = append(argv, "--framework", r.Framework)
	}
	return append([]string{"/bin/bash", "-c", reportThenErrors, "bash"}, argv...), env, err
}

// try returns a sandboxed command's output, and an error unless it exits with 0.
func (r Run) try(ctx context.Context, policy sandbox.Policy, limit time.Duration) (string, error) {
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

// Installation returns the host directories that an interpreter needs beside the
// system's: its environment, and the installation that a virtual environment links to.
func Installation(python string) (dirs []string, err error) {
	if _, err := os.Stat(python); err != nil {
		return nil, err
	}
	for range 40 { // as many links as the kernel follows
		prefix := filepath.Dir(filepath.Dir(python))
		resolved, _ := filepath.EvalSymlinks(prefix)
		for _, dir := range []string{prefix, resolved} {
			if dir != "" && !strings.HasPrefix(dir+"/", "/usr/") && sandbox.OwnPlace(dir) == "" && !slices.Contains(dirs, dir) {
				dirs = append(dirs, dir)
			}
		}
		target, _ := os.Readlink(python)
		if target == "" {
			break
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(python), target)
		}
		python = target
	}
	return dirs, nil
}
