package depfile

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

// pipVersion is a version as PEP 440 defines it.
type pipVersion struct {
	epoch   int
	release []int
	// suffix orders the pre-release, post-release and development parts.
	suffix [4]int
	local  string
}

var versionParts = lazyre.New(`^v?(?:(\d{1,9})!)?(\d{1,15}(?:\.\d{1,15}){0,9})` +
	`(?:[-_.]?(alpha|a|beta|b|preview|pre|c|rc)[-_.]?(\d{0,15}))?(-\d{1,15}|[-_.]?(?:post|rev|r)[-_.]?\d{0,15})?([-_.]?dev[-_.]?\d{0,15})?(?:\+([\w.-]+))?$`)

const final = 1 << 30

func parsePipVersion(text string) (v pipVersion, ok bool) {
	m := versionParts.FindStringSubmatch(strings.ToLower(text))
	if m == nil {
		return v, false
	}
	number := func(part string) int {
		n, _ := strconv.Atoi(strings.TrimLeft(part, "-_.abcdefghijklmnopqrstuvwxyz")) // none means 0
		return n
	}
	v = pipVersion{epoch: number(m[1]), suffix: [4]int{final, 0, -1, final}, local: m[7]}
	for part := range strings.SplitSeq(m[2], ".") {
		v.release = append(v.release, number(part))
	}
	pre, post, dev := m[3], m[5], m[6]
	if pre != "" {
		v.suffix[0], v.suffix[1] = cmp.Or(map[byte]int{'a': 1, 'b': 2}[pre[0]], 3), number(m[4])
	} else if post == "" && dev != "" {
		v.suffix[0] = 0
	}
	if post != "" {
		v.suffix[2] = number(post)
	}
	if dev != "" {
		v.suffix[3] = number(dev)
	}
	return v, true
}

// numbers returns the first n numbers of the release, with zeros for those that it lacks.
func (v pipVersion) numbers(n int) []int {
	out := make([]int, n)
	copy(out, v.release)
	return out
}

func (v pipVersion) compareRelease(other pipVersion) int {
	n := max(len(v.release), len(other.release))
	return cmp.Or(cmp.Compare(v.epoch, other.epoch), slices.Compare(v.numbers(n), other.numbers(n)))
}

func (v pipVersion) compare(other pipVersion) int {
	return cmp.Or(v.compareRelease(other), slices.Compare(v.suffix[:], other.suffix[:]), cmp.Compare(v.local, other.local))
}

// clause is one comparison. With wildcard, it compares only the numbers that version has.
type clause struct {
	operator string
	version  pipVersion
	wildcard bool
}

func (c clause) allows(v pipVersion) bool {
	if c.version.local == "" {
		v.local = ""
	}
	if c.wildcard {
		return ordered(c.operator, slices.Compare(v.numbers(len(c.version.release)), c.version.release))
	}
	if c.operator == "<" && c.version.suffix[0] == final && c.version.suffix[2] < 0 { // it excludes its own pre-releases
		return v.compareRelease(c.version) < 0
	}
	return ordered(c.operator, v.compare(c.version))
}

// constraint is Poetry's limit on versions: alternatives, each with clauses that must all hold.
type constraint [][]clause

func (c constraint) allows(v pipVersion) bool {
	return slices.ContainsFunc(c, func(all []clause) bool {
		return !slices.ContainsFunc(all, func(one clause) bool { return !one.allows(v) })
	})
}

var constraintClause = lazyre.New(`^[ ,]*(\^|~=?|[<>!]=|<>|[<>]|={0,3}) *([^ ,]+)`)

func parseConstraint(text string) (c constraint, ok bool) {
	const maxLength = 2000
	if len(text) > maxLength {
		return nil, false
	}
	for rest := range strings.SplitSeq(strings.ReplaceAll(text, "||", "|"), "|") {
		var all []clause
		for m := constraintClause.FindStringSubmatch(rest); m != nil; m = constraintClause.FindStringSubmatch(rest) {
			rest = rest[len(m[0]):]
			more, ok := parseClause(m[1], m[2])
			if !ok {
				return nil, false
			}
			all = append(all, more...)
		}
		c = append(c, all)
	}
	return c, true
}

var wildcardEnd = lazyre.New(`^v?[\d.]+(\.[*xX])+$`)

func parseClause(operator, text string) ([]clause, bool) {
	if text == "*" {
		return nil, true
	}
	wildcard := wildcardEnd.MatchString(text)
	if wildcard {
		text = strings.TrimRight(text, ".*xX")
	}
	v, ok := parsePipVersion(text)
	if !ok {
		return nil, false
	}
	from := clause{operator: ">=", version: v}
	switch operator {
	case "^":
		fixed := slices.IndexFunc(v.release, func(n int) bool { return n > 0 }) + 1
		return []clause{from, below(v, cmp.Or(fixed, len(v.release)))}, true
	case "~":
		return []clause{from, below(v, min(len(v.release), 2))}, true
	case "~=":
		return []clause{from, below(v, max(len(v.release)-1, 1))}, true
	case "<>", "!=":
		return []clause{{"!=", v, wildcard}}, true
	case "", "=", "==", "===":
		return []clause{{"==", v, wildcard}}, true
	}
	return []clause{{operator: operator, version: v}}, true
}

// below returns the clause for the versions before the next change of v's first n numbers.
func below(v pipVersion, n int) clause {
	next := pipVersion{epoch: v.epoch, release: v.numbers(n), suffix: [4]int{final, 0, -1, final}}
	next.release[n-1]++
	return clause{operator: "<", version: next}
}

const (
	always = "os_name == 'posix'"
	never  = "os_name != 'posix'"
)

// pythonMarker converts a constraint on Python.
func pythonMarker(at, text string) (string, error) {
	c, ok := parseConstraint(text)
	if !ok {
		return "", refuse(at, poetryRemedy, "%.80q is not a range of Python's versions", text)
	}
	var choices []string
	for _, all := range c {
		tests := []string{always}
		for _, one := range all {
			tests = append(tests, one.pythonTest())
		}
		choices = append(choices, strings.Join(tests, " and "))
	}
	return strings.Join(choices, " or "), nil
}

func (c clause) pythonTest() string {
	var numbers []string
	for _, n := range c.version.release {
		numbers = append(numbers, strconv.Itoa(n))
	}
	if c.wildcard {
		numbers = append(numbers, "*")
	}
	return "python_full_version " + c.operator + " '" + strings.Join(numbers, ".") + "'"
}

// withoutConstants replaces Poetry's own markers for everywhere and nowhere.
func withoutConstants(marker string) string {
	return cmp.Or(map[string]string{"*": always, "<empty>": never}[marker], marker)
}

// poetryMarker joins the fields markers, python and platform of a dependency.
func poetryMarker(at string, spec any) (string, error) {
	tests := []string{cmp.Or(withoutConstants(field(spec, "markers")), always)}
	if python := field(spec, "python"); python != "" {
		test, err := pythonMarker(at, python)
		if err != nil {
			return "", err
		}
		// Here Poetry compares a version of two numbers with python_version, so "3.9" means all of 3.9.
		tests = append(tests, minorTest.ReplaceAllString(test, "python_version $1"))
	}
	if platform := field(spec, "platform"); platform != "" && !allowsLinux(platform) {
		tests = append(tests, never)
	}
	return "(" + strings.Join(tests, ") and (") + ")", nil
}

var minorTest = lazyre.New(`python_full_version ((?:==|!=) '\d+\.\d+')`)

// allowsLinux evaluates a constraint such as "win32 || darwin" or "!=win32".
func allowsLinux(platform string) bool {
	for choice := range strings.SplitSeq(strings.ReplaceAll(platform, " ", ""), "||") {
		fails := func(test string) bool {
			if name, negated := strings.CutPrefix(test, "!="); negated {
				return name == "linux"
			}
			return test != "*" && strings.TrimLeft(test, "=") != "linux"
		}
		if !slices.ContainsFunc(strings.Split(choice, ","), fails) {
			return true
		}
	}
	return false
}
