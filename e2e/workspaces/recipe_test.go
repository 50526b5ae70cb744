package workspaces

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
)

func captured(t *testing.T, text, pattern string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		t.Fatalf("no %s in:\n%s", pattern, text)
	}
	return match[1]
}

//skerry:test quick
func TestArtifactIsRerunAfterItsHistoryExpires(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, ann := d.Agent("ann")
	c.Sh(t, "mkdir lab; echo 3 > lab/data")
	const fit = `echo "$SEED $(cat data)" > "$1"; echo "${KEY-}" > keyed; date +%s%N > clock`
	d.Prints(ann, `--record-env: "SEDE" is not a variable`, "sh", "--env", "SEED=42", "--record-env", "SEDE", "true")
	d.Prints(ann, "^$", "sh", "--cwd", "lab", "--env", "SEED=42", "--env", "KEY=hunter2", "--record-env", "SEED", fit, "fit")
	d.Prints(ann, `^skerry: note: the recipe of lab/fit lacks the values of KEY,.*\nPATH.*\n.*fit +1 .*private, 30 ?B\n.*keyed +1 .*private, 27 ?B \(0 ?B counted\)`, "artifact", "declare", "lab/fit", "lab/keyed", "lab/clock")

	head := c.Sh(t, "echo 4 > lab/data").Snapshot.Digest
	d.Prints(ann, "snapshots removed", "workspace", "prune", "--keep", "1")
	d.Prints(ann, `has expired \(store.keep_snapshots\), but version 1 of artifact fit keeps the recipe`, "file", "provenance", "lab/fit")
	d.Prints(ann, "none: the history from before its command has expired", "artifact", "declare", "lab/data")
	d.Prints(ann, "version 1 has no recipe: the history.*NO_RECIPE", "artifact", "rerun", "data")
	d.Prints(ann, `variables +KEY \(value not recorded\), SEED=42`, "artifact", "recipe", "fit")
	if strings.Contains(d.Prints(ann, "SEED", "artifact", "recipe", "fit", "--json"), "hunter2") {
		t.Error("the recipe has a secret")
	}
	id := captured(t, d.Prints(ann, "", "artifact", "show", "fit"), `(art_\w+)`)
	d.Visitor(t, ann).Want("artifacts/"+id, http.StatusOK, "SEED=42", "not fixed", "skerry artifact rerun "+id)

	d.Prints(ann, "memory", "agent", "defaults", "--memory", "1000T") // today's defaults are no part of a rerun
	d.Prints(ann, `(?s)the bytes are the same.*not fixed: the host's programs.*not recorded: KEY$`, "artifact", "rerun", "fit")
	d.Prints(ann, "the bytes are the same", "artifact", "rerun", "keyed", "--env", "KEY=hunter2")
	differs := d.Prints(ann, "the bytes differ", "artifact", "rerun", "keyed")
	d.Prints(ann, "^42 3$", "file", "cat", "--workspace", captured(t, differs, `--workspace (\S+)`), "lab/fit")
	d.Prints(ann, "--network: .*absent", "artifact", "rerun", "fit", "--network", "absent")
	d.Prints(ann, "^$", "artifact", "rerun", "--delete", "--id", captured(t, differs, `--id (\S+) --delete`))
	d.Eventually("no fork is left", func() bool { return !strings.Contains(d.CommandAs(d.Ready.Token, "agent", "list"), "rerun-") })
	d.Prints(ann, head, "workspace", "list", "--json")

	d.Prints(ann, "", "agent", "defaults", "--unset", "memory")
	c.Sh(t, "echo older > guarded")
	d.Prints(ann, "^$", "sh", "--env", "GO=1", `[ -z "${GO-}" ] || echo newer > guarded`)
	d.Prints(ann, "private", "artifact", "declare", "guarded")
	d.Prints(ann, "did not change the file", "artifact", "rerun", "guarded")

	d.Prints(ann, "none: agent ann released it", "artifact", "recipe", "fit", "--release")
	d.Prints(ann, "^42 3$", "artifact", "read", "fit")
	d.Prints(ann, `version 1: private, 27 ?B\n`, "artifact", "recipe", "keyed") // it is now charged for the shared files
	d.Prints(ann, "the bytes differ", "artifact", "rerun", "clock")
}

func TestRecipesArePrivateUntilShared(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	_, ann := d.Agent("ann")
	_, bob := d.Agent("bob")
	owner, other := d.MCPOverHTTP(t, ann), d.MCPOverHTTP(t, bob)
	owner.Good("run_shell", map[string]any{"command": "mkdir d; echo secret > d/.env; echo 3 > d/data"})
	owner.Good("run_shell", map[string]any{"command": "cat d/data d/data > plain; ls -A d > listing"})
	owner.Shows("declare_artifact", `{"paths":["plain","listing"]}`, "recipe: private")
	owner.Shows("get_recipe", `{"name":"plain"}`, "command: cat d/data")
	owner.Shows("rerun_artifact", `{"name":"listing","wait_ms":30000}`, "the bytes are the same|not finished")
	for tool, args := range map[string]string{"get_recipe": `{"name":"plain"}`, "rerun_artifact": `{"name":"plain"}`, "change_recipe": `{"name":"plain","operation":"share"}`} {
		other.Shows(tool, args, "^PERMISSION_DENIED")
	}
	id := captured(t, d.Prints(bob, "private", "artifact", "show", "plain"), `(art_\w+)`)
	if page := d.Visitor(t, bob).Want("artifacts/"+id, http.StatusOK, "private to agent"); strings.Contains(page, "cat d/data") {
		t.Error("the page shows a private command")
	}
	d.Prints(d.Ready.Token, "PERMISSION_DENIED", "artifact", "recipe", "plain")
	other.Good("run_shell", map[string]any{"command": "echo 3 > plain; echo 3 >> plain"})
	other.Shows("declare_artifact", `{"path":"plain"}`, "agent ann declared these bytes first.*another name")

	d.Prints(d.CommandAs(ann, "token", "create", "--agent", "ann", "--allow-command", "ls"), "restricts run_shell", "artifact", "recipe", "plain", "--share")
	owner.Shows("change_recipe", `{"name":"plain","operation":"share"}`, "shared")
	owner.Shows("change_recipe", `{"name":"listing","operation":"share"}`, "shared")
	other.Shows("change_recipe", `{"name":"plain","operation":"release"}`, "^PERMISSION_DENIED")
	d.Prints(d.CommandAs(bob, "token", "create", "--agent", "bob", "--allow-command", "ls"), "restricts run_shell|code other than", "artifact", "rerun", "plain")
	d.Prints(bob, "the bytes are the same", "artifact", "rerun", "plain")
	out := d.Prints(bob, `(?s)the bytes differ.*\.env, are left out`, "artifact", "rerun", "listing")
	d.Prints(bob, "^data$", "file", "cat", "--workspace", captured(t, out, `--workspace (\S+)`), "listing")
	rerun := captured(t, out, `--id (\S+) --delete`)
	other.Shows("rerun_artifact", `{"rerun_id":"`+rerun+`"}`, "the bytes differ")
	owner.Shows("rerun_artifact", `{"rerun_id":"`+rerun+`"}`, "^NOT_FOUND")
	owner.Shows("change_recipe", `{"name":"plain","operation":"unshare"}`, "private")
	other.Shows("get_recipe", `{"name":"plain"}`, "^PERMISSION_DENIED")
}

func TestRecipesCountTowardTheQuota(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, ann := d.Agent("ann")
	c.Sh(t, "head -c 3000000 /dev/urandom > big")
	c.Sh(t, "wc -c big > size")
	d.Prints(d.Ready.Token, "", "quota", "set", "--agent", "ann", "--storage", "4MiB")
	d.Eventually("the workspace is counted", func() bool { return strings.Contains(d.CommandAs(ann, "quota", "list"), "2.9 MiB") })
	d.Prints(ann, "none: its 2.9 ?MiB would exceed a quota", "artifact", "declare", "size")
	d.Prints(d.Ready.Token, "", "quota", "set", "--agent", "ann", "--storage", "8MiB")
	d.Prints(ann, "unchanged +private, 2.9 ?MiB", "artifact", "declare", "size")
	d.Prints(ann, "5.7 MiB", "quota", "list")
	d.Prints(ann, "", "artifact", "delete", "size")
	d.Prints(ann, "2.9 MiB", "quota", "list")
	d.Prints(ann, "none: it was declared without one", "artifact", "declare", "size", "--no-recipe")
}

func TestRecipeOfAFileBesideRunningCommands(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, ann := d.Agent("ann")
	const name = "beside"
	c.Sh(t, "echo old > "+name)
	long := c.Start(t, "echo new > "+name+"; until [ -e stop ]; do sleep 0.05; done", devtest.Beside())
	d.Eventually("it has written", func() bool { return d.CommandAs(ann, "file", "cat", "--live", name) == "new" })
	d.Prints(ann, "may have rewritten them.*"+long.Id, "artifact", "declare", name)
	d.MCPOverHTTP(t, ann).Shows("declare_artifact", `{"path":"`+name+`"}`, "committed files only.*"+long.Id)
	d.Prints(ann, "^old$", "artifact", "read", name)

	// Another command commits the file, and must not be taken for its author.
	d.Eventually("the file is committed", func() bool {
		c.Wait(t, c.Start(t, "true", devtest.Beside()).Id)
		return c.Read(t, name) == "new\n"
	})
	d.Prints(ann, "none: its command was still running", "artifact", "declare", name)
	c.Wait(t, c.Start(t, "touch stop", devtest.Beside()).Id)
	c.Wait(t, long.Id)
	d.Prints(ann, "unchanged +private", "artifact", "declare", name)
	d.Prints(ann, "(?s)command +echo new.*other executions ran beside", "artifact", "recipe", name)
}

func TestRerunLeavesVolumesAlone(t *testing.T) {
	t.Parallel()
	results := t.TempDir()
	for dir, mode := range map[string]os.FileMode{filepath.Dir(results): 0o755, results: 0o777} {
		if err := os.Chmod(dir, mode); err != nil {
			t.Fatal(err)
		}
	}
	m := devtest.NewMachines(t, "volumes:\n  results: {path: "+results+", projects: [default], writable: true}\n")
	d, log := m.D, filepath.Join(results, "log")
	d.Prints(m.Token, "^$", "sh", "--volume", "results", "umask 0; echo run >> /data/results/log; echo 1 > f")
	d.Prints(m.Token, "private", "artifact", "declare", "f")
	d.Prints(m.Token, "(?s)exited with 1.*results, which are read-only", "artifact", "rerun", "f")
	d.Prints(m.Token, "(?s)the bytes are the same.*may change", "artifact", "rerun", "f", "--writable-volumes")
	if text, err := os.ReadFile(log); string(text) != "run\nrun\n" {
		t.Errorf("the volume has %q, %v", text, err)
	}
}

//skerry:test exempt=away: it shrinks the disk of the runner on which it expects its workspace
func TestI10RecipesAndRerunsOnAFullDisk(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "")
	disk := a.Dir + "/one"
	if err := os.Mkdir(disk, 0o711); err != nil {
		t.Fatal(err)
	}
	devtest.MountTmpfs(t, disk, "300m")
	// With a floor, the full disk could start a garbage collection, after which a new pack may take all the free space.
	a.More = map[string]string{"one": "store: {min_free: 0}\n"}
	a.Node("one")
	a.Up("one")
	c, ann := a.Agent("ann")
	d := a.Dev
	want := func(pattern string, args ...string) string {
		t.Helper()
		return captured(t, d.CommandAs(ann, args...), "(?s)(^.*"+pattern+".*$)")
	}
	c.Sh(t, "head -c 24M /dev/urandom > data")
	// The comment makes the recipes too large for the space that the store has allocated ahead.
	c.Sh(t, `[ -z "${HOLD-}" ] || until [ -e go ]; do sleep 0.05; done; touch {1..49}; (cat data; echo) > f || true # `+noise(16_000))
	declare := []string{"artifact", "declare"}
	for i := 1; i < 50; i++ {
		declare = append(declare, fmt.Sprint(i))
	}
	declare = append(declare, "f")
	devtest.ShrinkDisk(t, disk, 96<<10) // enough for the versions
	want(`\nf [^\n]*none: the runner had no space for it`, declare...)
	want("available +none", "artifact", "show", "f")
	devtest.ShrinkDisk(t, disk, 200<<20)
	if out := want("unchanged +private", declare...); strings.Count(out, "private") != 50 {
		t.Fatal(out)
	}

	a.RestartAfter("one", "sed -i 's/min_free: 0/min_free: 64MiB/' one.yaml")
	a.OnHost("ln one/cas/reserve one/held") // or a garbage collection frees it for a moment
	devtest.ShrinkDisk(t, disk, 86<<20)     // the fork fits, but leaves too little
	d.Eventually("the runner sees that, and refuses the command", func() bool {
		return strings.Contains(d.CommandAs(ann, "artifact", "rerun", "f", "--wait", "1m"), "; free some space, or choose another runner")
	})
	d.Eventually("its files are deleted", func() bool { return len(a.Entries("one/workspaces")) == 1 })
	a.AwaitDeletions()

	devtest.ShrinkDisk(t, disk, 4<<20)
	want(`\ndata [^\n]*private`, "artifact", "declare", "data") // below the floor, a version and its recipe are still kept
	id := captured(t, want("--delete", "artifact", "rerun", "f", "--env", "HOLD=1", "--wait", "0s"), `(rerun-\w+)`)
	await := func(state string) (out string) {
		t.Helper()
		d.Eventually(state, func() bool {
			out = d.CommandAs(ann, "artifact", "rerun", "--id", id, "--wait", "0s")
			return strings.Contains(out, state)
		})
		return out
	}
	await("the last attempt failed")
	devtest.ShrinkDisk(t, disk, 200<<20)
	workspace := captured(t, await("the command is running"), `--workspace (\S+)`)

	devtest.ShrinkDisk(t, disk, 0)
	devtest.WriteFile(t, disk+"/workspaces/"+workspace+"/tree/go", "")
	await("a fault of the cluster ended the command (host_disk)")
	devtest.ShrinkDisk(t, disk, 200<<20)
	want("the bytes are the same", "artifact", "rerun", "f")
	want("the bytes are the same", "artifact", "rerun", "1")
}

func noise(n int) (text string) {
	for len(text) < n {
		text += rand.Text()
	}
	return text
}

func TestRerunWithOneID(t *testing.T) {
	t.Parallel()
	d := devtest.NewSingleIDDev(t, nil)
	m := d.MachinesOf(t, "ann")
	m.Load("app", imagetest.Bash(t))
	d.Prints(m.Token, "", "env", "create", "--name", "science", "--language", "python")
	d.Prints(m.Token, "^$", "sh", "mkdir fixed; echo 3 > fixed/data; echo 4 > closed; chmod 0 closed; chmod 555 fixed")
	d.Prints(m.Token, "^$", "sh", "--env", "science", `python -c 'import sys; assert sys.prefix != sys.base_prefix'; stat -c '%a %u' fixed closed > modes`)
	d.Prints(m.Token, "^$", "sh", "--image", "app", `echo "$(<fixed/data) $UID" > seen`)
	d.Prints(m.Token, "private.*\n.*private", "artifact", "declare", "modes", "seen")
	d.Prints(m.Token, "deleted", "image", "delete", "app")
	d.Prints(m.Token, "deleted", "env", "delete", "science")
	d.Prints(m.Token, "the bytes are the same", "artifact", "rerun", "modes")
	d.Prints(m.Token, "the bytes are the same", "artifact", "rerun", "seen")
	d.Eventually("the forks' files are deleted", func() bool {
		left, err := os.ReadDir(d.Dir + "/data/runner/workspaces")
		return err == nil && len(left) == 1
	})
}
