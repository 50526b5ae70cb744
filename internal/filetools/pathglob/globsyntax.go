package pathglob

import (
	"fmt"
	"strconv"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

const (
	maxAlternatives = 1024
	maxExpansion    = 32 << 10
)

var (
	// globToken matches an escape, a class, a run of stars, a brace or a comma.
	globToken    = lazyre.New(`\\.|\[[!^]?\]?(?:\[:\w+:\]|\\.|[^\]])*\]|\*+|[{},]`)
	extendedGlob = lazyre.New(`[@+*?]\([^)]*\||(^|/)[!@]\(`)
	braceRange   = lazyre.New(`^(?:(\d{1,9})\.\.(\d{1,9})|([a-zA-Z])\.\.([a-zA-Z]))$`)
	classSyntax  = strings.NewReplacer("[:digit:]", "0-9", "[:alpha:]", "a-zA-Z", "[:alnum:]", "a-zA-Z0-9", "[:upper:]", "A-Z", "[:lower:]", "a-z",
		"[:xdigit:]", "0-9a-fA-F", "[:space:]", " \t-\r", "[:blank:]", " \t", "[:print:]", " -~", "[:graph:]", "\\!-~", "[:cntrl:]", "\x01-\x1f\x7f",
		"[:punct:]", "\\!-/:-@\\[-`{-~", "[[]", `\[`, "[]", `[\]`, "[!]", `[!\]`, "[^]", `[^\]`)
)

// NamePattern translates one component, with literal braces, for doublestar.
func NamePattern(name string) string {
	return globToken().ReplaceAllStringFunc(name, func(token string) string {
		switch {
		case token == "{" || token == "}":
			return `\` + token
		case token[0] == '[':
			return classSyntax.Replace(token)
		case token[0] == '*' && name != "**":
			return "*"
		}
		return token
	})
}

// expandBraces returns the alternatives of a pattern, unless they exceed the limits.
func expandBraces(pattern string) (done []string, ok bool) {
	size := len(pattern)
	for queue := []string{pattern}; len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		begin, end, choices := firstBraces(p)
		if choices == nil {
			done = append(done, p)
			continue
		}
		if len(choices) == 1 {
			choices = expandRange(choices[0])
		}
		for _, c := range choices {
			queue = append(queue, p[:begin]+c+p[end:])
			if size += len(queue[len(queue)-1]); size > maxExpansion || len(done)+len(queue)-1 > maxAlternatives {
				return nil, false
			}
		}
	}
	return done, true
}

// firstBraces splits the first balanced group, p[begin:end], at its commas.
func firstBraces(p string) (begin, end int, choices []string) {
	depth, from := 0, 0
	for _, token := range globToken().FindAllStringIndex(p, -1) {
		i := token[0]
		if depth == 1 && (p[i] == ',' || p[i] == '}') {
			choices, from = append(choices, p[from:i]), i+1
		}
		if p[i] == '{' {
			if depth++; depth == 1 {
				begin, from = i, i+1
			}
		} else if p[i] == '}' && depth > 0 {
			if depth--; depth == 0 {
				return begin, i + 1, choices
			}
		}
	}
	return 0, 0, nil
}

// expandRange expands 1..3, 01..10 or a..c. Other text is its own only choice.
func expandRange(text string) (choices []string) {
	m := braceRange.FindStringSubmatch(text)
	if m == nil {
		return []string{text}
	}
	if m[3] != "" {
		return []string{"[" + min(m[3], m[4]) + "-" + max(m[3], m[4]) + "]"}
	}
	a, _ := strconv.Atoi(m[1])
	b, _ := strconv.Atoi(m[2])
	width := 0
	if strconv.Itoa(a) != m[1] || strconv.Itoa(b) != m[2] {
		width = max(len(m[1]), len(m[2]))
	}
	for n := min(a, b); n <= max(a, b) && len(choices) <= maxAlternatives; n++ {
		choices = append(choices, fmt.Sprintf("%0*d", width, n))
	}
	return choices
}
