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

// Share returns the cases that one variant of a test runs, such as one kind of daemon. The cases are
// dealt to the variants in turn, so each runs once, and the seed decides where the deal starts.
// Without a seed, and with SKERRY_LONG, every variant gets all cases.
func Share[T any, V comparable](cases []T, variant V, variants []V) []T {
	seed := os.Getenv(SampleEnv)
	if seed == "" || Long() {
		return cases
	}
	start := int(sha256.Sum256([]byte(seed))[0])
	var share []T
	for i, c := range cases {
		if variants[(start+i)%len(variants)] == variant {
			share = append(share, c)
		}
	}
	return share
}
