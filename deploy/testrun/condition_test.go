package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/condition"
)

// conditionSample has tests that report an effect as devtest does, under the condition cold only.
var conditionSample = fmt.Sprintf(`package p

import (
	"os"
	"testing"
)

func effect(t *testing.T) {
	if os.Getenv(%q) == "cold" {
		t.Attr(%q, "yes")
	}
}

func TestAffected(t *testing.T) { effect(t) }
func TestInASubtest(t *testing.T) { t.Run("a", effect); t.Run("b", func(*testing.T) {}) }
func TestSkipped(t *testing.T) { t.Skip("it has a reason") }
func TestUnaffected(t *testing.T) { t.Attr("other", "yes") }

//skerry:test slow exempt=cold,restarted: it fails
func TestExempt(t *testing.T) { t.Fail() }
`, condition.Env, condition.EffectAttr)

//skerry:test slow
func TestRunsUnderAConditionCountAndVerifyItsEffect(t *testing.T) {
	all := enterModule(t, map[string]string{"e2e/x/a_test.go": conditionSample, "store/a_test.go": declare("Unit")})
	for name, want := range map[string]string{
		"cold":      "condition cold: 3 tests ran, of which 1 were unaffected; 1 were exempt\n<nil>",
		"restarted": "condition restarted: 3 tests ran, of which 3 were unaffected; 1 were exempt\nthe condition restarted took effect in no test",
	} {
		o := testOptions(t)
		o.condition = name
		tests, err := o.selectPart(all)
		check(t, err)
		b, err := o.prepareTests(tests, newCoverage())
		check(t, err)
		_, err = b.run()
		var got strings.Builder
		b.tallies[0].print(&got)
		if fmt.Fprint(&got, err); got.String() != want {
			t.Errorf("%s: got\n%s\nwant\n%s", name, &got, want)
		}
	}
}

func TestBadConditionsAreRefused(t *testing.T) {
	all := enterModule(t, map[string]string{"e2e/x/a_test.go": declare("Main exempt=cold: no image", "A"), "store/a_test.go": declare("Unit")})
	for name, want := range map[string]string{"warm": `unknown condition "warm"; use one of cold, restarted, away`, "cold": "exempt, or are not end-to-end"} {
		_, _, err := options{condition: name}.jobsFor(testsOf(all, func(*testCase) bool { return true }), newCoverage())
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
}

func TestCIRunsChangedTestsAndAShareUnderEachCondition(t *testing.T) {
	names := []string{"Main slow", "Changed", "Exempt exempt=cold: it has no image"}
	for i := range 200 {
		names = append(names, fmt.Sprint(i))
	}
	enterModule(t, map[string]string{"e2e/x/a_test.go": declare(names...), conditionTests + "/a_test.go": declare("Effect"), "store/a_test.go": declare("Unit")})
	inRepository(t, "commit; mkdir .ci; git rev-parse HEAD >.ci/landed; commit; sed -i '/TestChanged/s/{}/{ return }/' e2e/x/a_test.go")
	all := indexModule(t)
	c, err := options{plan: "ci"}.change()
	check(t, err)
	ran := map[string]int{}
	const rounds = 30
	for round := range rounds {
		p := emptyPlan(all, newCoverage(), findEdits(all, c))
		p.fillCI(round)
		jobs, _ := p.jobs()
		for _, j := range slices.DeleteFunc(jobs, func(j *job) bool { return j.condition == "" }) {
			if len(j.tests) > 25 {
				t.Fatalf("round %d runs %d tests under %s", round, len(j.tests), j.condition)
			}
			for _, test := range j.tests {
				ran[j.condition+" "+test.name]++
			}
		}
	}
	for _, name := range condition.All {
		for _, test := range testsOf(all, func(*testCase) bool { return true }) {
			got := ran[name+" "+test.name]
			unlisted := name == condition.Away && test.pkg.path == "e2e/x"
			exempt := name == condition.Cold && test.name == "TestExempt"
			never := test.name == "TestUnit" || unlisted || exempt
			always := !never && (test.name == "TestChanged" || test.name == "TestEffect")
			if always != (got == rounds) || never != (got == 0) {
				t.Errorf("%s ran under %s in %d of %d rounds", test.name, name, got, rounds)
			}
		}
	}
}

// A renamed test or package would leave the condition without notice.
func TestEachEntryOfAwayTestsIsSelected(t *testing.T) {
	t.Chdir(repository)
	all, err := index(nil, []string{"./e2e/..."})
	check(t, err)
	selected, err := options{part: "away"}.selectPart(all)
	check(t, err)
	for _, entry := range awayTests {
		if !slices.ContainsFunc(selected, func(test *testCase) bool { return test.pkg.path == entry || test.id() == entry }) {
			t.Errorf("awayTests has %q, which matches no test; correct or remove the entry", entry)
		}
	}
	if len(selected) == len(testsOf(all, isEndToEnd)) {
		t.Error("the part away has all end-to-end tests")
	}
}
