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

// chooser applies a Choice to a file.
type chooser struct {
	file    *File
	options Choice
	// applied are the options that the format has.
	applied map[string]bool
}

// chosen returns the values of an option, and notes that the format has it.
func (c *chooser) chosen(option string) []string {
	c.applied[option] = true
	return c.options[option]
}

func (c *chooser) flag(option string) bool { return c.chosen(option) != nil }

// chosenOf returns the normalized values of an option, which must be among those of the file.
func (c *chooser) chosenOf(option string, have []string) (out []string, err error) {
	known := map[string]bool{}
	for _, name := range have {
		known[normalKey(name)] = true
	}
	for _, value := range c.chosen(option) {
		if !known[normalKey(value)] {
			return nil, refuse(c.file.Path, oneOf(have), "has no %s %.80q", strings.TrimPrefix(option, "--"), value)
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

// check refuses an option that the format does not have.
func (c *chooser) check() error {
	for _, option := range keys(c.options) {
		if !c.applied[option] {
			return refuse(c.file.Path, "leave it out, or give the project's lock as the file", "%s does not apply to this format", option)
		}
	}
	return nil
}
