package depfile

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync/atomic"
)

// pixiValue is a value of activation.env. It can use the variables that are written above it.
type pixiValue struct {
	text string
	// order increases through a file. The decoder does not keep the order of a table's keys.
	order uint64
}

var decodedValues atomic.Uint64

// UnmarshalText implements encoding.TextUnmarshaler.
func (v *pixiValue) UnmarshalText(text []byte) error {
	*v = pixiValue{string(text), decodedValues.Add(1)}
	return nil
}

// assignments returns activation.env in the order in which pixi exports it: the features and
// targets by priority, each as written. Only the first value of a variable counts.
func (m *pixiManifest) assignments(environment string) (out []Assignment, scripts bool) {
	seen := map[string]bool{}
	features, _ := m.features(environment)
	for _, f := range features {
		for _, t := range slices.Backward(f.targets()) {
			scripts = scripts || len(t.Activation.Scripts) > 0
			env := t.Activation.Env
			names := keys(env)
			slices.SortFunc(names, func(a, b string) int { return cmp.Compare(env[a].order, env[b].order) })
			for _, name := range names {
				if !seen[name] {
					out = append(out, Assignment{name, env[name].text})
				}
				seen[name] = true
			}
		}
	}
	return out, scripts
}

// ownVariables returns those that pixi sets. root is the project's directory.
func (m *pixiManifest) ownVariables(environment, root string) []Assignment {
	w := m.workspace()
	return slices.DeleteFunc([]Assignment{
		{"PIXI_PROJECT_ROOT", root},
		{"PIXI_PROJECT_MANIFEST", path.Join(root, m.base)},
		{"PIXI_PROJECT_NAME", w.Name},
		{"PIXI_PROJECT_VERSION", w.Version},
		{"PIXI_ENVIRONMENT_NAME", environment},
	}, func(a Assignment) bool { return a.Value == "" })
}

// activate sets the variables of an environment that need no shell.
func (m *pixiManifest) activate(f *File, environment, root string) error {
	assignments, scripts := m.assignments(environment)
	if scripts {
		f.warn(f.Path, "the activation scripts are not run")
	}
	a := activator{file: f, known: map[string]error{"CONDA_PREFIX": nil, "PATH": nil}}
	a.expander.lookup = a.lookup
	for _, own := range m.ownVariables(environment, root) {
		a.add(Assignment{own.Name, literal.Replace(own.Value)}, nil)
	}
	for _, assignment := range assignments {
		if err := a.assign(assignment); err != nil {
			return refuse(f.Path, "set some for each command instead", "%v", err)
		}
	}
	return nil
}

// activator checks assignments. Their values are known only when the packages have set their variables.
type activator struct {
	file     *File
	expander expander
	// known has the variables so far, each with the reason why it is not set, or nil.
	known map[string]error
	// undefined are the other variables that the current assignment uses.
	undefined []string
}

// perCommand are variables whose value depends on the command, or on pixi's own installation.
var perCommand = []string{"HOME", "USER", "LOGNAME", "SHELL", "TMPDIR", "PWD", "OLDPWD", "UID", "HOSTNAME", "RANDOM", "INIT_CWD", "CONDA_DEFAULT_ENV"}

func (a *activator) lookup(name string) (string, error) {
	reason, known := a.known[name]
	if reason != nil || !known && (slices.Contains(perCommand, name) || strings.HasPrefix(name, "PIXI_")) {
		return "", fmt.Errorf("$%.80s is not known when the environment is built", name)
	}
	if !known {
		a.undefined = append(a.undefined, name)
	}
	return "", nil
}

func (a *activator) assign(assignment Assignment) error {
	name, value := assignment.Name, assignment.Value
	plain := !strings.ContainsAny(value, "$`")
	if plain { // pixi quotes such a value completely
		assignment.Value = literal.Replace(value)
	}
	a.undefined = nil
	_, err := a.expander.expand(assignment.Value)
	if errors.Is(err, errTooLong) || len(value) > maxExpanded || len(a.known) > maxAssignments {
		return fmt.Errorf("%w, or of %d variables", errTooLong, maxAssignments)
	}
	a.add(assignment, err)
	if err != nil {
		a.file.warn(a.file.Path, "the variable %.80s is not set: %v; set it for each command instead", name, err)
		return nil
	}
	if plain {
		a.file.setVariable(name, value)
	}
	if others := slices.DeleteFunc(a.undefined, func(used string) bool { return used == name }); len(others) > 0 {
		a.file.warn(a.file.Path, "the variable %.80s uses $%.80s, which is empty unless a package sets it", name, others[0])
	}
	return nil
}

const maxAssignments = 256

func (a *activator) add(assignment Assignment, reason error) {
	a.known[assignment.Name] = reason
	if reason == nil {
		a.file.Activation = append(a.file.Activation, assignment)
	}
}

func (f *File) setVariable(name, value string) {
	if f.Variables == nil {
		f.Variables = map[string]string{}
	}
	f.Variables[name] = value
}
