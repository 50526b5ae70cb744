package runnerd

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"skerry.internal/envmgr"
	"skerry.internal/internal/testkit/waittest"
)

// largeInstall is large enough for an interim tree.
const largeInstall = "cd /opt/env; truncate -s 40M large; echo good >file; chmod 600 file"

// openHeldHost returns a host that writes no shared copy in the background before release.
func openHeldHost(t *testing.T, dir string) (h scriptHost, release func()) {
	t.Helper()
	held := make(chan struct{})
	h = openScriptHostAt(t, dir, func(*Environments) {}, func(step string) {
		if step == "interim tree shown" {
			<-held
		}
	})
	release = sync.OnceFunc(func() { close(held) })
	t.Cleanup(release)
	return h, release
}

func (h scriptHost) untilRemoved(dir string) {
	h.t.Helper()
	waittest.Until(h.t, dir+" is removed", func() bool {
		_, err := os.Lstat(dir)
		return errors.Is(err, os.ErrNotExist)
	})
}

// startReader starts a command that prints the prefix's file, and again when finish is called.
func (h scriptHost) startReader(rev envmgr.Revision) (finish func(scriptHost) string) {
	h.t.Helper()
	id := h.start("ada", rev.ID, 1, "echo evil >/opt/env/file; cat /opt/env/file; until [ -e go ]; do sleep 0.02; done; cat /opt/env/file")
	waittest.Until(h.t, "the command runs", func() bool { return h.find("ada", id).GetStdout().GetText() != "" })
	signal := h.files.Workspaces.Open(h.agents["ada"]).Tree() + "/go"
	return func(h scriptHost) string {
		if err := os.WriteFile(signal, nil, 0o600); err != nil {
			h.t.Fatal(err)
		}
		return h.ended("ada", id).GetStdout().GetText()
	}
}

//skerry:test slow
func TestF35CommandsKeepTheirInterimTree(t *testing.T) {
	t.Parallel()
	h, release := openHeldHost(t, t.TempDir())
	first := h.build(ada, envmgr.CreateRequest{Name: "e"}, largeInstall)
	interim, private := h.environment.Prefixes.Path(first.ID), h.file(first, "file", "good")
	other := h.build(otherAgent, envmgr.CreateRequest{Name: "e"}, "echo good >/opt/env/file")
	if filepath.Base(interim) != "interim" || private.Mode() != 0o644 || os.SameFile(private, h.file(other, "file", "good")) {
		t.Fatalf("%s has mode %v, or is shared", interim, private.Mode())
	}
	finish := h.startReader(first)
	release()
	h.file(h.install(first, "echo changed >/opt/env/file"), "file", "changed")
	if !os.SameFile(h.file(first, "file", "good"), h.file(other, "file", "good")) {
		t.Error("later commands do not get the shared copy")
	}
	if got := finish(h); got != "good\ngood\n" {
		t.Errorf("the command read %q", got)
	}
	h.untilRemoved(interim)
}

//skerry:test slow
func TestInterimTreeOfABaseIsReadOnlyForAll(t *testing.T) {
	t.Parallel()
	h, _ := openHeldHost(t, t.TempDir())
	base := h.build(envmgr.Caller{Agent: "root", Admin: true}, envmgr.CreateRequest{Name: "base", Shared: true}, largeInstall)
	derived := h.build(otherAgent, envmgr.CreateRequest{Name: "e", Base: base.Environment}, "echo evil >/opt/env/file")
	h.file(derived, "file", "evil")
	if got := h.startReader(base)(h); got != "good\ngood\n" || filepath.Base(h.environment.Prefixes.Path(base.ID)) != "interim" {
		t.Errorf("the command read %q in %s", got, h.environment.Prefixes.Path(base.ID))
	}
}

func TestInterimTreeBecomesTheBuildTree(t *testing.T) {
	t.Parallel()
	h := openScriptHost(t, func(*Environments) {})
	const identity = `$(stat -c '%i %z' /opt/env/large)`
	rev := h.build(ada, envmgr.CreateRequest{Name: "e"}, "("+largeInstall+`); mkdir index; echo "`+identity+`" >index/id`)
	h.ready(h.install(rev, `test "$(cat index/id)" = "`+identity+`"`))
}

// A power loss can damage an interim tree, and a restart must leave it to its commands.
//
//skerry:test slow
func TestInterimTreeIsNotShownAfterARestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	h, release := openHeldHost(t, dir)
	rev := h.build(ada, envmgr.CreateRequest{Name: "e"}, largeInstall)
	interim, finish, agents := h.environment.Prefixes.Path(rev.ID), h.startReader(rev), h.agents
	release()
	if err := errors.Join(h.stop(), os.RemoveAll(filepath.Dir(interim)+"/tree"), os.WriteFile(interim+"/file", []byte("damaged\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	h, _ = openHeldHost(t, dir)
	h.agents = agents
	if err := h.environment.Prefixes.ShowByID(t.Context(), rev.ID); err != nil {
		t.Fatal(err)
	}
	h.file(rev, "file", "good")
	if got := finish(h); got != "good\ndamaged\n" {
		t.Errorf("the running command read %q", got)
	}
	h.untilRemoved(interim)
	h.file(h.install(rev, "true"), "file", "good")
}

func TestInterimTreeIsDeletedWithItsEnvironment(t *testing.T) {
	t.Parallel()
	h, release := openHeldHost(t, t.TempDir())
	rev := h.build(ada, envmgr.CreateRequest{Name: "e"}, largeInstall)
	interim := h.environment.Prefixes.Path(rev.ID)
	release()
	if err := h.environment.Service.Delete(t.Context(), ada, rev.Environment); err != nil {
		t.Fatal(err)
	}
	h.untilRemoved(filepath.Dir(interim))
}
