package suitetest

import (
	"crypto/sha256"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
)

// SampleEnv names the variable with the seed of Sample. make test and make test-all use a fixed one.
const SampleEnv = "SKERRY_SAMPLE"

// Sample returns n of the cases, in their order. The choice depends only on the seed and
// the test's name. Without a seed, and with SKERRY_LONG, it returns all cases.
func Sample[T any](t testing.TB, n int, cases []T) []T {
	t.Helper()
	seed := os.Getenv(SampleEnv)
	if seed == "" || Long() || n >= len(cases) {
		return cases
	}
	random := rand.New(rand.NewChaCha8(sha256.Sum256([]byte(seed + " " + t.Name()))))
	indexes := random.Perm(len(cases))[:n]
	slices.Sort(indexes)
	var chosen []T
	for _, i := range indexes {
		chosen = append(chosen, cases[i])
	}
	t.Logf("%d of %d cases, with %s=%s", n, len(cases), SampleEnv, seed)
	return chosen
}

// SampleRange is Sample for the numbers from 0 to count-1.
func SampleRange(t testing.TB, n, count int) []int {
	t.Helper()
	all := make([]int, count)
	for i := range all {
		all[i] = i
	}
	return Sample(t, n, all)
}
