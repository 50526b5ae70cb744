package binfmt

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"
)

const armEntry = `enabled
interpreter /usr/bin/qemu
flags: POF
offset 0
magic 7f454c460201010000000000000000000200b700
mask ffffffffffffff00fffffffffffffffffeffffff
`

func hostWith(status, entry string) fstest.MapFS {
	return fstest.MapFS{"status": {Data: []byte(status + "\n")}, "register": {}, "any-name": {Data: []byte(entry)},
		"jar": {Data: []byte("enabled\ninterpreter /usr/bin/java\nflags: \nextension .jar\n")}}
}

func TestFindSaysWhatIsMissing(t *testing.T) {
	changed := func(from, to string) fstest.MapFS { return hostWith("enabled", strings.Replace(armEntry, from, to, 1)) }
	for _, c := range []struct {
		host fstest.MapFS
		want string
	}{
		{hostWith("enabled", armEntry), "/usr/bin/qemu<nil>"},
		{fstest.MapFS{}, "not mounted"},
		{hostWith("disabled", armEntry), "binfmt_misc is disabled"},
		{changed("enabled", "disabled"), "any-name is disabled"},
		{changed("POF", "PO"), "lacks the flag F"},
		{changed("b700", "3e00"), "no entry for arm64"},
		{changed("feff", "ffff"), "no entry for arm64"},
		{changed("offset 0", "offset 9"), "no entry for arm64"},
	} {
		if got := fmt.Sprint(Find(c.host, "arm64")); !strings.Contains(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func FuzzFind(f *testing.F) {
	f.Add(armEntry)
	f.Fuzz(func(t *testing.T, text string) {
		if emulator, err := Find(hostWith("enabled", text), "arm64"); (emulator == "") == (err == nil) {
			t.Errorf("got %q and %v", emulator, err)
		}
	})
}

func TestProgramRunsNatively(t *testing.T) {
	file := filepath.Join(t.TempDir(), "exit")
	if err := os.WriteFile(file, Program(runtime.GOARCH), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := exec.Command(file).Run(); err != nil {
		t.Error(err)
	}
}

// The emulator does not exist, so nothing would be registered even without the check.
func TestNothingIsRegisteredInTheCallersNamespace(t *testing.T) {
	args, err := Handler{Architecture: "arm64", Emulator: filepath.Join(t.TempDir(), "absent")}.Args(-1)
	if err == nil {
		err = Main(append(args[1:], "program"))
	}
	if !errors.Is(err, errSharedNamespace) {
		t.Error(err)
	}
}
