package sandboxinit

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// checkVenv tests the prefix that exitcause.CheckVenvVariable names, and hides that variable.
// Only init sees the image as the command will, with either backend.
func (m *meeting) checkVenv() error {
	env := os.Environ()
	if m.command != nil {
		env = m.command.Env
	}
	prefix := valueOf(env, exitcause.CheckVenvVariable)
	if prefix == "" {
		return nil
	}
	err := checkVenv(prefix, valueOf(env, "PATH"))
	if m.command != nil {
		m.command.Env = slices.DeleteFunc(env, func(pair string) bool { return strings.HasPrefix(pair, exitcause.CheckVenvVariable+"=") })
	}
	_ = os.Unsetenv(exitcause.CheckVenvVariable) // fails only for an invalid name
	return err
}

func valueOf(env []string, name string) (value string) {
	for _, pair := range env {
		if v, ok := strings.CutPrefix(pair, name+"="); ok {
			value = v
		}
	}
	return value
}

// checkVenv refuses a virtual environment if "python" would be one that does not see its packages.
// An image without any Python can still use the environment's other files.
func checkVenv(prefix, search string) error {
	want := venvVersion(prefix)
	if want == "" {
		return nil
	}
	found, err := filepath.EvalSymlinks(filepath.Join(prefix, "bin", "python"))
	if err == nil && isPython(found, want) {
		return nil
	}
	if err != nil {
		others := slices.Concat(wire.LookPath("python3", search), wire.LookPath("python", search))
		i := slices.IndexFunc(others, func(p string) bool { return unix.Access(p, unix.X_OK) == nil })
		if i < 0 {
			return nil
		}
		found = others[i]
	}
	return refusal(exitcause.BadEnvironment, fmt.Errorf("the environment was made by pip for the host's Python %s, and the image's %.200s would not see its packages; "+
		"omit the image, or create the environment with the manager conda, which has its own Python", want, found))
}

// venvVersion returns a version such as "3.11", or "" if prefix is no virtual environment.
func venvVersion(prefix string) string {
	fd, err := unix.Open(filepath.Join(prefix, "pyvenv.cfg"), unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return ""
	}
	defer func() { _ = unix.Close(fd) }()
	text := make([]byte, 4096)
	n, _ := unix.Read(fd, text)
	for line := range strings.Lines(string(text[:max(n, 0)])) {
		key, value, _ := strings.Cut(line, "=")
		parts := strings.Split(strings.TrimSpace(value), ".")
		if key = strings.TrimSpace(key); (key == "version" || key == "version_info") && len(parts) >= 2 {
			return parts[0] + "." + parts[1]
		}
	}
	return ""
}

// isPython goes by the program's name, or by its library if the name has no minor version.
func isPython(program, version string) bool {
	if name := filepath.Base(program); strings.Contains(name, ".") {
		return strings.TrimRight(name, "dmt") == "python"+version || strings.TrimRight(name, "dmt") == "platform-python"+version
	}
	return slices.ContainsFunc([]string{"lib", "lib64"}, func(lib string) bool {
		return unix.Access(filepath.Join(filepath.Dir(program), "..", lib, "python"+version), unix.F_OK) == nil
	})
}
