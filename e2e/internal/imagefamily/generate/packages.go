package main

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const (
	debianRoot = "/opt/skerry-tools/debian/rootfs.tar.gz"
	hostPrefix = "/opt/skerry-tools/python3.12"
	hostPython = hostPrefix + "/bin/python"
	hostUV     = "/opt/skerry-tools/uv/bin/uv"
)

// packages is a directory with one copy of each package. Its byte code is checked by hash.
type packages string

// run passes the arguments to a shell script.
func (p packages) run(script string, args ...string) (string, error) {
	cmd := exec.Command("sh", append([]string{"-ec", "umask 022\n" + script, "sh"}, args...)...)
	cmd.Dir, cmd.Stderr = string(p), os.Stderr
	cmd.Env = append(os.Environ(), "python="+hostPython, "uv="+hostUV, "UV_PYTHON="+hostPython, "UV_CACHE_DIR="+filepath.Join(string(p), "cache"))
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s with %q: %w", script, args, err)
	}
	return string(out), nil
}

// once returns a directory. If it is missing, the script creates it under the name "new".
func (p packages) once(name, script string, args ...string) (string, error) {
	dir := filepath.Join(string(p), name)
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	log.Print("installing ", name)
	if _, err := p.run("rm -rf new\n"+script, args...); err != nil {
		return "", err
	}
	return dir, os.Rename(filepath.Join(string(p), "new"), dir)
}

// compile writes byte code for the directory $2 of an image. Like pip, it skips invalid sources.
const compile = `
$python -W ignore -c 'import compileall, py_compile, sys
compileall.compile_dir("new", ddir="/" + sys.argv[1], force=True, quiet=2, invalidation_mode=py_compile.PycInvalidationMode.CHECKED_HASH)' "$2"`

func (p packages) python() (string, error) {
	return p.once("python", `cp -r "$1" new; find new -name '*.pyc' -delete`+compile, hostPrefix, pythonPrefix)
}

// wheel installs NAME==VERSION without its dependencies.
func (p packages) wheel(pin string) (string, error) {
	return p.once(pin, `$uv pip install --quiet --no-deps --only-binary :all: --target new "$1"; rm -rf new/bin new/.lock`+compile, pin, sitePackages)
}

// source unpacks the source release of NAME==VERSION.
func (p packages) source(pin string) (string, error) {
	return p.once("source-"+pin, `$python -m pip download --quiet --no-cache-dir --no-deps --no-binary "${1%==*}" --dest "sdist-$1" "$1"
		mkdir new; tar -xf "sdist-$1"/*.tar.gz -C new --strip-components 1 --no-same-owner --no-same-permissions`, pin)
}

// resolve adds the dependencies to requirements that are separated by spaces.
func (p packages) resolve(requirements string) ([]string, error) {
	out, err := p.run(`printf '%s\n' "$@" | $uv pip compile --quiet --python $python --no-header --no-annotate --only-binary :all: -`, strings.Fields(requirements)...)
	return strings.Fields(out), err
}
