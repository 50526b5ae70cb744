package sudo

import (
	"encoding/json"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/passwd"
	"skerry.internal/internal/linux/safelink"
)

// The files that a sandbox with a root user has. Its root cannot change them.
const (
	// Program runs runnerd-shim. It is set-uid if there is a sudo user.
	Program = ownDir + "sudo"
	// ConfigFile has a Config as JSON.
	ConfigFile = ownDir + "sudo.json"

	ownDir = "/.skerry/"
)

// Config says how a sandbox changes users.
type Config struct {
	// User may become any other.
	User string
	// KeepGroups keeps the host's groups, as the instance's commands do.
	KeepGroups bool
	// OneID says that the sandbox has one id. Another user is that id in a nested user namespace.
	OneID bool
	// Owner is set if a sandbox with a range mounts the files of an ordinary user of the host.
	Owner *Owner `json:",omitempty"`
	// NoNewPrivileges keeps all users but root from becoming another. The kernel's flag cannot do that
	// where a user is a nested user namespace.
	NoNewPrivileges bool `json:",omitempty"`
}

// ReadConfig returns the zero value in a sandbox without a root user.
func ReadConfig() (c Config) {
	_ = json.Unmarshal([]byte(passwd.ReadText(ConfigFile)), &c)
	return c
}

// links come before the image's programs in the usual PATH.
var links = map[string]string{"sudo": "/usr/local/bin/sudo", "su": "/usr/local/bin/su", "gosu": "/usr/local/sbin/gosu"}

// Link adds the links that the image needs, and removes those that a snapshot brought. It leaves
// the image's own files and mounted directories alone, and ignores failures.
func (c Config) Link() {
	for name, link := range links {
		wanted := name == "sudo" && c.User != "" || (c.OneID || name == "sudo" && c.Owner.InImage()) && original(name) != ""
		SetLink(link, Program, wanted)
	}
}

// SetLink is Link for one of Skerry's programs.
func SetLink(link, program string, wanted bool) {
	target, _ := os.Readlink(link)
	if wanted && target == program || !wanted && target == "" || !layer.SameMount("/", path.Dir(link)) {
		return
	}
	dir, err := safelink.OpenDir(path.Dir(link), 0o755)
	if err != nil {
		return
	}
	defer unix.Close(dir)
	if strings.HasPrefix(target, ownDir) {
		_ = unix.Unlinkat(dir, path.Base(link), 0)
	}
	if wanted {
		_ = unix.Symlinkat(program, dir, path.Base(link))
	}
}

// original returns the image's program that a link hides, or "".
func original(name string) string {
	own, _ := os.Stat(Program)
	_, later, _ := strings.Cut(securePath, path.Dir(links[name])+":")
	for dir := range strings.SplitSeq(later, ":") {
		if info, err := os.Stat(dir + "/" + name); err == nil && !os.SameFile(info, own) {
			return dir + "/" + name
		}
	}
	return ""
}
