// Package remote installs and runs skerry on another host, through the system's ssh.
// The host needs a POSIX shell, tar and gzip.
package remote

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"skerry.internal/internal/base/loginshell"
	"skerry.internal/internal/base/rendezvous"
	"skerry.internal/internal/base/shellword"
)

// ErrLogin means that ssh could not connect. It has printed why.
var ErrLogin = errors.New("ssh failed")

// ErrReported means that the remote skerry failed, and has printed why.
var ErrReported = errors.New("the remote command failed")

// Host is an ssh destination.
type Host struct {
	Name string
	// Batch forbids questions for a password.
	Batch bool
	// Unattended forbids a new login after a refused one, because a script may repeat the command.
	Unattended bool
	Stderr     io.Writer
}

// run returns the output after rendezvous.Marker.
func (h Host) run(ctx context.Context, stdin io.Reader, argv ...string) (string, error) {
	ssh := rendezvous.NewSSH(ctx, h.Name, h.Batch)
	refusal := ssh.Refusal()
	barred := h.Unattended && refusal != nil
	if barred {
		ssh = ssh.WithoutLogin()
	}
	var stderr strings.Builder
	cmd := ssh.Command(ctx, argv...)
	cmd.Stdin, cmd.Stderr = stdin, io.MultiWriter(&stderr, h.Stderr)
	if barred { // ssh would report a connection that it has not made
		cmd.Stderr = &stderr
	}
	out, err := cmd.Output()
	if barred && cmd.ProcessState.ExitCode() != rendezvous.SSHFailed {
		_, _ = io.WriteString(h.Stderr, stderr.String())
	}
	_, own, found := strings.Cut(string(out), rendezvous.Marker+"\n")
	if found && !barred {
		ssh.NoteLogin()
	}
	switch code := cmd.ProcessState.ExitCode(); {
	case cmd.ProcessState == nil:
		return "", fmt.Errorf("%w: %w; install OpenSSH's client", ErrLogin, err)
	case code == rendezvous.SSHFailed && barred:
		return "", refusal
	case code == rendezvous.SSHFailed:
		_ = ssh.NoteFailure(stderr.String()) // ssh has printed it
		return "", fmt.Errorf("%w; check that this works: ssh %s", ErrLogin, shellword.Quote(h.Name))
	case code == skerryFailed:
		return "", ErrReported
	case code != 0:
		return "", fmt.Errorf("on %s: %w", h.Name, cmp.Or(ctx.Err(), err))
	case !found:
		return "", fmt.Errorf("%s did not run the command; check that its login scripts start no other shell", h.Name)
	}
	return own, nil
}

// skerryFailed is the exit code for skerry's own errors.
const skerryFailed = 125

// inLogin wraps a command so that it has the environment of a login, in which sites put Slurm and proxies.
func inLogin(argv ...string) []string {
	const withBash = `s=$1; shift; if command -v bash >/dev/null; then exec bash --norc -c "$s" skerry "$@"; fi; exec "$@"`
	return append([]string{"sh", "-c", withBash, "sh", loginshell.ForCommand + `exec "$@"`}, argv...)
}

// Call runs a skerry command that ends with Respond, and decodes its result.
func (h Host) Call(ctx context.Context, result any, program string, args ...string) error {
	out, err := h.run(ctx, nil, inLogin(append([]string{program}, args...)...)...)
	if err != nil {
		return err
	}
	return json.NewDecoder(strings.NewReader(out)).Decode(result)
}

// Respond prints the result for Call.
func Respond(w io.Writer, result any) error {
	fmt.Fprintln(w, rendezvous.Marker)
	return json.NewEncoder(w).Encode(result)
}

// Site is what a host has.
type Site struct {
	// Arch is in Go's terms.
	Arch string
	// Program is the skerry that last started the cluster, or empty.
	Program string
	// installs has a directory for each of the installed releases.
	installs  string
	installed []string
}

// inspect must agree with the default of skerry up --dir.
const inspect = `d=${XDG_DATA_HOME:-$HOME/.local/share}/skerry; [ "$(id -u)" != 0 ] || d=/var/lib/skerry; p=${2:-$d/up}/` + rendezvous.Program +
	`; [ -x "$p" ] && ` + rendezvous.IsOwnProgram + ` || p=; printf '%s\n' "$1" "$(uname -sm)" "$p" "$d/programs"; ls "$d/programs" 2>/dev/null; true`

// Inspect describes the host, and the cluster in dir. An empty dir is the default one.
func (h Host) Inspect(ctx context.Context, dir string) (Site, error) {
	out, err := h.run(ctx, nil, inLogin("sh", "-c", inspect, "sh", rendezvous.Marker, dir)...)
	if err != nil {
		return Site{}, err
	}
	lines := append(strings.Split(out, "\n"), "", "")
	arch := map[string]string{"Linux x86_64": "amd64", "Linux aarch64": "arm64"}[lines[0]]
	if arch == "" {
		return Site{}, fmt.Errorf("--ssh: %s is %.64q; name a Linux host with x86_64 or aarch64", h.Name, lines[0])
	}
	return Site{Arch: arch, Program: lines[1], installs: lines[2], installed: lines[3:]}, nil
}

// install makes the directory appear whole, or not at all.
const install = `set -e; umask 022; mkdir -p "${2%/*}"; t=$(mktemp -d "${2%/*}/.new.XXXXXX"); trap 'rm -rf "$t"' EXIT; tar -xzf - -C "$t"; ` +
	`rm "$t/` + lastEntry + `"; chmod 755 "$t"; "$t/skerry" version >/dev/null; mv -T "$t" "$2" || [ -d "$2" ]; printf '%s\n' "$1"`

// Install copies a release unless the host has it, and returns the path of its skerry.
// Earlier releases stay, because running jobs use them.
func (h Host) Install(ctx context.Context, site Site, r Release) (string, error) {
	dir := path.Join(site.installs, r.id)
	if slices.Contains(site.installed, r.id) {
		return dir + "/skerry", nil
	}
	fmt.Fprintf(h.Stderr, "skerry: copying the programs from %s to %s:%s\n", r.path, h.Name, dir)
	in, out := io.Pipe()
	packed := make(chan error, 1)
	go func() { packed <- r.pack(out); _ = out.Close() }()
	_, err := h.run(ctx, in, "sh", "-c", install, "sh", rendezvous.Marker, dir)
	_ = in.Close()
	if err := <-packed; err != nil && !errors.Is(err, io.ErrClosedPipe) {
		return "", err
	}
	if err != nil {
		return "", fmt.Errorf("copy the programs: %w; check that %s has space and allows programs", err, site.installs)
	}
	return dir + "/skerry", nil
}
