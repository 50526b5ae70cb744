package launch

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"skerry.internal/internal/base/lazyre"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/devices"
	"skerry.internal/sandbox"
)

// hostNamePattern has a letter in its last label, so that no name is an address.
var hostNamePattern = lazyre.New(`^([a-z0-9]([a-z0-9-]*[a-z0-9])?\.)*([a-z0-9][a-z0-9-]*)?[a-z]([a-z0-9-]*[a-z0-9])?$`)

const (
	rankPrefix = "rank-"
	namesDir   = "names"
)

// generatedFile is a file that the runner writes for one sandbox.
type generatedFile struct {
	target  string
	content func(*request) ([]byte, error)
}

var hostResolver = generatedFile{"/etc/resolv.conf", func(*request) ([]byte, error) { return readIfExists("/etc/resolv.conf") }}

func hostnameFile(name string) generatedFile {
	return generatedFile{"/etc/hostname", func(*request) ([]byte, error) { return []byte(name + "\n"), nil }}
}

func commandFiles(r *request) []generatedFile {
	if !r.HostNetwork {
		return nil
	}
	return []generatedFile{{"/etc/hosts", func(r *request) ([]byte, error) { return hostsFile(r, nil) }}, hostResolver}
}

func rankFiles(r *request) []generatedFile {
	files := []generatedFile{{"/etc/hosts", rankHostsFile}, hostnameFile(rankName(r.Rank.Index))}
	if r.HostNetwork {
		files = append(files, hostResolver)
	}
	if r.Rank.Table != "" {
		files = append(files, generatedFile{rankTablePath, func(r *request) ([]byte, error) { return rankTable(r.Rank) }})
	}
	return files
}

func instanceFiles(r *request) (files []generatedFile) {
	box := r.Instance.Sandbox
	named := r.Instance.HostSystem && box.Hostname != "" // an image's own files are changed instead
	if named {
		files = append(files, hostnameFile(box.Hostname))
	}
	if r.HostNetwork { // as mounts, so that no snapshot has the host's names
		files = append(files, hostResolver)
	}
	if r.HostNetwork || r.Instance.HostSystem {
		files = append(files, generatedFile{"/etc/hosts", instanceHostsFile})
	}
	return files
}

// generatedHook mounts the generated files. None of them is secret.
func generatedHook(dataDir string, log *slog.Logger) hook {
	store := devices.JobFiles{Dir: filepath.Join(dataDir, namesDir), Log: log}
	source := func(r *request, f generatedFile) string {
		return filepath.Join(store.Dir, r.id, filepath.Base(f.target))
	}
	return hook{
		prepare: func(_ context.Context, r *request) error {
			for _, f := range r.plan.generated(r) {
				content, err := f.content(r)
				if err == nil {
					err = writeReadable(source(r, f), content)
				}
				if err != nil {
					return fmt.Errorf("write %s: %w", f.target, err)
				}
			}
			return nil
		},
		apply: func(r *request, p *sandbox.Policy) error {
			for _, f := range r.plan.generated(r) {
				p.ReadOnly = append(p.ReadOnly, sandbox.Bind{Source: source(r, f), Target: f.target})
			}
			return nil
		},
		release: store.Remove,
		sweep: func(live func(string) bool) error {
			store.Sweep(live)
			return nil
		},
	}
}

// AddHostsLine extends the /etc/hosts of a running instance without an image, unless that has the line.
func (l *Launcher) AddHostsLine(id, line string) error {
	name := filepath.Join(l.cfg.DataDir, namesDir, id, "hosts")
	if text, err := os.ReadFile(name); err != nil || strings.Contains(string(text), line) {
		return err
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0) // in place, because it is mounted
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, line)
	return errors.Join(err, f.Close())
}

// writeReadable ignores the umask, because the sandbox's user and runc must reach the file.
func writeReadable(name string, content []byte) error {
	dir := filepath.Dir(name)
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return err
	}
	return errors.Join(os.WriteFile(name, content, 0o644), os.Chmod(name, 0o644), os.Chmod(dir, 0o711), os.Chmod(filepath.Dir(dir), 0o711))
}

func readIfExists(name string) ([]byte, error) {
	content, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return content, err
}

func rankName(index int) string { return fmt.Sprint(rankPrefix, index) }

func rankHostsFile(r *request) ([]byte, error) { return hostsFile(r, r.Rank.Hosts) }

func instanceHostsFile(r *request) ([]byte, error) {
	text, err := hostsFile(r, nil)
	box := r.Instance.Sandbox
	if r.HostNetwork || len(box.Hosts) > 0 { // the host's file may lack its last newline
		text = fmt.Append(text, "\n", strings.Join(box.Hosts, "\n"), "\n")
	}
	if box.Hostname != "" && box.Member.Number == 0 {
		text = fmt.Appendln(text, "127.0.1.1", box.Hostname)
	}
	return text, err
}

// hostsFile puts the ranks before the host's entries, which may map a runner's name to loopback.
func hostsFile(r *request, ranks []*skerryv1.RankHost) ([]byte, error) {
	text := []byte("127.0.0.1 localhost skerry\n::1 localhost\n")
	for i, h := range ranks {
		address, err := netip.ParseAddr(h.GetAddress())
		if err != nil || address.Zone() != "" {
			return nil, refuse("rank %d reported the invalid address %.64q", i, h.GetAddress())
		}
		text = fmt.Append(text, address, " ", rankName(i))
		if name := h.GetRunner(); hostNamePattern.MatchString(name) && name != "localhost" && !strings.HasPrefix(name, rankPrefix) {
			text = fmt.Append(text, " ", name)
		}
		if text = append(text, '\n'); address.Is4() {
			// PyTorch looks up its peers in this form, and would wait for DNS. A name of its own keeps it out of other lookups.
			text = fmt.Append(text, "::ffff:", address, " ", rankName(i), "-mapped\n")
		}
	}
	if !r.HostNetwork {
		return text, nil
	}
	own, err := readIfExists("/etc/hosts")
	return append(text, own...), err
}
