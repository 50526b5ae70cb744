package depfile

import (
	"cmp"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"skerry.internal/internal/base/lazyre"
)

// The names of this host in conda and in Python. The runner's parse is the one that counts.
var (
	condaPlatform = "linux-" + map[string]string{"amd64": "64", "arm64": "aarch64"}[runtime.GOARCH]
	machine       = map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH]
)

// hostVariables are the marker variables that do not depend on the version of Python.
var hostVariables = sync.OnceValue(func() map[string]string {
	kernel := func(name string) string {
		text, _ := os.ReadFile("/proc/sys/kernel/" + name) // absent on a client that is not Linux
		return strings.TrimSpace(string(text))
	}
	return map[string]string{"os_name": "posix", "sys_platform": "linux", "platform_system": "Linux", "platform_machine": machine,
		"implementation_name": "cpython", "platform_python_implementation": "CPython", "platform_release": kernel("osrelease"), "platform_version": kernel("version")}
})

// python is a release of Python.
type python [3]int

func (v python) compare(other python) int { return slices.Compare(v[:], other[:]) }

func (v python) String() string {
	return strings.TrimSuffix(fmt.Sprintf("%d.%d.%d", v[0], v[1], v[2]), ".0")
}

// condition is a PEP 508 marker on this host. It returns the ranges in which it holds.
type condition func(s scope) ranges

// scope is what a condition depends on.
type scope struct {
	// starts are those of the markers that parsed the condition, after their last parse.
	starts []python
	// extra returns the ranges in which "extra" has a value. It may be nil.
	extra func(name string) ranges
}

func constant(value bool) condition {
	if value {
		return func(scope) ranges { return everywhere }
	}
	return func(scope) ranges { return ranges{} }
}

func both(a, b condition) condition { return func(s scope) ranges { return a(s).and(b(s)) } }

func negated(c condition) condition { return func(s scope) ranges { return everywhere.without(c(s)) } }

func either(parts []condition) condition {
	return func(s scope) (out ranges) {
		for _, c := range parts {
			out = out.or(c(s))
		}
		return out
	}
}

func every(parts []condition) condition {
	return func(s scope) ranges {
		out := everywhere
		for _, c := range parts {
			out = out.and(c(s))
		}
		return out
	}
}

// markerCost is the work of evaluating a marker.
func markerCost(text string) int { return 1 + len(text)/16 }

// markers parses the markers of a lock. The environment's Python is not known yet, so a
// lock is evaluated for each range of versions in which no marker changes.
type markers struct {
	budget *budget
	parsed map[string]condition
	// versions are the comparisons with a version of Python. Each is evaluated once.
	versions map[versionTest]condition
	// steps are the versions at which a marker may change.
	steps map[python]bool
}

type versionTest struct {
	numbers        int
	operator, text string
}

const (
	// maxSteps must fit in ranges.
	maxSteps       = 100
	maxMarkerDepth = 20
)

func newMarkers(b *budget) *markers {
	return &markers{budget: b, versions: map[versionTest]condition{}, parsed: map[string]condition{"": constant(true)}, steps: map[python]bool{{}: true}}
}

// starts returns the first version of each range, in order.
func (m *markers) starts() (out []python) {
	for v := range m.steps {
		out = append(out, v)
	}
	slices.SortFunc(out, python.compare)
	return out
}

func (m *markers) parse(at, text string) (condition, error) {
	if c := m.parsed[text]; c != nil {
		return c, nil
	}
	r := &markerReader{markers: m, rest: text}
	c := r.joined("or", 0)
	if err := m.budget.check(); err != nil {
		return nil, err
	}
	if r.invalid || strings.TrimSpace(r.rest) != "" {
		return nil, refuse(at, "write the lock again with its tool", "%.120q is not a valid marker", text)
	}
	if len(m.steps) > maxSteps {
		return nil, refuse(at, "lock fewer versions of Python", "is over the limit of %d versions of Python in markers", maxSteps)
	}
	m.parsed[text] = c
	return c, nil
}

// anyOf parses alternatives. An empty list always holds.
func (m *markers) anyOf(at string, texts []string) (condition, error) {
	if len(texts) == 0 {
		return constant(true), nil
	}
	return m.parse(at, "("+strings.Join(texts, ") or (")+")")
}

type markerReader struct {
	*markers
	rest    string
	invalid bool
}

func (r *markerReader) take(token string) (found bool) {
	r.rest, found = strings.CutPrefix(strings.TrimLeft(r.rest, " \t"), token)
	return found
}

// joined reads operands with "or" or with "and" between them.
func (r *markerReader) joined(operator string, depth int) condition {
	var parts []condition
	for more := true; more && !r.invalid; more = r.take(operator) {
		if operator == "or" {
			parts = append(parts, r.joined("and", depth))
		} else {
			parts = append(parts, r.operand(depth))
		}
	}
	if len(parts) == 1 {
		return parts[0]
	}
	if operator == "or" {
		return either(parts)
	}
	return every(parts)
}

var comparison = lazyre.New(`^\s*(\w+|'[^']{0,200}'|"[^"]{0,200}")\s*(===?|[!~<>]=|[<>]|not\s+in\b|in\b)\s*(\w+|'[^']{0,200}'|"[^"]{0,200}")`)

func (r *markerReader) operand(depth int) condition {
	if depth < maxMarkerDepth && r.take("(") {
		c := r.joined("or", depth+1)
		r.invalid = !r.take(")") || r.invalid
		return c
	}
	var c condition
	if m := comparison.FindStringSubmatch(r.rest[:min(len(r.rest), 500)]); m != nil && r.budget.spend(len(m[0])) == nil {
		r.rest = r.rest[len(m[0]):]
		c = r.comparison(m[1], strings.Fields(m[2])[0], m[3])
	}
	r.invalid = r.invalid || c == nil
	return c
}

var mirrored = map[string]string{"<": ">", "<=": ">=", ">": "<", ">=": "<=", "in": "contains", "not": "lacks"}

// comparison returns nil if it does not compare a known variable with a text.
func (r *markerReader) comparison(variable, operator, quoted string) condition {
	if strings.ContainsAny(variable, `'"`) {
		variable, operator, quoted = quoted, cmp.Or(mirrored[operator], operator), variable
	}
	if !strings.ContainsAny(quoted, `'"`) {
		return nil
	}
	text := quoted[1 : len(quoted)-1]
	switch variable {
	case "extra":
		return extraTest(operator, text)
	case "python_version":
		return r.version(2, operator, text)
	case "python_full_version", "implementation_version":
		return r.version(3, operator, text)
	}
	have, known := hostVariables()[variable]
	if !known {
		return nil
	}
	if result, ok := map[string]bool{"in": strings.Contains(text, have), "not": !strings.Contains(text, have),
		"contains": strings.Contains(have, text), "lacks": !strings.Contains(have, text)}[operator]; ok {
		return constant(result)
	}
	return constant(ordered(operator, strings.Compare(have, text)))
}

func extraTest(operator, name string) condition {
	active := func(s scope) ranges {
		if s.extra == nil {
			return ranges{}
		}
		return s.extra(name)
	}
	if operator == "==" {
		return active
	}
	return negated(active)
}

func ordered(operator string, order int) bool {
	switch operator {
	case "==", "===":
		return order == 0
	case "!=":
		return order != 0
	case "<":
		return order < 0
	case "<=":
		return order <= 0
	case ">":
		return order > 0
	}
	return order >= 0
}

var pythonRelease = lazyre.New(`^(\d{1,4})(?:\.(\d{1,4}))?(?:\.(\d{1,4}))?(\.\*|\.?(?:a|b|rc|dev)\d*)?`)

// version compares the first n numbers of a final release of Python with text.
func (r *markerReader) version(n int, operator, text string) condition {
	if operator == "in" || operator == "not" {
		return r.versionList(n, operator == "in", text)
	}
	key := versionTest{n, operator, text}
	if c := r.versions[key]; c != nil {
		return c
	}
	test := r.versionTest(n, operator, text)
	if test == nil || r.budget.spend(maxSteps) != nil {
		return nil
	}
	var result *ranges
	r.versions[key] = func(s scope) ranges {
		if result == nil {
			result = new(rangesWhere(s.starts, test))
		}
		return *result
	}
	return r.versions[key]
}

// versionTest returns nil if the comparison is not valid.
func (r *markerReader) versionTest(n int, operator, text string) func(python) bool {
	m := pythonRelease.FindStringSubmatch(text)
	if m == nil || operator == "contains" || operator == "lacks" {
		return nil
	}
	var want python
	given := 0
	for ; given < len(want) && m[given+1] != ""; given++ {
		want[given], _ = strconv.Atoi(m[given+1])
	}
	for _, step := range []python{want, {want[0], want[1], want[2] + 1}, {want[0], want[1] + 1}, {want[0] + 1}} {
		r.steps[step] = true
	}
	return func(v python) bool {
		clear(v[n:])
		order := v.compare(want)
		if m[4] == ".*" {
			order = slices.Compare(v[:given], want[:given])
		} else if m[4] != "" && order == 0 { // a release follows its pre-releases
			order = 1
		}
		return ordered(operator, order) && (operator != "~=" || slices.Equal(v[:given-1], want[:given-1]))
	}
}

func (r *markerReader) versionList(n int, in bool, text string) condition {
	var members []condition
	for _, member := range strings.Fields(strings.ReplaceAll(text, ",", " ")) {
		c := r.version(n, "==", member)
		if c == nil {
			return nil
		}
		members = append(members, c)
	}
	if in {
		return either(members)
	}
	return negated(either(members))
}
