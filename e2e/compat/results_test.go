package compat

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"skerry.internal/internal/testkit/imagetest"
)

// results names what a release wrote with recipes, file sync and the history of instances.
type results struct {
	*cluster
	agent, colleague string // tokens
	deleted          string // an instance
}

func populateResults(c *cluster) scenario {
	s := &results{cluster: c}
	s.agent = c.skerry(c.admin, "token", "create", "--agent", "joy", "--project", "papers")
	s.colleague = c.skerry(c.admin, "token", "create", "--agent", "kim", "--project", "papers")
	c.abandonOnFailure("joy")
	s.writeRecipes()
	s.writeSyncRecords()
	s.writeHistory()
	return s
}

// writeRecipes then changes the input, so that only the recipes have it.
func (s *results) writeRecipes() {
	s.skerry(s.agent, "sh", "--runner", "r1", "seq 100000 > input")
	s.skerry(s.agent, "image", "load", "--runner", "r1", "--name", "tools", imagetest.Bash(s.t).With(s.t, imagetest.Text("factor", 0o644, "7")).ArchiveFile(s.t, "tools"))
	s.skerry(s.agent, "sh", "--env", "SEED=42", "--record-env", "SEED", "(echo $SEED; cksum input) > fit")
	s.skerry(s.agent, "sh", "--image", "tools", "cat /factor input > table")
	s.skerry(s.agent, "artifact", "declare", "fit", "table")
	s.skerry(s.agent, "artifact", "recipe", "fit", "--share")
	s.skerry(s.agent, "sh", "head -c 64 /dev/urandom > noise")
	s.skerry(s.agent, "sh", "mv noise moved")
	s.skerry(s.agent, "sh", "dd if=moved of=copied")
	s.skerry(s.agent, "artifact", "declare", "moved", "copied") // Skerry 0.5 takes mv and dd for their authors
	s.skerry(s.agent, "sh", "rm input fit table moved copied")
}

func (s *results) sync(args ...string) (string, error) {
	cmd := s.command(s.agent, append([]string{"file", "sync"}, args...)...)
	cmd.Dir, cmd.Env = s.dir, append(cmd.Env, "XDG_CACHE_HOME="+s.dir+"/cache", "XDG_STATE_HOME="+s.dir+"/state")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *results) writeSyncRecords() {
	check(s.t, os.Mkdir(s.dir+"/project", 0o755))
	for _, name := range strings.Fields("replaced deleted edited conflict") {
		s.write("project/"+name, "first\n")
	}
	if out, err := s.sync("project", ":project"); err != nil {
		s.t.Fatal(err, out)
	}
	if s.release >= firstWithSyncRecords2 {
		s.skerry(s.agent, "sh", "mkdir tools; echo first > tools/script; chmod +x tools/script; echo first > tools/data")
		s.downloadTools()
	}
}

func (s *results) downloadTools() {
	if out, err := s.sync(":tools", "tools"); err != nil {
		s.t.Fatal(err, out)
	}
}

func (s *results) writeHistory() {
	s.deleted = s.skerry(s.agent, "instance", "start", "--runner", "r1", "--image", "tools", "--label", "task=old", "--", "sh", "-c", "exit 0")
	s.skerry(s.agent, "instance", "wait", s.deleted)
	s.skerry(s.agent, "instance", "delete", s.deleted)
	s.await("exited", s.agent, "instance", "history", s.deleted, "--json")
}

func (s *results) records() map[string]any {
	values := map[string]any{}
	s.await(s.deleted, s.agent, "instance", "history")
	s.report(values, "joy", s.agent, "artifact recipe fit", "artifact recipe table", "instance history "+s.deleted)
	s.report(values, "kim", s.colleague, "artifact recipe fit")
	maps.DeleteFunc(values, func(path string, _ any) bool { return strings.HasSuffix(path, ".keptSince") }) // it follows the clock
	return values
}

func (s *results) use() {
	const same = "the bytes are the same"
	s.expect(same, s.agent, "artifact", "rerun", "table", "--runner", "r2")
	if s.release < firstWithChains {
		s.refused("an older runner made the recipe", s.agent, "artifact", "rerun", "table", "--from-sources")
	} else {
		s.expect(same, s.agent, "artifact", "rerun", "table", "--from-sources")
	}
	s.expect(same, s.colleague, "artifact", "rerun", "fit")
	if out, err := s.command(s.colleague, "artifact", "recipe", "table").CombinedOutput(); err == nil && strings.Contains(string(out), "/factor") {
		s.t.Errorf("a private recipe is shared: %s", out)
	}
	if s.release < firstWithAuthors {
		s.refused("only moves or copies", s.agent, "artifact", "rerun", "moved")
		s.refused("already had these bytes in moved", s.agent, "artifact", "rerun", "copied")
	} else {
		s.expect("/dev/urandom", s.agent, "artifact", "recipe", "moved")
		s.refused("any of 2 executions may have made it", s.agent, "artifact", "recipe", "copied")
	}
	s.useSyncRecords()
	if s.release >= firstWithSyncRecords2 {
		s.useSyncRecords2()
	}

	later := s.skerry(s.agent, "instance", "start", "--runner", "r1", "--image", "tools", "--label", "task=new")
	s.skerry(s.agent, "instance", "delete", later)
	s.await(later, s.agent, "instance", "history", "--label", "task=new")
	s.expect(s.deleted, s.agent, "instance", "history", "--label", "task=old")
}

// useSyncRecords needs the records: without them, a download keeps every local file that differs.
func (s *results) useSyncRecords() {
	s.skerry(s.agent, "sh", "cd project; echo remote | tee replaced conflict; rm deleted")
	s.write("project/edited", "local\n")
	s.write("project/conflict", "local\n")
	if out, err := s.sync("--delete", ":project", "project"); err == nil || !strings.Contains(out, "conflict") {
		s.t.Errorf("a file that both sides have changed: %v: %s", err, out)
	}
	for name, want := range map[string]string{"replaced": "remote\n", "deleted": "", "edited": "local\n", "conflict": "local\n"} {
		if got, _ := os.ReadFile(filepath.Join(s.dir, "project", name)); string(got) != want {
			s.t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
}

// useSyncRecords2 needs the fields that version 2 adds: the executable bit, and the snapshot of a downloaded file.
func (s *results) useSyncRecords2() {
	s.skerry(s.agent, "sh", "echo remote | tee tools/script tools/data")
	check(s.t, os.Chmod(s.dir+"/tools/script", 0o644))
	s.downloadTools()
	// The local change of the mode stays. A file needs no backup if a snapshot has it.
	inspect := exec.Command("sh", "-ec", "cat tools/script tools/data; stat -c %a tools/script; find state -name data")
	inspect.Dir = s.dir
	if got, want := output(s.t, inspect), "remote\nremote\n644\n"; got != want {
		s.t.Errorf("the contents, the mode and the backups are %q, want %q", got, want)
	}
}

// restore has nothing to do, because a coordinator's backup has none of this.
func (*results) restore() {}
