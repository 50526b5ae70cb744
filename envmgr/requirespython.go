package envmgr

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"skerry.internal/internal/format/depfile"
)

// hostPython is a Manager whose environments use the host's interpreter.
type hostPython interface {
	PythonVersion(ctx context.Context) (string, error)
}

// requirePython applies a file's requires-python. A new conda environment gets it as
// a spec; any other already has its interpreter, which must match.
func (s *Service) requirePython(ctx context.Context, env Environment, m Manager, rev *Revision, want depfile.Entry) (err error) {
	if want.Text == "" {
		return nil
	}
	var have string
	host, fromHost := m.(hostPython)
	switch from := cmp.Or(rev.Parent, env.Head); {
	case from != "":
		var parent Revision
		parent, err = s.records.Revision(ctx, from)
		have = parent.Platform.Version
	case rev.Operation != OpCreate: // the first revision is building
	case fromHost:
		have, err = host.PythonVersion(ctx)
	default:
		want.Text = "python" + strings.ReplaceAll(want.Text, " ", "")
		rev.Change.Packages, err = checkEntries(m, rev.Change.Packages, []depfile.Entry{want})
		return err
	}
	if err == nil && have == "" {
		return Refuse(NotReady, want.At, "repeat the call when it is ready, see skerry env list", "requires-python cannot be checked while the environment or its base is being built")
	}
	if err != nil || pythonMatches(have, want.Text) {
		return err
	}
	return Refuse(Invalid, want.At, "create an environment from the file with manager conda, which installs a matching Python", "requires Python %.80q, but the environment has %s", want.Text, have)
}

var (
	versionClause = regexp.MustCompile(`^(~=|===?|!=|<=?|>=?)([0-9]+(?:\.[0-9]+){0,2})(\.\*)?`)
	versionNumber = regexp.MustCompile(`[0-9]+`)
)

// release returns major, minor and micro, and how many of them a version has.
func release(version string) (numbers []int, given int) {
	numbers = make([]int, 3)
	parts := versionNumber.FindAllString(version, len(numbers))
	for i, part := range parts {
		numbers[i], _ = strconv.Atoi(part) // saturates on overflow
	}
	return numbers, len(parts)
}

// pythonMatches evaluates a PEP 440 specifier. Pre-releases count as their release.
func pythonMatches(version, specifier string) bool {
	have, _ := release(version)
	for clause := range strings.SplitSeq(strings.Trim(strings.ReplaceAll(specifier, " ", ""), ","), ",") {
		m := versionClause.FindStringSubmatch(clause)
		if m == nil {
			return false
		}
		want, n := release(m[2])
		order := slices.Compare(have, want)
		if m[3] != "" {
			order = slices.Compare(have[:n], want[:n])
		}
		results := map[string]bool{"==": order == 0, "===": order == 0, "!=": order != 0, "<": order < 0, "<=": order <= 0, ">": order > 0, ">=": order >= 0,
			"~=": order >= 0 && slices.Equal(have[:n-1], want[:n-1])}
		if !results[m[1]] {
			return false
		}
	}
	return true
}
