package depfile

import (
	"fmt"
	"slices"
	"strings"
)

// versionMarker returns a marker that holds in the given ranges; "" for all.
func versionMarker(starts []python, in ranges) string {
	set := in.list(len(starts))
	var alternatives []string
	for from := 0; from < len(set); from++ {
		if !set[from] {
			continue
		}
		var limits []string
		if from > 0 {
			limits = append(limits, fmt.Sprintf("python_full_version >= '%s'", starts[from]))
		}
		for from < len(set) && set[from] {
			from++
		}
		if from < len(set) {
			limits = append(limits, fmt.Sprintf("python_full_version < '%s'", starts[from]))
		}
		alternatives = append(alternatives, strings.Join(limits, " and "))
	}
	return strings.Join(alternatives, " or ")
}

// requireSupport refuses a lock whose environments include no Python on this host.
// Otherwise it narrows requires-python to the versions that they include.
func (w *lockWriter) requireSupport(at string, environments []string) error {
	m := newMarkers(w.budget)
	supported, err := m.anyOf(at, environments)
	if err != nil {
		return err
	}
	starts := m.starts()
	set := supported(scope{starts: starts}).list(len(starts))
	if !slices.Contains(set, true) {
		return refuse(at, "add this platform to the project's environments, and lock it again", "has no packages for this runner, which is Linux on %s; it is for: %s", machine, listed(environments))
	}
	written := strings.Split(strings.ReplaceAll(w.file.RequiresPython.Text, " ", ""), ",")
	more := slices.DeleteFunc(versionClauses(starts, set), func(clause string) bool { return slices.Contains(written, clause) })
	if len(more) > 0 {
		w.file.RequiresPython = Entry{strings.TrimPrefix(strings.Join(append(written, more...), ","), ","), at}
	}
	return nil
}

// versionClauses returns a specifier for the ranges that are set, of which there is one at least.
func versionClauses(starts []python, set []bool) (clauses []string) {
	first, last := slices.Index(set, true), len(set)-1
	for !set[last] {
		last--
	}
	if first > 0 {
		clauses = append(clauses, ">="+starts[first].String())
	}
	if last+1 < len(set) {
		clauses = append(clauses, "<"+starts[last+1].String())
	}
	for i := first; i < last; i++ {
		from := starts[i]
		if set[i] || set[i-1] == set[i] || from[2] != 0 {
			continue
		}
		to := starts[i+slices.Index(set[i:], true)]
		for minor := from[1]; minor < min(to[1], maxSteps); minor++ {
			clauses = append(clauses, fmt.Sprintf("!=%d.%d.*", from[0], minor))
		}
	}
	return clauses
}
