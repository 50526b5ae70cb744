package tooltest

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
)

// recorder keeps the message with which a test would end.
type recorder struct {
	testing.TB
	message string
}

func (r *recorder) Name() string { return "TestShell/login" }

func (r *recorder) Fatalf(format string, args ...any) { r.Skipf("fail: "+format, args...) }

func (r *recorder) Skipf(format string, args ...any) {
	r.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestRequire(t *testing.T) {
	installed := t.TempDir()
	if err := os.WriteFile(installed+"/tcsh", nil, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SKERRY_REQUIRE_PROBES", "")
	const undeclared = "fail: TestShell uses tcsh without declaring it; add needs=tcsh"
	for _, c := range []struct{ path, declared, want string }{
		{installed, "TestOther:r TestShell:tcsh", ""},
		{installed, "", undeclared},
		{installed, "TestOther:tcsh TestShell:r", undeclared},
		{t.TempDir(), "", undeclared},
		{t.TempDir(), "TestShell:tcsh", "needs tcsh: tcsh is missing; run deploy/scripts/setup.sh tcsh"},
	} {
		t.Setenv("PATH", c.path)
		t.Setenv(DeclaredEnv, c.declared)
		r, done := &recorder{TB: t}, make(chan struct{})
		go func() {
			defer close(done)
			Require(r, "tcsh")
		}()
		<-done
		if !strings.HasPrefix(r.message, c.want) || c.want == "" && r.message != "" {
			t.Errorf("%+v: %q", c, r.message)
		}
	}
}
