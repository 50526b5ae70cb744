package manifest

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Run is what a command is made for. Paths are those in the sandbox.
type Run struct {
	Python    string // the environment's interpreter, or the system's
	Workspace string
	Config    string            // "": the job has none
	Files     string            // where Workload.Files are; "": FileDir
	Inputs    map[string]string // Config.Inputs
	Devices   []int             // as the sandbox numbers them
}

// errLacking says that a job has no such thing, which its workload allows.
var errLacking = errors.New("this job has none")

// Command fills the templates in. A value is never split into several arguments,
// and one that would be taken for an option is refused. Variables about what is
// optional, and not there, are not set.
func (w *Workload) Command(r Run) (argv []string, env map[string]string, err error) {
	if err := w.complete(r); err != nil {
		return nil, nil, fmt.Errorf("workload %s: %w", w.ID, err)
	}
	value := func(kind, name string) (string, error) { return w.value(r, kind, name) }
	for i, t := range w.argv {
		arg, err := t.fill(value)
		if err != nil {
			return nil, nil, fmt.Errorf("workload %s: argv[%d]: %w", w.ID, i, err)
		}
		argv = append(argv, arg)
	}
	env = map[string]string{}
	for name, t := range w.env {
		text, err := t.fill(value)
		if errors.Is(err, errLacking) {
			continue
		}
		if err != nil {
			return nil, nil, fmt.Errorf("workload %s: env.%s: %w", w.ID, name, err)
		}
		env[name] = text
	}
	return argv, env, nil
}

// complete is an error where a job lacks what its workload requires.
func (w *Workload) complete(r Run) error {
	if w.Unavailable != "" {
		return errors.New(w.Unavailable)
	}
	if w.ConfigRequired && r.Config == "" {
		return errors.New("the job has no config")
	}
	for _, in := range w.Inputs {
		if !in.Optional && r.Inputs[in.Name] == "" {
			return fmt.Errorf("the job has no input %s", in.Name)
		}
	}
	if r.Workspace == "" {
		return errors.New("the job has no workspace")
	}
	return nil
}

func (w *Workload) asset(name string) *Asset {
	if i := slices.IndexFunc(w.Assets, func(a Asset) bool { return a.Name == name }); i >= 0 {
		return &w.Assets[i]
	}
	return nil
}

func (w *Workload) value(r Run, kind, name string) (string, error) {
	var value string
	switch kind {
	case "python":
		value = r.Python
	case "workspace":
		value = r.Workspace
	case "config":
		value = r.Config
	case "file":
		value = path.Join(cmp.Or(r.Files, FileDir), name)
	case "asset":
		if a := w.asset(name); a != nil && a.Host != "" {
			value = a.Sandbox
		}
	case "input":
		input := r.Inputs[name]
		if input != "" && (strings.HasPrefix(input, "-") || !filepath.IsLocal(input)) {
			return "", fmt.Errorf("input %s is not a path beneath the workspace: %q", name, clip(input))
		}
		if input != "" {
			value = path.Join(r.Workspace, input)
		}
	case "npu":
		return r.npu(name)
	}
	switch {
	case value == "":
		return "", fmt.Errorf("%s: %w", strings.TrimSpace(kind+" "+name), errLacking)
	case strings.HasPrefix(value, "-"):
		return "", fmt.Errorf("%s %q would be taken for an option", kind, clip(value))
	case strings.ContainsRune(value, 0):
		return "", fmt.Errorf("%s %q has a NUL byte", kind, clip(value))
	}
	return value, nil
}

func (r Run) npu(name string) (string, error) {
	if name == "count" {
		return strconv.Itoa(len(r.Devices)), nil
	}
	ids := make([]string, len(r.Devices))
	for i, id := range r.Devices {
		if id < 0 {
			return "", fmt.Errorf("device number %d is negative", id)
		}
		ids[i] = strconv.Itoa(id)
	}
	return strings.Join(ids, ","), nil
}
