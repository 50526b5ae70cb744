package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/rogpeppe/go-internal/testscript"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// TestScripts runs testdata/script/*.txtar against the built programs: one
// skerry dev for all, and for each script an agent of its own, so that they can
// run at once. $ADMIN is the context file of the admin.
//
// Beside the commands of testscript there are:
//
//	await TEXT PROGRAM...    repeat a program until its stdout contains TEXT
//	code N PROGRAM ARGS...   run a program that must exit with code N
//	doctor ARGS...           run skerry doctor, away from the host's containerd
//	has PATH...              the JSON on stdout has these values (a.b.0.c)
//	is PATH VALUE            one of them is VALUE, where \n is a newline
//	setenv NAME PATH         keep one of them in the environment
//	setout NAME              keep the last stdout, without its newline
func TestScripts(t *testing.T) {
	t.Parallel()
	runScripts(t, "testdata/script")
}

// Completion and the warning about an empty setting wait only two or three seconds for the cluster.
// The leader takes a second to log that a caller has seen a command's end, and a restart in that second repeats the notice.
//
//skerry:test exempt=restarted: its scripts depend on timeouts of a few seconds, which a restart can outlast
func TestScriptsWithShortTimeouts(t *testing.T) {
	t.Parallel()
	runScripts(t, "testdata/script/shorttimeouts")
}

//skerry:test exempt=away: its script checks a command's runner, the names of all runners, and a workspace's epoch
func TestScriptsThatInspectPlacement(t *testing.T) {
	t.Parallel()
	runScripts(t, "testdata/script/placement")
}

func runScripts(t *testing.T, dir string) {
	d := devtest.New(t)
	testscript.Run(t, testscript.Params{
		Dir: dir,
		Setup: func(env *testscript.Env) error {
			env.Values[testKey{}] = t
			return scriptSetup(d, env)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"await": scriptAwait, "code": scriptCode, "doctor": scriptDoctor, "has": scriptHas, "is": scriptIs, "setenv": scriptSetenv, "setout": scriptSetout,
		},
	})
}

func scriptSetup(d *devtest.Dev, env *testscript.Env) error {
	name := strings.TrimPrefix(filepath.Base(env.WorkDir), "script-")
	res, err := d.Admin().Tokens.CreateToken(context.Background(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "script-" + strings.ReplaceAll(name, "_", "-")}))
	if err != nil {
		return err
	}
	saved, err := json.Marshal(map[string]string{"endpoint": d.Ready.Endpoint, "token": res.Msg.Secret})
	if err != nil {
		return err
	}
	file := filepath.Join(env.WorkDir, ".context.json")
	if err := os.WriteFile(file, saved, 0o600); err != nil {
		return err
	}
	env.Setenv("PATH", devtest.BinDir+string(os.PathListSeparator)+env.Getenv("PATH"))
	env.Setenv("SKERRY_CONTEXT", file)
	env.Setenv("ADMIN", filepath.Join(d.Dir, "context.json"))
	env.Setenv("ENDPOINT", d.Ready.Endpoint)
	env.Setenv("UNLISTED", strings.Replace(d.Ready.Endpoint, "http:", "https:", 1)) // ours, but no allowed package index
	env.Setenv("TZ", "UTC")
	return nil
}

func scriptAwait(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: await TEXT PROGRAM ARGS...")
	}
	waittest.For(scriptFailure{ts.Value(testKey{}).(*testing.T), ts}, args[0], func() error {
		ts.Check(ts.Exec(args[1], args[2:]...))
		if out := ts.ReadFile("stdout"); !strings.Contains(out, args[0]) {
			return errors.New(out)
		}
		return nil
	})
}

// testKey is the key of TestScripts's T among a script's values.
type testKey struct{}

// scriptFailure has the deadline of TestScripts, and fails only one script.
type scriptFailure struct {
	*testing.T
	script *testscript.TestScript
}

func (s scriptFailure) Fatalf(format string, args ...any) { s.script.Fatalf(format, args...) }

func scriptDoctor(ts *testscript.TestScript, _ bool, args []string) {
	argv := append([]string{"skerry", "doctor"}, args...)
	if os.Geteuid() == 0 { // only root probes containerd
		isolate, err := filepath.Abs("../../deploy/scripts/isolate.sh")
		ts.Check(err)
		argv = append([]string{isolate}, argv...)
	}
	ts.Check(ts.Exec(argv[0], argv[1:]...))
}

func scriptCode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: code N PROGRAM ARGS...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		var exit *exec.ExitError
		if !errors.As(err, &exit) {
			ts.Fatalf("%v", err)
		}
		got = exit.ExitCode()
	}
	if got != want {
		ts.Fatalf("exit code %d, not %d", got, want)
	}
}

// jsonAt finds a value in the JSON on the last stdout.
func jsonAt(ts *testscript.TestScript, path string) (string, bool) {
	var at any
	if err := json.Unmarshal([]byte(ts.ReadFile("stdout")), &at); err != nil {
		ts.Fatalf("stdout is not one JSON value: %v", err)
	}
	for step := range strings.SplitSeq(path, ".") {
		switch v := at.(type) {
		case map[string]any:
			next, ok := v[step]
			if !ok {
				return "", false
			}
			at = next
		case []any:
			i, err := strconv.Atoi(step)
			if err != nil || i < 0 || i >= len(v) {
				return "", false
			}
			at = v[i]
		default:
			return "", false
		}
	}
	return fmt.Sprint(at), true
}

func scriptHas(ts *testscript.TestScript, neg bool, args []string) {
	for _, path := range args {
		if _, ok := jsonAt(ts, path); ok == neg {
			ts.Fatalf("%s: found %v", path, ok)
		}
	}
}

func scriptIs(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 2 {
		ts.Fatalf("usage: is PATH VALUE")
	}
	got, ok := jsonAt(ts, args[0])
	want := strings.ReplaceAll(args[1], `\n`, "\n")
	if !ok || (got == want) == neg {
		ts.Fatalf("%s is %q (found %v)", args[0], got, ok)
	}
}

func scriptSetenv(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: setenv NAME PATH")
	}
	v, ok := jsonAt(ts, args[1])
	if !ok {
		ts.Fatalf("%s not found", args[1])
	}
	ts.Setenv(args[0], v)
}

func scriptSetout(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: setout NAME")
	}
	ts.Setenv(args[0], strings.TrimSpace(ts.ReadFile("stdout")))
}
