package runnerd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/envmgr"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/sandbox/sandboxtest"
)

// shell is a manager whose steps are scripts: "packages" are lines that they add
// to a file of the prefix. A new prefix is large enough for an interim tree.
type shell struct{}

func (shell) Name() string                                                     { return "shell" }
func (shell) Languages() []envmgr.Language                                     { return []envmgr.Language{envmgr.Python} }
func (shell) Available(context.Context) error                                  { return nil }
func (shell) CheckLocked(string, []envmgr.Package) error                       { return nil }
func (shell) Check(_ string, p []string, _ envmgr.Operation) ([]string, error) { return p, nil }
func (shell) Sources(context.Context, envmgr.Change) (envmgr.Sources, error) {
	return envmgr.Sources{}, nil
}

func (shell) Plan(_ context.Context, _ envmgr.Environment, rev envmgr.Revision, _ *envmgr.Revision) ([]envmgr.Step, error) {
	add := strings.Join(rev.Change.Packages, " ")
	return []envmgr.Step{
		{Name: "install", WritesPrefix: true, Timeout: time.Minute, Argv: []string{"sh", "-c", "truncate -s 32M /opt/env/large && echo '" + string(rev.Operation) + " " + add + "' >> /opt/env/log && echo '{}' > result.json"}},
		{Name: "check", Timeout: time.Minute, Argv: []string{"sh", "-c", `test ! -w /opt/env && printf '{"packages":[{"manager":"shell","name":"lines","version":"%s"}]}' $(wc -l < /opt/env/log) > result.json`}},
	}, nil
}

// askEnvironment makes an environment and changes it, under a key each.
func (r *faultReport) askEnvironment(ctx context.Context, d *Daemon) error {
	if err := d.cluster.Claim.Attach(ctx, "cl_test", 7); err != nil {
		return err
	}
	env, made, err := d.environment.Service.Create(ctx, ada, envmgr.CreateRequest{Name: "science", Language: envmgr.Python, Key: "make"})
	if err != nil {
		return err
	}
	_, changed, err := d.environment.Service.Change(ctx, ada, envmgr.ChangeRequest{Environment: env.ID, Operation: envmgr.OpInstall, Packages: []string{"one"}, Key: "change"})
	if err != nil {
		return err
	}
	for _, rev := range []envmgr.Revision{made, changed} {
		for rev.State == envmgr.Building {
			if _, rev, err = d.environment.Service.Await(ctx, ada, rev.ID, time.Second); err != nil {
				return err
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
	}
	if err := d.environment.Service.Collect(ctx); err != nil {
		return err
	}
	env, r.Revisions, err = d.environment.Service.History(ctx, ada, env.ID)
	if err != nil {
		return err
	}
	log, err := os.ReadFile(filepath.Join(d.environment.Prefixes.Path(env.Head), "log"))
	r.Ran, r.Head = string(log), env.Head
	if err != nil {
		return err
	}
	dirs, err := filepath.Glob(filepath.Join(d.cfg.DataDir, "environments", "*", "*"))
	for _, dir := range dirs {
		if name := filepath.Base(dir); name == "tree" || name == "interim" || name == "staged" || name == "scratch" {
			r.Kept = append(r.Kept, strings.TrimPrefix(dir, filepath.Join(d.cfg.DataDir, "environments")+"/"))
		}
	}
	return err
}

// F34, I3: whatever step of a change the daemon is killed at, and the next
// daemon at whatever step of taking it up again, each step runs once, the
// revision becomes the head whole, and nothing is left behind.
//
//skerry:test slow norace
func TestF34ChangeKilledAtEveryStep(t *testing.T) {
	t.Parallel()
	sandboxtest.RequireBwrap(t)
	f := faultyDaemon{faultBuildEnv + "=1"}
	whole := faultDir(t)
	f.at(t, whole, 0)
	report := readReport(t, whole)
	checkChange(t, report, "no crash")
	if !slices.Contains(report.Steps, "shared copy written") {
		t.Errorf("no revision had an interim tree: %v", report.Steps)
	}
	// Steps repeat. The quick run crashes at the last one of each name.
	chosen := func(step int) bool {
		return suitetest.Long() || !slices.Contains(report.Steps[step:], report.Steps[step-1])
	}
	eachStep(t, len(report.Steps), chosen, func(t *testing.T, first int) {
		steps := []int{first}
		if first%4 == 0 { // and the next daemon at a step that varies with the first
			steps = append(steps, 1+first*7%23)
		}
		r, when := f.killAt(t, steps...)
		checkChange(t, r, fmt.Sprintf("crash at step %d (%s), %s", first, report.Steps[first-1], when))
	})
}

func checkChange(t *testing.T, r faultReport, when string) {
	t.Helper()
	if r.Ran != "create \ninstall one\n" {
		t.Errorf("ran %q: %s", r.Ran, when)
	}
	if len(r.Revisions) != 2 || r.Revisions[0].ID != r.Head || r.Revisions[0].Parent != r.Revisions[1].ID {
		t.Fatalf("revisions %+v, head %s: %s", r.Revisions, r.Head, when)
	}
	for i, rev := range r.Revisions {
		if rev.State != envmgr.Ready || len(rev.Packages) != 1 || rev.Packages[0].Version != fmt.Sprint(2-i) || rev.Digest == "" || len(rev.Steps) != 2 {
			t.Errorf("revision %d: %+v %+v: %s", rev.Number, rev, rev.Failure, when)
		}
	}
	if len(r.Kept) != 1 || r.Kept[0] != r.Head+"/tree" {
		t.Errorf("directories %v, head %s: %s", r.Kept, r.Head, when)
	}
}
