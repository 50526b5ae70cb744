package pip

import (
	"regexp"
	"strings"

	"skerry.internal/envmgr"
	"skerry.internal/internal/base/lazyre"
)

// The grammar of PEP 508, without direct references.
var (
	namePattern  = regexp.MustCompile(`^[A-Za-z0-9](?:[A-Za-z0-9._-]*[A-Za-z0-9])?`)
	extraPattern = regexp.MustCompile(`^[A-Za-z0-9](?:[A-Za-z0-9._-]*[A-Za-z0-9])?$`)
	// A clause of a version specifier. "===" compares text, so that it takes more.
	clausePattern = regexp.MustCompile(`^(?:(?:~=|==|!=|<=|>=|<|>)\s*[A-Za-z0-9!+._-]+(?:\.\*)?|===\s*[A-Za-z0-9!+._*-]+)$`)
	hasURL        = regexp.MustCompile(`(?i)^[a-z][a-z0-9+.-]*:|^[^\s\[\];<>=!~()]*[/\\]|@`)
)

// Requirement checks one package as an agent names it and gives its normal form.
func Requirement(field, text string) (string, error) {
	refuse := func(problem string, args ...any) (string, error) {
		return "", envmgr.Refuse(envmgr.Invalid, field, "give a name with optional extras, versions and markers, such as numpy>=1.24,<3", problem, args...)
	}
	name := namePattern.FindString(text)
	before, marker, marked := strings.Cut(text, ";")
	if hasURL.MatchString(before) {
		return refuse("%.80q names a place, not a package of the index", envmgr.ShownURL(text))
	}
	if name == "" {
		return refuse("%.80q does not begin with a package's name", text)
	}
	rest := strings.TrimSpace(before[len(name):])
	out := name
	if after, ok := strings.CutPrefix(rest, "["); ok {
		list, tail, closed := strings.Cut(after, "]")
		if !closed {
			return refuse("%.80q has no ] after its extras", text)
		}
		extras, ok := extrasOf(list)
		if !ok {
			return refuse("%.80q has extras that are not valid names", text)
		}
		out, rest = out+extras, strings.TrimSpace(tail)
	}
	versions, ok := versionsOf(rest)
	if !ok {
		return refuse("%.80q has an invalid version specifier", text)
	}
	out += versions
	if marked {
		if !validMarker(marker) || strings.Contains(marker, " -") { // pip reads options even inside quotes
			return refuse("%.80q has an invalid environment marker", text)
		}
		out += " ; " + strings.TrimSpace(marker)
	}
	return out, nil
}

func extrasOf(list string) (string, bool) {
	if strings.TrimSpace(list) == "" {
		return "", true
	}
	var extras []string
	for e := range strings.SplitSeq(list, ",") {
		e = strings.TrimSpace(e)
		if !extraPattern.MatchString(e) {
			return "", false
		}
		extras = append(extras, e)
	}
	return "[" + strings.Join(extras, ",") + "]", true
}

func versionsOf(text string) (string, bool) {
	if text == "" {
		return "", true
	}
	if inner, ok := strings.CutPrefix(text, "("); ok {
		if text, ok = strings.CutSuffix(inner, ")"); !ok {
			return "", false
		}
	}
	var clauses []string
	for c := range strings.SplitSeq(text, ",") {
		c = strings.TrimSpace(c)
		if !clausePattern.MatchString(c) {
			return "", false
		}
		clauses = append(clauses, strings.Join(strings.Fields(c), ""))
	}
	return strings.Join(clauses, ","), true
}

// Tokens of a marker.
var (
	markerToken = regexp.MustCompile(`^\s*(?:(\()|(\))|('[^'"\\]*'|"[^'"\\]*")|(<=|>=|==|!=|~=|===|<|>|not\s+in\b|in\b)|(and\b|or\b)|([a-z_]+(?:\.[a-z_]+)?)\b)`)
	markerNames = regexp.MustCompile(`^(?:python_version|python_full_version|os_name|sys_platform|platform_release|platform_system|platform_version|platform_machine|platform_python_implementation|implementation_name|implementation_version|extra)$`)
)

// validMarker parses: comparisons of a variable or text with another, joined by
// and, or and parentheses.
func validMarker(text string) bool {
	depth, state := 0, 0 // 0: a value or ( is due, 1: an operator, 2: the second value, 3: and, or, ) or the end
	for strings.TrimSpace(text) != "" {
		m := markerToken.FindStringSubmatch(text)
		if m == nil {
			return false
		}
		text = text[len(m[0]):]
		switch {
		case m[1] != "" && state == 0 && depth < 20:
			depth++
		case m[2] != "" && state == 3 && depth > 0:
			depth--
		case (m[3] != "" || markerNames.MatchString(m[6])) && (state == 0 || state == 2):
			state++
		case m[4] != "" && state == 1:
			state = 2
		case m[5] != "" && state == 3:
			state = 0
		default:
			return false
		}
	}
	return state == 3 && depth == 0
}

var plainName = regexp.MustCompile(`^[A-Za-z0-9](?:[A-Za-z0-9._-]*[A-Za-z0-9])?$`)

// Name checks a package's name alone, as uninstalling takes it.
func Name(field, text string) (string, error) {
	if !plainName.MatchString(text) {
		return "", envmgr.Refuse(envmgr.Invalid, field, "give only the name", "%.80q is not a package name", text)
	}
	return text, nil
}

var separators = regexp.MustCompile(`[-_.]+`)

// Normal is the form of a name in which two names are compared (PEP 503).
func Normal(name string) string {
	return strings.ToLower(separators.ReplaceAllString(name, "-"))
}

// versionPattern is what a lock file may have as a version.
var versionPattern = lazyre.New(`^[A-Za-z0-9][A-Za-z0-9!+._-]{0,127}$`)

var digestPattern = lazyre.New(`^[0-9a-f]{64}$`)
