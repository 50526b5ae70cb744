//go:build bench

package workspaces

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/envmgr/envmgrtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// bareRattler is the tool alone: it solves for a channel and links into a directory.
const bareRattler = `import asyncio, os, pathlib, sys
sys.path.insert(0, sys.argv[1])
import rattler as r
async def main(channel, prefix, specs):
    client = r.Client.from_config(r.Config())
    gateway = r.Gateway(cache_dir=pathlib.Path(prefix + ".cache"), client=client)
    records = await r.solve([channel], specs, gateway=gateway, virtual_packages=r.VirtualPackage.detect())
    await r.install(records, prefix, cache_dir=pathlib.Path(prefix + ".cache/pkgs"), client=client, show_progress=False)
asyncio.run(main(sys.argv[2], sys.argv[3], sys.argv[4:]))
os._exit(0)
`

const (
	benchPackages = 500
	benchRounds   = 5
	bulkMiB       = 1024
)

// TestMeasureEnvironmentInstalls and the next print the figures of docs/develop/benchmarks.md
// that are about environments, for make bench. They judge none.
func TestMeasureEnvironmentInstalls(t *testing.T) { newEnvironmentBench(t).transaction() }

func TestMeasureEnvironmentShipping(t *testing.T) { newEnvironmentBench(t).shipping() }

type environmentBench struct {
	*devtest.Keeper
	t       *testing.T
	channel *envmgrtest.Channel
}

func newEnvironmentBench(t *testing.T) *environmentBench {
	envmgrtest.RequireRattler(t)
	c := envmgrtest.NewChannel(t)
	c.Add(envmgrtest.Package{Name: "r-base", Version: "4.3.1", Binary: true, Files: map[string]string{"bin/R": "#!/bin/sh\necho R version 4.3.1\n"}})
	all := envmgrtest.Package{Name: "all", Version: "1.0"}
	for i := range benchPackages {
		p := envmgrtest.Package{Name: fmt.Sprintf("part%03d", i), Version: "1.0", Files: map[string]string{}}
		for f := range 4 {
			p.Files[fmt.Sprintf("share/%s/%d", p.Name, f)] = strings.Repeat(p.Name+"\n", 100<<(2*f))
		}
		c.Add(p)
		all.Depends = append(all.Depends, p.Name)
	}
	random := func(name string, mib int) envmgrtest.Package {
		return envmgrtest.Package{Name: name, Version: "1.0", Files: map[string]string{"bin/." + name + "-post-link.sh": fmt.Sprintf(
			"#!/bin/sh\nset -e\nmkdir -p $PREFIX/share/%[1]s\nhead -c %[2]dM /dev/urandom | split -a 4 -b 1M - $PREFIX/share/%[1]s/\n", name, mib)}}
	}
	c.Add(all, random("bulk", bulkMiB), random("more", bulkMiB/100))
	a := devtest.NewApart(t, "")
	more := "environments: {rattler: " + envmgrtest.RattlerDir + ", allow_channels: ['" + c.URL + "']}\nsandbox: {read_only: [" + filepath.Dir(envmgrtest.RattlerDir) + "]}\n"
	a.More = map[string]string{"one": more, "two": more}
	for _, name := range []string{"one", "two"} {
		a.Node(name)
		a.Up(name)
	}
	return &environmentBench{a.Keeper("ada"), t, c}
}

func (b *environmentBench) create(name string) string {
	res, err := b.Env.CreateEnvironment(b.t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Runner: "one", Name: name, Language: "r", Manager: "conda", Channels: []string{b.channel.URL}}))
	if err != nil {
		b.t.Fatal(err)
	}
	b.Ended(res.Msg.GetRevision())
	return res.Msg.GetEnvironment().GetId()
}

func (b *environmentBench) install(env, name string) *skerryv1.EnvironmentRevision {
	res, err := b.Env.InstallPackages(b.t.Context(), connect.NewRequest(&skerryv1.InstallPackagesRequest{EnvironmentId: env, Packages: []string{name}, Channels: []string{b.channel.URL}}))
	if err != nil {
		b.t.Fatal(err)
	}
	return b.Ended(res.Msg.GetRevision())
}

// transaction compares an install with the bare tool's, in turn.
func (b *environmentBench) transaction() {
	var ours, bare, heads []time.Duration
	for round := range benchRounds {
		env := b.create(fmt.Sprint("round ", round))
		began := time.Now()
		rev := b.install(env, "all")
		ours = append(ours, time.Since(began))

		began = time.Now()
		out, err := exec.CommandContext(b.t.Context(), "/usr/bin/python3", "-I", "-c", bareRattler, envmgrtest.RattlerDir, b.channel.URL, filepath.Join(b.t.TempDir(), "bare"), "r-base", "all").CombinedOutput()
		if err != nil {
			b.t.Fatalf("%v: %s", err, out)
		}
		bare = append(bare, time.Since(began))

		list, err := b.Env.ListRevisions(b.t.Context(), connect.NewRequest(&skerryv1.ListRevisionsRequest{EnvironmentId: env}))
		if err != nil {
			b.t.Fatal(err)
		}
		for i := range 10 {
			id := []string{list.Msg.GetRevisions()[1].GetId(), rev.GetId()}[i%2]
			began = time.Now()
			if _, err := b.Env.RollbackEnvironment(b.t.Context(), connect.NewRequest(&skerryv1.RollbackEnvironmentRequest{EnvironmentId: env, RevisionId: id})); err != nil {
				b.t.Fatal(err)
			}
			heads = append(heads, time.Since(began))
		}
	}

	fmt.Printf("install of %d packages, p50 of %d: %.2f s, the bare tool %.2f s: %+.0f %%, %+.2f s (budget: 15 %% or 2 s more)\n", benchPackages, benchRounds, devtest.Middle(ours).Seconds(), devtest.Middle(bare).Seconds(),
		100*(devtest.Middle(ours).Seconds()/devtest.Middle(bare).Seconds()-1), (devtest.Middle(ours) - devtest.Middle(bare)).Seconds())
	fmt.Printf("head switched by a rollback, p50 of %d: %d ms, longest %d ms (budget 100 ms)\n", len(heads), devtest.Middle(heads).Milliseconds(), slices.Max(heads).Milliseconds())
}

// shipping moves a large environment, the same again, and one with a little more.
func (b *environmentBench) shipping() {
	env := b.create("bulk")
	ship := func(what string) *skerryv1.EnvironmentRevision {
		began := time.Now()
		res, err := b.Env.ShipEnvironment(b.t.Context(), connect.NewRequest(&skerryv1.ShipEnvironmentRequest{EnvironmentId: env, Runner: "two"}))
		if err != nil {
			b.t.Fatal(err)
		}
		rev := b.Ended(res.Msg.GetRevision())
		fmt.Printf("shipped %s: %.2f s, %.1f MiB moved of %.0f\n", what, time.Since(began).Seconds(), float64(rev.GetShippedBytes())/(1<<20), float64(rev.GetBytes())/(1<<20))
		return rev
	}
	b.install(env, "bulk")
	ship("at first")
	ship("again (budget 1 s)")
	b.install(env, "more")
	ship("with 1 % more (budget: 3 % of the bytes)")
}
