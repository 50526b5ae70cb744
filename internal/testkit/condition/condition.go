// Package condition names the conditions under which the end-to-end tests run again. A condition changes
// the cluster behind a test's back, in a way that must change none of the test's results.
//
// deploy/testrun selects a condition and counts the tests that it has affected. Package devtest applies it.
package condition

// The conditions. docs/develop/testing.md describes them.
const (
	Cold      = "cold"
	Restarted = "restarted"
	Away      = "away"
)

// All has every condition.
var All = []string{Cold, Restarted, Away}

const (
	// Env is the variable that names a test binary's condition.
	Env = "SKERRY_CONDITION"
	// EffectAttr is the key of the attribute (testing.T.Attr) with which a test reports that the condition
	// has taken effect. Its value describes the evidence.
	EffectAttr = "condition-effect"
)
