package depfile

import (
	"errors"
	"fmt"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

// Assignment sets a variable, as "export Name="Value"" does in a shell.
type Assignment struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// maxExpanded limits the values of all assignments together.
const maxExpanded = 64 << 10

var (
	errTooLong    = fmt.Errorf("the variables are over the limit of %d KiB", maxExpanded>>10)
	errNeedsShell = errors.New("its value needs a shell")
)

// Assign evaluates assignments in order, and returns the variables that they set. outer has those
// that are set before. It fails only if the values are too long, for the assignments of a File.
func Assign(assignments []Assignment, outer map[string]string) (map[string]string, error) {
	set := map[string]string{}
	x := expander{lookup: func(name string) (string, error) {
		if value, ok := set[name]; ok {
			return value, nil
		}
		return outer[name], nil
	}}
	for _, a := range assignments {
		value, err := x.expand(a.Value)
		if err != nil {
			return nil, err
		}
		set[a.Name] = value
	}
	return set, nil
}

var literal = strings.NewReplacer(`\`, `\\`, "$", `\$`, "`", "\\`")

// expander expands $NAME, ${NAME}, ${NAME:-TEXT} and ${NAME:+TEXT} in double-quoted text.
type expander struct {
	lookup func(name string) (string, error)
	// rest is the text that is not read yet, and size the length of all results so far.
	rest string
	size int
}

func (x *expander) expand(text string) (string, error) {
	x.rest = text
	return x.text(0)
}

// text reads to the end, or in a depth of braces to the closing one.
func (x *expander) text(depth int) (string, error) {
	var out strings.Builder
	for x.rest != "" {
		if depth > 0 && x.rest[0] == '}' {
			x.rest = x.rest[1:]
			return out.String(), nil
		}
		part, err := x.part(depth)
		if err != nil {
			return "", err
		}
		x.size += len(part)
		if x.size > maxExpanded {
			return "", errTooLong
		}
		out.WriteString(part)
	}
	if depth > 0 {
		return "", errNeedsShell
	}
	return out.String(), nil
}

var (
	reference = lazyre.New(`^\$(?:([A-Za-z_]\w*)|\{([A-Za-z_]\w*)(\}|:-|:\+))`)
	// otherExpansion starts a command, arithmetic, a special parameter or another use of braces.
	otherExpansion = lazyre.New("^(`|\\$[({[0-9@*#?$!-])")
)

// part reads one character or one expansion.
func (x *expander) part(depth int) (string, error) {
	const maxDepth = 10
	text := x.rest
	switch {
	case len(text) > 1 && text[0] == '\\' && strings.ContainsRune("$`\\", rune(text[1])):
		x.rest = text[2:]
		return text[1:2], nil
	case depth > maxDepth, depth > 0 && strings.ContainsRune(`"'\`, rune(text[0])): // shells differ on quotes in braces
		return "", errNeedsShell
	case text[0] == '$' && reference.MatchString(text):
		return x.reference(depth)
	case (text[0] == '$' || text[0] == '`') && otherExpansion.MatchString(text):
		return "", errNeedsShell
	}
	x.rest = text[1:]
	return text[:1], nil
}

func (x *expander) reference(depth int) (string, error) {
	m := reference.FindStringSubmatch(x.rest)
	x.rest = x.rest[len(m[0]):]
	value, err := x.lookup(m[1] + m[2])
	operator := m[3]
	if err != nil || !strings.HasPrefix(operator, ":") {
		return value, err
	}
	alternative, err := x.text(depth + 1)
	if (value == "") == (operator == ":-") {
		return alternative, err
	}
	return value, err
}
