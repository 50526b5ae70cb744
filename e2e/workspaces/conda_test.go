package workspaces

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/envmgr/envmgrtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// withoutPython is a bubblewrap whose sandboxes see none of the host's Python.
func withoutPython(t *testing.T) string {
	t.Helper()
	program, err := filepath.EvalSymlinks("/usr/bin/python3")
	if err != nil {
		if os.Getenv("SKERRY_REQUIRE_PROBES") != "" {
			t.Fatal(err)
		}
		t.Skip("no Python: ", err)
	}
	dir, err := os.MkdirTemp("", "bwrap") // every user's, as the host is probed by one without rights
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	path := filepath.Join(dir, "bwrap")
	script := "#!/bin/sh\nif [ \"$1\" = --args ]; then\n\tfirst=$1 second=$2\n\tshift 2\n\tset -- \"$first\" \"$second\" --ro-bind /dev/null " + program +
		" --tmpfs /usr/lib/" + filepath.Base(program) + " \"$@\"\nfi\nexec bwrap \"$@\"\n"
	if err := errors.Join(os.Chmod(dir, 0o755), os.WriteFile(path, []byte(script), 0o755)); err != nil {
		t.Fatal(err)
	}
	return path
}

// F40, F34: an environment whose interpreter is its own is carried to a runner that has
// neither Python nor a package tool, and does there what it did. A runner killed
// in the middle of an install leaves the head.
//
//skerry:test alone needs=rattler exempt=away: it hides Python from one runner's host, and needs its command to run there
func TestF40CondaEnvironmentsNeedNothingOfTheHost(t *testing.T) {
	t.Parallel()
	envmgrtest.RequireRattler(t)
	channel := envmgrtest.NewChannel(t)
	slow := envmgrtest.Module("slow", "1.0", "VALUE = 4\n")
	channel.Add(envmgrtest.Interpreter(t), envmgrtest.Module("alpha", "1.0", "VALUE = 1\n"), envmgrtest.Module("beta", "1.0", "VALUE = 2\n"), slow)
	a := devtest.NewApart(t, "")
	a.More = map[string]string{"one": "environments: {rattler: " + envmgrtest.RattlerDir + ", allow_channels: ['" + channel.URL + "']}\nsandbox: {read_only: [" + filepath.Dir(envmgrtest.RattlerDir) + "]}\n",
		"two": "environments: {python: /usr/bin/no-python, r: /usr/bin/no-r}\nsandbox: {bwrap: " + withoutPython(t) + "}\n"}
	for _, name := range []string{"one", "two"} {
		a.Node(name)
		a.Up(name)
	}
	ada := a.Keeper("ada")
	made, err := ada.Env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Runner: "one", Name: "science", Language: "python", Manager: "conda", Channels: []string{channel.URL}}))
	if err != nil {
		t.Fatal(err)
	}
	ada.Ended(made.Msg.GetRevision())
	env := made.Msg.GetEnvironment().GetId()
	install := func(name string) *skerryv1.EnvironmentRevision {
		res, err := ada.Env.InstallPackages(t.Context(), connect.NewRequest(&skerryv1.InstallPackagesRequest{EnvironmentId: env, Packages: []string{name}, Channels: []string{channel.URL}, WaitMs: devtest.Millis(0)}))
		if err != nil {
			t.Fatal(err)
		}
		return res.Msg.GetRevision()
	}
	ship := func() (*skerryv1.Environment, *skerryv1.EnvironmentRevision) {
		res, err := ada.Env.ShipEnvironment(t.Context(), connect.NewRequest(&skerryv1.ShipEnvironmentRequest{EnvironmentId: env, Runner: "two"}))
		if err != nil {
			t.Fatal(err)
		}
		return res.Msg.GetEnvironment(), ada.Ended(res.Msg.GetRevision())
	}
	says := func(id, code string) string {
		e := ada.Wait(t, ada.Start(t, `/usr/bin/python3 -c 'print("host")' 2>/dev/null || true; python -c '`+code+`'`, &skerryv1.RunOptions{EnvironmentId: id}).Id)
		if e.GetState() != "completed" {
			t.Errorf("%v", e)
		}
		return e.GetStdout().GetText() + e.GetStderr().GetText()
	}

	first := ada.Ended(install("alpha"))
	there, shipped := ship()
	const code = `import alpha, hashlib, json, ssl, sys; print(sys.prefix, alpha.VALUE, sys.version, hashlib.sha256(b"x").hexdigest())`
	here, far := says(env, code), says(there.GetId(), code)
	if here != "host\n"+far || !strings.HasPrefix(far, "/opt/env 1 ") {
		t.Errorf("here %q, there %q", here, far)
	}
	if shipped.GetDigest() != first.GetDigest() || len(shipped.GetPackages()) != 2 || shipped.GetPackages()[0].GetSha256() != first.GetPackages()[0].GetSha256() {
		t.Errorf("shipped %v of %v", shipped, first)
	}
	second := ada.Ended(install("beta"))
	_, again := ship()
	if again.GetDigest() != second.GetDigest() || again.GetShippedBytes() == 0 || again.GetShippedBytes()*20 > shipped.GetShippedBytes() {
		t.Errorf("one package more moved %d bytes, all %d", again.GetShippedBytes(), shipped.GetShippedBytes())
	}
	if got := says(there.GetId(), "import beta; print(beta.VALUE)"); got != "2\n" {
		t.Errorf("there: %q", got)
	}

	asked, letGo := channel.Hold(slow)
	rev := install("slow")
	<-asked
	a.Nodes["one"].Kill()
	a.Nodes["one"].Start()
	a.Up("one")
	a.Eventually("the runner answers", func() bool {
		res, err := ada.Env.ListRevisions(t.Context(), connect.NewRequest(&skerryv1.ListRevisionsRequest{EnvironmentId: env}))
		if err == nil && res.Msg.GetEnvironment().GetHead() != second.GetId() {
			t.Errorf("the head is %v, not %s", res.Msg.GetEnvironment(), second.GetId())
		}
		return err == nil
	})
	letGo()
	// Whether the tool bears that its connection broke is its own matter.
	for rev.GetState() == "building" {
		res, err := ada.Env.GetRevision(t.Context(), connect.NewRequest(&skerryv1.GetRevisionRequest{RevisionId: rev.GetId(), WaitMs: devtest.Millis(20e9)}))
		if err != nil {
			t.Fatal(err)
		}
		rev = res.Msg.GetRevision()
	}
	want := map[string]string{"ready": "2 True\n", "failed": "2 False\n"}[rev.GetState()]
	if got := says(env, "import beta, importlib.util as u; print(beta.VALUE, u.find_spec(\"slow\") is not None)"); got != "host\n"+want || want == "" {
		t.Errorf("after a %s install: %q; %v", rev.GetState(), got, rev.GetFailure())
	}
	t.Logf("install over a kill: %s %v", rev.GetState(), rev.GetFailure())
}
