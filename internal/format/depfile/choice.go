package depfile

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Options that choose a part of a file. They have the names that uv gives them.
const (
	optExtra           = "--extra"
	optGroup           = "--group"
	optNoDefaultGroups = "--no-default-groups"
	optAllPackages     = "--all-packages"
	optNoLocal         = "--no-install-local"
	optPixiEnvironment = "--pixi-environment"
)

var choiceTakesValue = map[string]bool{optExtra: true, optGroup: true, optPixiEnvironment: true,
	optNoDefaultGroups: false, optAllPackages: false, optNoLocal: false}

// Choice selects a part of a lock or of a pixi manifest. It has the values of each option.
// Without options, it selects what the file's own tool installs by default.
type Choice map[string][]string

// TakeChoice removes the options of a Choice from a package list. A value may be the
// next entry. An error is an *Error.
func TakeChoice(packages []string) (c Choice, rest []string, err error) {
	c = Choice{}
	for i := 0; i < len(packages); i++ {
		name, value, joined := strings.Cut(strings.Replace(packages[i], " ", "=", 1), "=")
		takesValue, known := choiceTakesValue[name]
		if !known {
			rest = append(rest, packages[i])
			continue
		}
		at := fmt.Sprintf("packages[%d]", i)
		if takesValue && !joined && i+1 < len(packages) {
			i++
			value = packages[i]
		}
		switch value = strings.TrimSpace(value); {
		case takesValue && value == "":
			return nil, nil, refuse(at, "write "+name+"=NAME", "%s has no value", name)
		case !takesValue && joined:
			return nil, nil, refuse(at, "give it as an entry of its own", "%s takes no value", name)
		case name == optPixiEnvironment && c[name] != nil:
			return nil, nil, refuse(at, "give one", "%s is repeated", name)
		}
		c[name] = append(c[name], value)
	}
	return c, rest, nil
}

// chosen returns the values of an option, and notes that the format has it.
func (p *parser) chosen(option string) []string {
	p.applied[option] = true
	return p.Choice[option]
}

func (p *parser) flag(option string) bool { return p.chosen(option) != nil }

// chosenOf returns the normalized values of an option, which must be among those of the file.
func (p *parser) chosenOf(option string, have []string) (out []string, err error) {
	known := map[string]bool{}
	for _, name := range have {
		known[normalKey(name)] = true
	}
	for _, value := range p.chosen(option) {
		if !known[normalKey(value)] {
			return nil, refuse(p.Path, oneOf(have), "has no %s %.80q", strings.TrimPrefix(option, "--"), value)
		}
		out = append(out, normalKey(value))
	}
	return out, nil
}

func normalKey(name string) string { return strings.ToLower(separators.ReplaceAllString(name, "-")) }

func oneOf(names []string) string {
	if len(names) == 0 {
		return "leave the option out"
	}
	return "use one of: " + listed(names)
}

func listed(names []string) string {
	return fmt.Sprintf("%.400s", strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", "))
}

func keys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// checkChoice refuses an option that the format does not have.
func (p *parser) checkChoice() error {
	for _, option := range keys(p.Choice) {
		if !p.applied[option] {
			return refuse(p.Path, "leave it out, or give the project's lock as the file", "%s does not apply to this format", option)
		}
	}
	return nil
}
