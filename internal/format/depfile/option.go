package depfile

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

// Option is one of pip's options, by its long name.
type Option struct{ Name, Value string }

// takesValue has the options of pip's requirements files, and three of its command line.
var takesValue = map[string]bool{
	"--index-url": true, "--extra-index-url": true, "--no-index": false, "--find-links": true, "--trusted-host": true,
	"--requirement": true, "--constraint": true, "--editable": true, "--use-feature": true,
	"--no-binary": true, "--only-binary": true, "--prefer-binary": false, "--pre": false, "--all-releases": true, "--only-final": true,
	"--require-hashes": false, "--no-require-hashes": false, "--hash": true, "--config-settings": true, "--global-option": true,
	"--no-deps": false, "--no-build-isolation": false, "--only-deps": false,
}

var aliases = map[string]string{"-i": "--index-url", "--pypi-url": "--index-url", "-f": "--find-links", "-r": "--requirement", "-c": "--constraint",
	"-e": "--editable", "-C": "--config-settings", "--no-dependencies": "--no-deps"}

var (
	firstOption = lazyre.New(`^-|\s--?[a-zA-Z]`)
	word        = lazyre.New(`(?:"[^"]*"|'[^']*'|\S)+`)
	quotedPart  = lazyre.New(`"[^"]*"|'[^']*'`)
	plainValue  = lazyre.New(`^[\w:=,./+-]*$`)
)

// String returns the option as one word of a POSIX shell.
func (o Option) String() string {
	switch {
	case o.Value == "":
		return o.Name
	case plainValue.MatchString(o.Value):
		return o.Name + "=" + o.Value
	}
	return o.Name + "='" + strings.ReplaceAll(o.Value, `'`, `'"'"'`) + "'"
}

// OfPackage reports whether the option says how to install a single package.
func (o Option) OfPackage() bool {
	return o.Name == "--config-settings" || o.Name == "--no-deps" || o.Name == "--no-build-isolation"
}

// longName resolves aliases and, like pip, unambiguous abbreviations. It is empty for an unknown option.
func longName(name string) string {
	if _, exact := takesValue[name]; exact {
		return name
	}
	if long, ok := aliases[name]; ok {
		return long
	}
	matches := slices.DeleteFunc(slices.Collect(maps.Keys(takesValue)), func(long string) bool { return !strings.HasPrefix(long, name) })
	if len(matches) != 1 {
		return ""
	}
	return matches[0]
}

// maxOptions leaves space for the hashes of all wheels of a release.
const maxOptions = 4096

// CutOptions splits a line into the requirement, which may be empty, and the options
// after it. A backslash is an ordinary character, because Windows paths have them.
func CutOptions(line string) (requirement string, options []Option, err error) {
	at := firstOption().FindStringIndex(line)
	if at == nil {
		return line, nil, nil
	}
	words := word().FindAllString(line[at[0]:], maxOptions+1)
	if len(words) > maxOptions {
		return "", nil, fmt.Errorf("is over the limit of %d options and values", maxOptions)
	}
	for i, w := range words {
		words[i] = quotedPart().ReplaceAllStringFunc(w, func(q string) string { return q[1 : len(q)-1] })
	}
	for len(words) > 0 {
		var o Option
		if o, words, err = nextOption(words); err != nil {
			return "", nil, err
		}
		options = append(options, o)
	}
	return strings.TrimSpace(line[:at[0]]), options, nil
}

func nextOption(words []string) (o Option, rest []string, err error) {
	name, value, attached := strings.Cut(words[0], "=")
	if !strings.HasPrefix(name, "--") && len(name) > 2 {
		name, value, attached = name[:2], words[0][2:], true
	}
	o, rest = Option{longName(name), value}, words[1:]
	if takesValue[o.Name] && !attached && len(rest) > 0 {
		o.Value, rest = rest[0], rest[1:]
	}
	switch {
	case !strings.HasPrefix(name, "-"):
		err = errors.New("has text after its options")
	case o.Name == "":
		err = fmt.Errorf("the option %.40s is not supported", name)
	case takesValue[o.Name] && o.Value == "":
		err = fmt.Errorf("%s has no value", name)
	case !takesValue[o.Name] && attached:
		err = fmt.Errorf("%s takes no value", name)
	case o.Name == "--config-settings" && !strings.Contains(o.Value, "="):
		err = fmt.Errorf("%s needs KEY=VALUE", name)
	case o.Name == "--global-option": // setuptools reads it from the settings
		o = Option{"--config-settings", "--global-option=" + o.Value}
	}
	return o, rest, err
}

// OptionRemedy is the remedy for an error of CutOptions.
const OptionRemedy = "correct or remove the option; put each package on its own line, and quote values that have spaces"
