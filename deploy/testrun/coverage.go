package main

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/google/renameio/v2"
)

// coverageFile is written by make test-coverage.
const coverageFile = "deploy/testrun/coverage.json.gz"

// unrecordedCost is assumed for a slow test that is not in coverageFile.
const unrecordedCost = 5 * time.Second

// coverage records what each slow test costs, and which functions it executes.
type coverage struct {
	Tests []recordedTest
	// Functions has a bitmap for each function's id. Bit i is set if Tests[i] executes the function.
	Functions map[string][]byte

	positions map[string]int // in Tests, by id
}

type recordedTest struct {
	ID string
	// Milliseconds is how much the test lengthens a run on two cores.
	Milliseconds int64
}

func newCoverage() *coverage {
	return &coverage{Functions: map[string][]byte{}, positions: map[string]int{}}
}

// loadCoverage returns an empty record if the file does not exist.
func loadCoverage(file string) (*coverage, error) {
	c := newCoverage()
	content, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	} else if err != nil {
		return nil, err
	}
	unzipped, err := gzip.NewReader(bytes.NewReader(content))
	if err == nil {
		err = json.NewDecoder(unzipped).Decode(c)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w; restore it with git checkout, or delete it and run make test-coverage", file, err)
	}
	for i, t := range c.Tests {
		c.positions[t.ID] = i
	}
	return c, nil
}

func (c *coverage) save(file string) error {
	var content bytes.Buffer
	zipped, _ := gzip.NewWriterLevel(&content, gzip.BestCompression) // the level is valid
	if err := errors.Join(json.NewEncoder(zipped).Encode(c), zipped.Close()); err != nil {
		return err
	}
	return renameio.WriteFile(file, content.Bytes(), 0o644)
}

func (c *coverage) has(t *testCase) bool {
	_, found := c.positions[t.id()]
	return found
}

func (c *coverage) cost(t *testCase) time.Duration {
	const quickCost = 100 * time.Millisecond
	if i, found := c.positions[t.id()]; found {
		return time.Duration(c.Tests[i].Milliseconds) * time.Millisecond
	}
	if t.slow {
		return unrecordedCost
	}
	return quickCost
}

// add records a test that has no record yet.
func (c *coverage) add(t recordedTest, functions []string) {
	i := len(c.Tests)
	c.Tests = append(c.Tests, t)
	c.positions[t.ID] = i
	for _, function := range functions {
		bitmap := c.Functions[function]
		bitmap = append(bitmap, make([]byte, i/8+1-len(bitmap))...)
		bitmap[i/8] |= 1 << (i % 8)
		c.Functions[function] = bitmap
	}
}

// executing returns the ids of the tests that execute a function.
func (c *coverage) executing(function string) (tests []string) {
	bitmap := c.Functions[function]
	for i := range min(len(bitmap)*8, len(c.Tests)) {
		if bitmap[i/8]&(1<<(i%8)) != 0 {
			tests = append(tests, c.Tests[i].ID)
		}
	}
	return tests
}

// restrictedTo returns the records of some tests, in their order.
func (c *coverage) restrictedTo(tests []*testCase) *coverage {
	executed := map[string][]string{}
	for function := range c.Functions {
		for _, test := range c.executing(function) {
			executed[test] = append(executed[test], function)
		}
	}
	kept := newCoverage()
	for _, t := range slices.DeleteFunc(slices.Clone(tests), func(t *testCase) bool { return !c.has(t) }) {
		kept.add(c.Tests[c.positions[t.id()]], executed[t.id()])
	}
	return kept
}
