// Command testrun runs the tests of Go packages for make. Unlike go test, it keeps the
// test binaries, so that a later run links only those that changed. It prints each
// package as it finishes, and then the skipped, slowest and failed tests.
//
// Usage: testrun [flags] PACKAGE... Packages start in the order of the arguments.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"sync"
	"time"
)

func main() {
	log.SetFlags(0)
	out := flag.String("o", "bin/tests", "directory for the test binaries and the results")
	jobs := flag.Int("p", 4, "packages that run concurrently")
	tags := flag.String("tags", "", "build tags")
	race := flag.Bool("race", false, "use the race detector")
	wrapper := flag.String("exec", "", "program that starts each test binary")
	for _, name := range []string{"run", "skip", "parallel", "timeout"} {
		flag.String(name, "", "as in go test")
	}
	flag.Parse()
	args := []string{"-test.v=test2json", "-test.paniconexit0"}
	for _, name := range []string{"run", "skip", "parallel", "timeout"} {
		if value := flag.Lookup(name).Value.String(); value != "" {
			args = append(args, "-test."+name+"="+value)
		}
	}

	began := time.Now()
	dir, err := filepath.Abs(*out)
	if err != nil {
		log.Fatal(err)
	}
	binaries, err := build(dir, []string{"-tags=" + *tags, fmt.Sprint("-race=", *race)}, flag.Args())
	if err != nil {
		log.Fatal("testrun: ", err)
	}
	fmt.Printf("built %d test binaries in %.0f s\n", len(binaries), time.Since(began).Seconds())

	var results []*result
	var mu sync.Mutex
	var running sync.WaitGroup
	slots := make(chan struct{}, *jobs)
	for _, b := range binaries {
		slots <- struct{}{}
		running.Go(func() {
			r := b.run(*wrapper, args)
			<-slots
			mu.Lock()
			defer mu.Unlock()
			results = append(results, r)
			r.print(os.Stdout)
		})
	}
	running.Wait()
	if !summarize(os.Stdout, results, time.Since(began)) {
		os.Exit(1)
	}
}
