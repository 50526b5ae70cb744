package runnerd

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/envmgr"
	"skerry.internal/sandbox/sandboxtest"
)

// hostile is a manager whose making step runs what is asked for as a script.
type hostile struct{ shell }

func (hostile) Plan(_ context.Context, _ envmgr.Environment, rev envmgr.Revision, _ *envmgr.Revision) ([]envmgr.Step, error) {
	script := "echo '{}' > result.json; touch /opt/env/there"
	if len(rev.Change.Packages) > 0 {
		script = rev.Change.Packages[0]
	}
	limit := time.Minute
	if strings.HasPrefix(script, "sleep") {
		limit = time.Second
	}
	return []envmgr.Step{{Name: "install", WritesPrefix: true, Timeout: limit, Argv: []string{"sh", "-c", script}},
		{Name: "check", Timeout: time.Minute, Argv: []string{"sh", "-c", `test -e /opt/env/there && echo '{"packages":[]}' > result.json`}}}, nil
}

// I7, I10, F34: whatever the code of a package does to its step, the daemon reads
// nothing but what the step may leave, bounds it, and the environment stays.
//
//skerry:test slow norace
func TestF34HostileSteps(t *testing.T) {
	t.Parallel()
	sandboxtest.RequireBwrap(t)
	cfg := DefaultConfig()
	cfg.DataDir, cfg.Name, cfg.Sandbox.Shim = filepath.Join(t.TempDir(), "data"), "node1", shimBinary
	cfg.Environments.Limits.Bytes, cfg.Environments.Limits.Entries = 64<<20, 2000
	d, err := New(t.Context(), cfg, Deps{Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)), Metrics: prometheus.NewRegistry(), managers: []envmgr.Manager{hostile{}}})
	if err != nil {
		t.Fatal(err)
	}
	d.exec.ReleaseQueue() // as a coordinator does when it connects
	t.Cleanup(func() { _ = d.Close() })
	if err := d.cluster.Claim.Attach(t.Context(), "cl_test", 7); err != nil {
		t.Fatal(err)
	}
	h := &environmentHost{Daemon: d, t: t, agents: map[string]string{}}
	env, rev, err := h.environment.Service.Create(t.Context(), ada, envmgr.CreateRequest{Name: "target", Language: envmgr.Python})
	if err != nil {
		t.Fatal(err)
	}
	first := h.ready(rev)
	good := "; echo '{}' > /workspace/result.json"
	for name, c := range map[string]struct{ script, says string }{
		"symlink as result":    {"ln -s /etc/hostname result.json", "exited with 0"},
		"symlink to a host's":  {"ln -s /proc/1/environ result.json", "exited with 0"},
		"fifo as result":       {"mkfifo result.json", "exited with 0"},
		"directory as result":  {"mkdir result.json", "exited with 0"},
		"huge result":          {"head -c 20M /dev/zero > result.json", "exited with 0"},
		"no JSON":              {"echo '<html>' > result.json", "no result that can be read"},
		"other JSON":           {"echo '[1,2]' > result.json", "no result that can be read"},
		"endless name":         {`printf '{"packages":[{"name":"%s","version":"1"}]}' $(head -c 100000 /dev/zero | tr '\0' a) > result.json; touch /opt/env/there`, "is not as it should be"},
		"control characters":   {`printf '{"problems":[{"package":"\\u001b[2J","detail":"x\\u0007"}]}' > result.json`, "x"},
		"many packages":        {`python3 -c 'import json; print(json.dumps({"packages":[{"name":"a%d"%i,"version":"1","manager":"shell"} for i in range(20001)]}))' > result.json`, "is not as it should be"},
		"many items":           {`python3 -c 'import json; print(json.dumps({"packages":[{"name":"a%d"%i,"version":"1","manager":"shell"} for i in range(100001)]}))' > result.json`, "over the limit of 250000 items"},
		"fills the disk":       {"head -c 200M /dev/zero > /opt/env/big" + good, "quota_exceeded"},
		"says less than that":  {`echo '{"problems":[{"detail":"the tool exited with -9"}]}' > result.json; head -c 200M /dev/zero > /opt/env/big; sleep 60`, "quota_exceeded"},
		"fills its scratch":    {"head -c 200M /dev/zero > /workspace/big; sleep 60" + good, "quota_exceeded"},
		"many files":           {"for i in $(seq 6000); do : > /opt/env/f$i; done" + good, "entries"},
		"wipes the prefix":     {"rm -rf /opt/env/* /opt/env/.[!.]*" + good, "check"},
		"does not end":         {"sleep 600" + good, "timed_out"},
		"kills its supervisor": {"kill -9 1; kill -9 -1", "exited with"},
		"fails":                {"echo broken >&2; exit 7", "broken"},
	} {
		_, rev, err := h.environment.Service.Change(t.Context(), ada, envmgr.ChangeRequest{Environment: env.ID, Operation: envmgr.OpInstall, Packages: []string{c.script}})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		r := h.await(rev)
		if r.State != envmgr.Failed || r.Failure == nil {
			t.Errorf("%s: %s", name, r.State)
			continue
		}
		if all := r.Failure.Detail + " " + r.Failure.Step; !strings.Contains(all, c.says) || strings.ContainsAny(r.Failure.Detail, "\x1b\x07") || len(r.Failure.Detail) > 30_000 {
			t.Errorf("%s: %.300q", name, all)
		}
		if _, head, err := h.environment.Service.Head(t.Context(), ada, env.ID); err != nil || head.ID != first.ID {
			t.Errorf("%s moved the head", name)
		}
	}
	h.noDebris(first.ID)
	// What was locked away in the prefix can be kept, and removed.
	_, rev, err = h.environment.Service.Change(t.Context(), ada, envmgr.ChangeRequest{Environment: env.ID, Operation: envmgr.OpInstall,
		Packages: []string{"mkdir -p /opt/env/closed/in && touch /opt/env/closed/in/f && chmod 000 /opt/env/closed/in && chmod 500 /opt/env/closed" + good}})
	if err != nil {
		t.Fatal(err)
	}
	h.ready(rev)
	if err := h.environment.Service.Delete(t.Context(), ada, env.ID); err != nil {
		t.Fatal(err)
	}
	h.noDebris()
}
