package runnerd

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/envmgr"
	"skerry.internal/sandbox/sandboxtest"
)

// installScripts is a manager whose packages are shell scripts.
type installScripts struct{ shell }

func (installScripts) Name() string { return "conda" }

func (installScripts) Plan(_ context.Context, _ envmgr.Environment, rev envmgr.Revision, parent *envmgr.Revision) ([]envmgr.Step, error) {
	const result = "\necho '{}' >/workspace/result.json"
	script := strings.Join(rev.Change.Packages, "\n")
	if lock := rev.Change.Lock; lock != nil {
		script = "echo " + lock.Layers[0].Packages[0].Name + " >/opt/env/file"
	}
	steps := []envmgr.Step{
		{Name: "install", WritesPrefix: true, KeepsIndex: true, Timeout: time.Minute, Argv: []string{"sh", "-ec", script + result}},
		{Name: "check", Timeout: time.Minute, Argv: []string{"sh", "-c", "echo check >>/opt/env/file" + result}},
	}
	if script == "" && parent != nil {
		return steps[1:], nil
	}
	return steps, nil
}

type scriptHost struct {
	*environmentHost
	stop func() error
}

var otherAgent = envmgr.Caller{Agent: "other"}

func openScriptHost(t *testing.T, change func(*Environments)) scriptHost {
	t.Helper()
	return openScriptHostAt(t, t.TempDir(), change, nil)
}

func openScriptHostAt(t *testing.T, dir string, change func(*Environments), step func(string)) scriptHost {
	t.Helper()
	sandboxtest.RequireBwrap(t)
	cfg := DefaultConfig()
	cfg.DataDir, cfg.Name, cfg.Sandbox.Shim = filepath.Join(dir, "data"), "node1", shimBinary
	change(&cfg.Environments)
	d, err := New(t.Context(), cfg, Deps{Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry(), Step: step, managers: []envmgr.Manager{installScripts{}}})
	if err != nil {
		t.Fatal(err)
	}
	d.exec.ReleaseQueue() // as a coordinator does when it connects
	stop := sync.OnceValue(d.Close)
	t.Cleanup(func() { _ = stop() })
	if err := d.cluster.Claim.Attach(t.Context(), "cl_test", 7); err != nil {
		t.Fatal(err)
	}
	return scriptHost{&environmentHost{Daemon: d, t: t, agents: map[string]string{}}, stop}
}

func (h scriptHost) build(c envmgr.Caller, req envmgr.CreateRequest, script ...string) envmgr.Revision {
	h.t.Helper()
	req.Language, req.Packages = envmgr.Python, script
	_, rev, err := h.environment.Service.Create(h.t.Context(), c, req)
	if err != nil {
		h.t.Fatal(err)
	}
	return h.ready(rev)
}

func (h scriptHost) install(into envmgr.Revision, script string) envmgr.Revision {
	h.t.Helper()
	_, rev, err := h.environment.Service.Change(h.t.Context(), envmgr.Caller{Agent: into.Agent}, envmgr.ChangeRequest{Environment: into.Environment, Operation: envmgr.OpInstall, Packages: []string{script}})
	if err != nil {
		h.t.Fatal(err)
	}
	return h.await(rev)
}

// file checks the content of a file in a head.
func (h scriptHost) file(rev envmgr.Revision, name, want string) os.FileInfo {
	h.t.Helper()
	path := filepath.Join(h.environment.Prefixes.Path(rev.ID), name)
	if got, err := os.ReadFile(path); err != nil || string(got) != want+"\n" {
		h.t.Fatalf("%s is %q, want %q: %v %+v", name, got, want, err, rev.Failure)
	}
	info, err := os.Stat(path)
	if err != nil {
		h.t.Fatal(err)
	}
	return info
}

//skerry:test slow
func TestInstallScriptsCannotChangeSharedFiles(t *testing.T) {
	t.Parallel()
	h := openScriptHost(t, func(*Environments) {})
	const files = "echo good >/opt/env/file; echo same >/opt/env/same"
	first, other := h.build(ada, envmgr.CreateRequest{Name: "e"}, files), h.build(otherAgent, envmgr.CreateRequest{Name: "e"}, files)
	derived := h.build(ada, envmgr.CreateRequest{Name: "derived", Base: first.Environment})
	for _, rev := range []envmgr.Revision{derived, first} { // without and with a build tree
		if !os.SameFile(h.file(rev, "file", "good"), h.file(other, "file", "good")) {
			t.Error("equal files are not shared")
		}
		next := h.install(rev, "echo evil >/opt/env/file; chmod 700 /opt/env/file")
		h.file(next, "file", "evil")
		if !os.SameFile(h.file(next, "same", "same"), h.file(other, "same", "same")) || h.file(other, "file", "good").Mode() != 0o644 {
			t.Error("the change copied or altered a shared file")
		}
		if failed := h.install(rev, "echo evil >/opt/env/same; echo '{}' >result.json; false"); failed.State != envmgr.Failed {
			t.Fatalf("state %s", failed.State)
		}
		h.file(h.install(rev, "true"), "same", "same")
		if _, err := h.environment.Service.Rollback(t.Context(), ada, rev.Environment, rev.ID); err != nil {
			t.Fatal(err)
		}
		if err := h.environment.Prefixes.Hide(t.Context(), rev); err != nil { // as a slow Collect would
			t.Fatal(err)
		}
		h.file(rev, "file", "good")
		h.file(h.install(rev, "true"), "file", "good")
	}
}

//skerry:test slow
func TestBuildTreeIsReused(t *testing.T) {
	t.Parallel()
	h := openScriptHost(t, func(e *Environments) { e.BuildCache = 1 })
	const identity = `$(stat -c '%i %z' /opt/env/file)`
	rev := h.build(ada, envmgr.CreateRequest{Name: "e"}, `mkdir index; echo a >/opt/env/file; echo "`+identity+`" >index/id`)
	if failed := h.install(rev, `echo '{}' >result.json; false`); failed.State != envmgr.Failed {
		t.Fatalf("state %s", failed.State)
	}
	h.ready(h.install(rev, `test "$(cat index/id)" = "`+identity+`"`))
	h.build(ada, envmgr.CreateRequest{Name: "evicts"}, "test ! -e index")
	h.file(h.install(rev, "test ! -e index"), "file", "a")
}

//skerry:test slow
func TestReadOnlyPrefixCanBeChanged(t *testing.T) {
	t.Parallel()
	h := openScriptHost(t, func(*Environments) {})
	first := h.build(ada, envmgr.CreateRequest{Name: "e"}, "mkdir /opt/env/lib; touch /opt/env/lib/history; chmod -R a-w /opt/env")
	for _, rev := range []envmgr.Revision{h.build(ada, envmgr.CreateRequest{Name: "derived", Base: first.Environment}), first} {
		h.file(h.install(rev, "cd /opt/env; touch new lib/new; echo more >>lib/history"), "lib/history", "more")
	}
}

//skerry:test slow
func TestInstallScriptsCannotPoisonArchives(t *testing.T) {
	t.Parallel()
	h := openScriptHost(t, func(e *Environments) { e.ArchiveCache = 1000 })
	sum := func(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text+"\n"))) }
	good, secret := envmgr.ArchivesDir+"/"+sum("good"), filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	rev := h.build(ada, envmgr.CreateRequest{Name: "e"}, "mkdir downloads; echo good >downloads/p.conda")
	h.ready(h.install(rev, "echo evil | tee "+good+" || true; mkdir downloads; cd downloads; echo evil >"+sum("good")+"; echo evil >"+sum("later")+
		"; mkfifo fifo; seq 1000 >large; ln -s "+secret+" link"))
	h.ready(h.install(rev, "ln -s "+filepath.Dir(secret)+" downloads"))
	h.file(h.build(otherAgent, envmgr.CreateRequest{Name: "e"}, "cp "+good+" /opt/env/file"), "file", "good")
	if cached, err := os.ReadDir(h.environment.Prefixes.Archives()); err != nil || len(cached) != 2 {
		t.Errorf("want only the digests of good and evil: %v %v", cached, err)
	}
	h.ready(h.install(rev, "mkdir downloads; head -c 999 /dev/zero >downloads/p"))
	h.ready(h.install(rev, "test ! -e "+good))
}

func TestPrefixCacheStaysOutOfTheRevision(t *testing.T) {
	t.Parallel()
	h := openScriptHost(t, func(*Environments) {})
	const cache = "/opt/env/$SKERRY_PREFIX_CACHE"
	cached := func(text string) string {
		return fmt.Sprintf("%s/%x", envmgr.ArchivesDir, sha256.Sum256([]byte(text+"\n")))
	}
	host := t.TempDir()
	if err := errors.Join(os.Mkdir(host+"/downloads", 0o700), os.WriteFile(host+"/downloads/p", []byte("secret\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	rev := h.build(ada, envmgr.CreateRequest{Name: "e"}, "mkdir -p "+cache+"/downloads; echo good >"+cache+"/downloads/p")
	if rev.Files != 0 {
		t.Errorf("the revision has %d files", rev.Files)
	}
	h.ready(h.install(rev, "test -e "+cached("good")+"; test ! -e "+cache+"; ln -s "+host+" "+cache))
	h.ready(h.install(rev, "test ! -e "+cached("secret")+"; test ! -L "+cache))
	if _, err := os.Stat(host + "/downloads/p"); err != nil {
		t.Error(err)
	}
}

//skerry:test slow
func TestSameLockIsBuiltOnce(t *testing.T) {
	t.Parallel()
	h := openScriptHost(t, func(*Environments) {})
	request := func(name, sum string) envmgr.CreateRequest {
		return envmgr.CreateRequest{Name: name, Lock: &envmgr.Lock{Format: 1, Language: envmgr.Python,
			Layers: []envmgr.Layer{{Manager: "conda", Packages: []envmgr.Package{{Name: name, Version: "1", Manager: "conda", SHA256: sum}}}}}}
	}
	for name, c := range map[string]struct {
		first, second string
		steps         int
	}{"same": {"aa", "aa", 0}, "different": {"aa", "bb", 2}, "unpinned": {"", "", 2}} {
		first := h.build(ada, request(name, c.first))
		h.ready(h.install(first, "echo evil >/opt/env/file"))
		second := h.build(otherAgent, request(name, c.second))
		if h.file(second, "file", name); len(second.Steps) != c.steps || second.Files != 1 {
			t.Errorf("%s: %d steps, %d files", name, len(second.Steps), second.Files)
		}
	}
}
