package execution

import (
	"os"
	"path/filepath"
	"testing"

	"skerry.internal/sandbox/supervisor"
)

func TestOOMKillsInASharedCgroup(t *testing.T) {
	for own, file := range map[string]string{"4:memory:/job/step\n0::/\n": "memory/job/step/memory.oom_control", "0::/job/step/task\n": "job/step/memory.events"} {
		root := t.TempDir()
		count := func(n string) {
			path := filepath.Join(root, file)
			if os.MkdirAll(filepath.Dir(path), 0o755) != nil || os.WriteFile(path, []byte("oom_kill_disable 0\noom_kill "+n+"\n"), 0o644) != nil {
				t.Fatal("cannot write", path)
			}
		}
		count("2")
		c := findOOMCounter([]byte(own), root)
		before := c.read()
		killed := supervisor.Exit{Kind: supervisor.KindSignaled, Signal: "SIGKILL"}
		blamed := func(exit supervisor.Exit, before *uint64) bool {
			return c.explain(exit, before).Kind == supervisor.KindOOMKilled
		}
		if blamed(killed, before) {
			t.Errorf("%s: an earlier kill is blamed", file)
		}
		count("3")
		if !blamed(killed, before) || !blamed(supervisor.Exit{Kind: supervisor.KindExited, Code: new(137)}, before) {
			t.Errorf("%s: a new kill is not blamed", file)
		}
		if blamed(killed, nil) || blamed(supervisor.Exit{Kind: supervisor.KindExited, Code: new(1)}, before) || blamed(supervisor.Exit{Kind: supervisor.KindCancelled, Signal: "SIGKILL"}, before) {
			t.Errorf("%s: another end is blamed", file)
		}
	}
}
