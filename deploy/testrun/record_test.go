package main

import (
	"slices"
	"testing"
)

const killedDaemon = `package main

import (
	"os"
	"syscall"
)

type server[T any] struct{}

func (*server[T]) get() {}
func put()              {}
func unused()           {}

func main() {
	map[string]func(){"get": new(server[int]).get, "put": put}[os.Args[1]]()
	syscall.Kill(os.Getpid(), syscall.SIGKILL)
}
`

const daemonTests = `package e2e

import (
	"os"
	"os/exec"
	"testing"
)

func call(method string) { exec.Command(os.Getenv("SKERRY_BIN")+"/d", method).Run() }

//skerry:test slow
func TestMain(m *testing.M) { m.Run() }
func TestGet(*testing.T)    { call("get") }
func TestFail(t *testing.T) { call("get"); t.Fail() }
func TestPut(*testing.T)    { call("put") }
`

//skerry:test slow
func TestRecordHasTheFunctionsOfKilledPrograms(t *testing.T) {
	o := isolatedOptions(t)
	o.programs = []string{"./cmd/d"}
	t.Setenv("SKERRY_BIN", "")
	enterModule(t, map[string]string{"cmd/d/d.go": killedDaemon, "e2e/a_test.go": daemonTests, "deploy/testrun/keep": ""})
	wantRecord := func(want map[string][]string) {
		t.Helper()
		known, err := loadCoverage(coverageFile)
		check(t, err)
		for function, tests := range want {
			if got := known.executing(function); !slices.Equal(got, tests) {
				t.Errorf("%s is executed by %q, want %q", function, got, tests)
			}
		}
	}
	if o.main() == nil {
		t.Error("a failed test is not reported")
	}
	both := []string{"e2e TestGet", "e2e TestPut"}
	wantRecord(map[string][]string{"cmd/d server.get": both[:1], "cmd/d put": both[1:], "cmd/d main": both, "e2e call": both, "cmd/d unused": nil})

	// A second run adds the new test, drops the deleted one, and does not repeat TestGet, which now executes nothing.
	writeFiles(t, map[string]string{"e2e/a_test.go": declare("Get slow", "New slow")})
	check(t, o.main())
	wantRecord(map[string][]string{"cmd/d server.get": both[:1], "cmd/d put": nil, "e2e TestNew": {"e2e TestNew"}})

	o.name = "Get"
	check(t, o.main())
	wantRecord(map[string][]string{"cmd/d server.get": nil, "e2e TestGet": both[:1]})
}
