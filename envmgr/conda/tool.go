package conda

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"skerry.internal/envmgr"
	"skerry.internal/internal/linux/hostprobe"
)

// tool is what solves and links.
type tool struct {
	name string // rattler, micromamba, mamba or conda
	path string
	// base is where it has the channels by name, with a / at its end.
	base    string
	mirrors mirrors
}

const toolTimeout = 30 * time.Second

// oldest versions of command lines whose options and answers we know.
var oldest = map[string][2]int{"micromamba": {2, 0}, "mamba": {2, 0}, "conda": {23, 10}}

// tool finds it once; a later configuration takes a restart of the daemon.
func (m *Manager) tool(ctx context.Context) (tool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.found != nil {
		return *m.found, nil
	}
	t, err := hostprobe.Run(ctx, m.find)
	if err == nil {
		if t.mirrors, err = hostMirrors(); err != nil && t.name != "rattler" && !hostprobe.Inconclusive(err) {
			t.mirrors, err = mirrors{}, nil // the tool accepted the files and reported its base
		}
	}
	if hostprobe.Inconclusive(err) {
		return t, err
	}
	if err != nil {
		return t, envmgr.Refuse(envmgr.NoManager, "", "ask the runner's admin to set environments.conda or environments.rattler", "no conda here: %v", err)
	}
	if u := strings.TrimSuffix(t.base, "/"); checkURL(u) != nil {
		return t, envmgr.Refuse(envmgr.NoManager, "", "ask the runner's admin: the host's configuration of conda must give an https URL without credentials, which code of packages could read", "%s gives no address of channels that can be used", t.name)
	}
	m.found = &t
	return t, nil
}

func (m *Manager) find(ctx context.Context) (tool, error) {
	ctx, cancel := context.WithTimeout(ctx, toolTimeout)
	defer cancel()
	switch {
	case m.cfg.Command != "":
		return askCommand(ctx, m.cfg.Command)
	case m.cfg.Rattler != "":
		return m.askRattler(ctx)
	}
	why := errors.New("none of micromamba, mamba and conda is in PATH")
	for _, name := range []string{"micromamba", "mamba", "conda"} {
		path, err := exec.LookPath(name)
		if err != nil {
			continue
		}
		if !m.shown(path) {
			why = fmt.Errorf("sandboxes don't see %s: add its installation to sandbox.read_only", path)
			continue
		}
		t, err := askCommand(ctx, path)
		if err == nil || hostprobe.Inconclusive(err) {
			return t, err
		}
		why = err
	}
	return tool{}, why
}

// shown tells whether sandboxes see a program, and what a link leads to.
func (m *Manager) shown(path string) bool {
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return false
	}
	for _, p := range []string{path, real} {
		if !slices.ContainsFunc(append([]string{"/usr", "/bin"}, m.cfg.Shown...), func(dir string) bool { return strings.HasPrefix(p, dir+"/") }) {
			return false
		}
	}
	return true
}

var versionOfTool = regexp.MustCompile(`^(?:[a-z]+ )?([0-9]+)\.([0-9]+)[0-9a-z.]*$`)

// askCommand has a command line say its version and where it has the default
// channel, which its configuration may have changed.
func askCommand(ctx context.Context, path string) (tool, error) {
	t := tool{name: strings.TrimSuffix(filepath.Base(path), ".exe"), path: path}
	least, known := oldest[t.name]
	if !known {
		return t, fmt.Errorf("%s is neither micromamba nor mamba nor conda", path)
	}
	out, err := exec.CommandContext(ctx, path, "--version").Output()
	if err != nil {
		return t, fmt.Errorf("%s does not run: %w", path, err)
	}
	first, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	v := versionOfTool.FindStringSubmatch(first)
	if v == nil {
		return t, fmt.Errorf("%s does not say its version", path)
	}
	major, _ := strconv.Atoi(v[1])
	minor, _ := strconv.Atoi(v[2])
	if major < least[0] || major == least[0] && minor < least[1] {
		return t, fmt.Errorf("%s is version %d.%d, and %d.%d is needed", path, major, minor, least[0], least[1])
	}
	ask := exec.CommandContext(ctx, path, "info", "--json")
	ask.Env = append(os.Environ(), "CONDA_CHANNELS="+defaultChannel)
	if out, err = ask.Output(); err != nil {
		return t, fmt.Errorf("%s info --json fails: %w", path, err)
	}
	t.base, err = baseOf(out)
	return t, err
}

// baseOf reads where info --json has the default channel.
func baseOf(info []byte) (string, error) {
	var said struct {
		Channels []string `json:"channels"`
	}
	if err := json.Unmarshal(info, &said); err != nil {
		return "", fmt.Errorf("its info --json can't be read: %w", err)
	}
	for _, u := range said.Channels {
		if base, rest, ok := strings.Cut(u, "/"+defaultChannel); ok && (rest == "" || rest[0] == '/') {
			return base + "/", nil
		}
	}
	return "", errors.New("its info --json has no URL of the channel " + defaultChannel)
}

// askRattlerFor has py-rattler say where it has the default channel.
const askRattlerFor = `
import sys
sys.path.insert(0, sys.argv[1])
import rattler
print(rattler.Channel(sys.argv[2]).base_url)
`

func (m *Manager) askRattler(ctx context.Context) (tool, error) {
	t := tool{name: "rattler", path: m.cfg.Rattler}
	out, err := exec.CommandContext(ctx, m.cfg.Python, "-I", "-c", askRattlerFor, t.path, defaultChannel).Output()
	if hostprobe.Inconclusive(err) {
		return t, err
	}
	base, ok := strings.CutSuffix(strings.TrimSpace(string(out)), defaultChannel+"/")
	if err != nil || !ok {
		return t, fmt.Errorf("%s has no py-rattler that %s can use (environments.rattler): %s", t.path, m.cfg.Python, whyNot(err))
	}
	t.base = base
	return t, nil
}

func whyNot(err error) string {
	var exit *exec.ExitError
	switch {
	case err == nil:
		return "it does not say where its channels are"
	case errors.As(err, &exit):
		lines := strings.Split(strings.TrimSpace(string(exit.Stderr)), "\n")
		return lines[len(lines)-1]
	}
	return err.Error()
}
