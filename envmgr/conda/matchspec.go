package conda

import (
	"regexp"
	"strings"

	"skerry.internal/envmgr"
	"skerry.internal/internal/base/lazyre"
)

// matchSpec is one package as conda's tools are asked for it. What agents may write
// in many ways has one form here, which all tools read alike.
type matchSpec struct {
	// channel by name or URL; "" for any of the change's.
	channel string
	name    string
	// version has the form of conda's version specifications, each clause with an
	// operator or a *; "" for any.
	version, build, buildNumber, subdir, md5, sha256 string
}

// String gives the form that parseSpec gives back.
func (s matchSpec) String() string {
	var keys []string
	for _, k := range []struct{ name, value string }{{"version", s.version}, {"build", s.build}, {"build_number", s.buildNumber}, {"subdir", s.subdir},
		{"md5", s.md5}, {"sha256", s.sha256}} {
		if k.value != "" {
			keys = append(keys, k.name+"='"+k.value+"'")
		}
	}
	out := s.name
	if s.channel != "" {
		out = s.channel + "::" + out
	}
	if len(keys) > 0 {
		out += "[" + strings.Join(keys, ",") + "]"
	}
	return out
}

var (
	namePattern  = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*`)
	plainName    = lazyre.New(`^[a-z0-9_][a-z0-9_.-]{0,127}$`)
	buildPattern = regexp.MustCompile(`^[A-Za-z0-9_.*+]+$`)
	// An expression of versions, and the build behind it after a space or =.
	buildBehind = regexp.MustCompile(`^(.*[^=!|,<>~ ])(?: +| *= *)([^=|,<>~! ]+)$`)
	// A clause: an operator with a version, which may end with .* for all below it.
	clausePattern  = regexp.MustCompile(`^(==|!=|<=|>=|~=|=|<|>)? *([0-9A-Za-z][0-9A-Za-z_.+!]*?)(\.?\*)?$`)
	keyPattern     = regexp.MustCompile(`^ *([a-z_0-9]+) *= *('[^'"]*'|"[^'"]*"|[^'", ]*) *(?:,|$)`)
	numberPattern  = regexp.MustCompile(`^(?:[<>]=?|==?|!=)?[0-9]{1,9}$`)
	subdirPattern  = regexp.MustCompile(`^(?:noarch|linux-[a-z0-9]+)$`)
	md5Pattern     = lazyre.New(`^[0-9a-f]{32}$`)
	digestPattern  = lazyre.New(`^[0-9a-f]{64}$`)
	versionPattern = lazyre.New(`^[0-9A-Za-z][0-9A-Za-z_.+!-]{0,127}$`)
)

// parseSpec reads a MatchSpec of conda. The error says what is wrong, without the
// spec itself.
func parseSpec(text string) (matchSpec, error) {
	var s matchSpec
	body, keys, bracket := strings.Cut(text, "[")
	if channel, rest, ok := strings.Cut(body, "::"); ok {
		if s.channel, body = channel, rest; channel == "" {
			return s, problem("has no channel before ::")
		}
		at := strings.LastIndexByte(channel, '/')
		if last := channel[at+1:]; at > 0 && subdirPattern.MatchString(last) {
			s.channel, s.subdir = channel[:at], last
		}
	}
	s.name = namePattern.FindString(body)
	rest := strings.TrimSpace(body[len(s.name):])
	s.name = strings.ToLower(s.name)
	if !plainName.MatchString(s.name) || body != "" && body[0] == ' ' {
		return s, problem("does not begin with a package's name")
	}
	if rest != "" && body[len(s.name)] != ' ' && !strings.ContainsRune("=<>!~", rune(rest[0])) {
		return s, problem("has an invalid version after the name")
	}
	if err := s.versions(rest); err != nil || !bracket {
		return s, err
	}
	keys, closed := strings.CutSuffix(keys, "]")
	if !closed {
		return s, problem("has no ] at its end")
	}
	return s, s.keys(keys)
}

// problem is what is wrong with a spec.
type problem string

func (p problem) Error() string { return string(p) }

// versions reads what stands behind the name: versions, and a build.
func (s *matchSpec) versions(text string) error {
	if text == "" {
		return nil
	}
	exact := false
	if m := buildBehind.FindStringSubmatch(text); m != nil {
		if !buildPattern.MatchString(m[2]) {
			return problem("has a build string that is none")
		}
		text, s.build, exact = m[1], m[2], true
	}
	if s.build == "*" {
		s.build = ""
	}
	// name=1.2 means 1.2.*, but name=1.2=build exactly that.
	if exact && strings.HasPrefix(text, "=") && !strings.HasPrefix(text, "==") && !strings.ContainsAny(text, ",|") {
		text = strings.TrimSpace(text[1:])
	}
	var err error
	s.version, err = versionsOf(text)
	return err
}

// versionsOf gives an expression of versions in its one form.
func versionsOf(text string) (string, error) {
	var any []string
	for part := range strings.SplitSeq(text, "|") {
		var all []string
		for clause := range strings.SplitSeq(part, ",") {
			c, ok := clauseOf(strings.TrimSpace(clause))
			if !ok {
				return "", problem("has an invalid version")
			}
			all = append(all, c)
		}
		any = append(any, strings.Join(all, ","))
	}
	if out := strings.Join(any, "|"); out != "*" {
		return out, nil
	}
	return "", nil
}

func clauseOf(text string) (string, bool) {
	if text == "*" || text == "=*" || text == "==*" {
		return "*", true
	}
	m := clausePattern.FindStringSubmatch(text)
	if m == nil {
		return "", false
	}
	op, version, below := m[1], m[2], m[3] != ""
	switch op {
	case "", "==":
		if below {
			return version + ".*", true
		}
		return "==" + version, true
	case "=":
		return version + ".*", true
	case "!=":
		if below {
			version += ".*"
		}
		return op + version, true
	case ">=", "<": // the same with and without .*
		return op + version, true
	}
	return op + version, !below
}

// keys reads what stands in brackets.
func (s *matchSpec) keys(text string) error {
	for strings.TrimSpace(text) != "" {
		m := keyPattern.FindStringSubmatch(text)
		if m == nil {
			return problem("has text in brackets that is not key=value")
		}
		text = text[len(m[0]):]
		if err := s.key(m[1], strings.TrimSpace(strings.Trim(m[2], `'"`))); err != nil {
			return err
		}
	}
	return nil
}

func (s *matchSpec) key(name, value string) (err error) {
	fits := func(p *regexp.Regexp, to *string) error {
		if !p.MatchString(value) {
			return problem("has a " + name + " that is none")
		}
		*to = value
		return nil
	}
	switch name {
	case "version":
		s.version, err = versionsOf(value)
		return err
	case "build", "build_string":
		return fits(buildPattern, &s.build)
	case "build_number":
		return fits(numberPattern, &s.buildNumber)
	case "subdir":
		return fits(subdirPattern, &s.subdir)
	case "md5":
		return fits(md5Pattern(), &s.md5)
	case "sha256":
		return fits(digestPattern(), &s.sha256)
	case "channel":
		if value == "" || s.channel != "" && s.channel != value {
			return problem("names two channels, or an empty one")
		}
		s.channel = value
		return nil
	}
	return problem("has the key " + name + ", which is not allowed")
}

// Check implements envmgr.Manager.
func (m *Manager) Check(field string, packages []string, op envmgr.Operation) ([]string, error) {
	out := make([]string, 0, len(packages))
	for i, text := range packages {
		at := fieldOf(field, i)
		if op == envmgr.OpUninstall {
			name := strings.ToLower(text)
			if !plainName.MatchString(name) {
				return nil, envmgr.Refuse(envmgr.Invalid, at, "give only the name", "%.80q is not a package name", text)
			}
			out = append(out, name)
			continue
		}
		spec, err := parseSpec(text)
		if err != nil {
			return nil, envmgr.Refuse(envmgr.Invalid, at, "give a name with optional versions and build, such as numpy>=1.24,<3 or python=3.11", "%.80q %v", text, err)
		}
		if spec.channel != "" {
			if err := m.checkChannel(at, spec.channel); err != nil {
				return nil, err
			}
		}
		out = append(out, spec.String())
	}
	return out, nil
}
