package files

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"skerry.internal/internal/testkit/suitetest"
)

const firstFiles = `mkdir -p in/d out/d; for f in in/a in/b in/d/a out/a out/d/b; do echo $f >$f; done`

// randomWork returns a script whose commands may fail.
func randomWork(r *rand.Rand) string {
	commands := []string{"echo $n >$a", "echo $n >>$a", "echo $n >>$a", "mv -T $a $b", "mv -T $a $b", "mv -T $a $b && echo $n >$a", "rm -r $a",
		"mkdir -p $a", "rm -r $a; echo $n >$a", "rm $a; mkdir $a; echo $n >$a/a", "ln -sfT /none/$n $a", "chmod 750 $a", "cp -pT $a $b", "true >$a"}
	name := func() string {
		return []string{"in/", "out/"}[r.IntN(2)] + []string{"a", "b", "d", "d/a", "d/b", "caf\xe9"}[r.IntN(6)]
	}
	script := "set +e; "
	for range 10 {
		script += fmt.Sprintf("a=%s b=%s n=%d; %s; ", name(), name(), r.IntN(100_000), commands[r.IntN(len(commands))])
	}
	return script + "true"
}

var errKilled = errors.New("the listener was killed")

// disturb runs a transfer with one fault, and returns the step at which that happened.
func (w *world) disturb(r *rand.Rand, steps int, transfer func() error) (at string, err error) {
	left, fault := r.IntN(steps), []error{syscall.ENOSPC, syscall.EDQUOT, io.ErrUnexpectedEOF, errKilled, errKilled}[r.IntN(5)]
	w.trouble = func(step string) error {
		if left--; left != -1 {
			return nil
		}
		if at = step; errors.Is(fault, errKilled) {
			panic(fault)
		}
		return fault
	}
	defer func() {
		w.calm()
		if at != "" && errors.Is(fault, errKilled) && recover() != nil {
			w.restart()
			err = errKilled
		}
	}()
	err = transfer()
	return at, err
}

func eachSeed(t *testing.T, test func(*testing.T, *world, *rand.Rand)) {
	for seed := range uint64(suitetest.Size(20, 500)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, firstFiles)
			w.start("a", "in", "out")
			test(t, w, rand.New(rand.NewPCG(seed, 0)))
		})
	}
}

// Docker would have the container's tree.
//
//skerry:test slow
func TestFaultInAPullLosesNothing(t *testing.T) {
	eachSeed(t, func(t *testing.T, w *world, r *rand.Rand) {
		w.in("a", randomWork(r))
		before, want := snapshot(t, w.client), snapshot(t, w.copyOf("a"))
		at, err := w.disturb(r, 30, func() error { return w.finish("a") })
		if (err == nil) != (at == "") || w.Unsaved("a") != (err != nil) {
			t.Fatalf("a fault at %q gave %v", at, err)
		}
		after := snapshot(t, w.client)
		for name, was := range before {
			early := at == "call" || at == "stage" || at == "extend" && !errors.Is(err, errKilled)
			if early && after[name] != was {
				t.Errorf("a fault at %q changed %q", at, name)
			}
			hasIt := func(now string) bool { return strings.HasPrefix(now, was) }
			if slices.Contains(slices.Collect(maps.Values(want)), was) && !slices.ContainsFunc(slices.Collect(maps.Values(after)), hasIt) {
				t.Errorf("after a fault at %q, the client has %q nowhere", at, was)
			}
		}
		must(t, w.finish("a"))
		after = snapshot(t, w.client)
		maps.DeleteFunc(after, func(name, _ string) bool { return at != "" && strings.Contains(name, ".interrupted-") })
		w.want(fmt.Sprint(after), fmt.Sprint(want))
	})
}

func TestFilesKeepGrowingAfterAnInterruptedPull(t *testing.T) {
	for _, work := range []string{"echo 1 >out/new; echo 1 >out/newer", "for f in in/a in/b; do echo 1 >in/t; mv in/t $f; done"} {
		w, installs := newWorld(t, firstFiles), 0
		w.start("a", "in", "out")
		w.in("a", work)
		w.trouble = func(step string) error {
			if step == "install" {
				installs++
			}
			if installs == 2 {
				panic(errKilled)
			}
			return nil
		}
		func() {
			defer func() { recover() }()
			t.Fatal("it was not interrupted:", w.finish("a"))
		}()
		w.calm()
		w.restart()
		w.in("a", "for f in out/new out/newer in/a in/b; do echo 2 >>$f; done")
		must(t, w.finish("a"))
		w.want(fmt.Sprint(snapshot(t, w.client)), fmt.Sprint(snapshot(t, w.copyOf("a"))))
	}
}

//skerry:test slow
func TestFaultInAPushChangesNothingOnTheClient(t *testing.T) {
	eachSeed(t, func(t *testing.T, w *world, r *rand.Rand) {
		w.here(randomWork(r))
		_, _ = w.disturb(r, 16, func() error { return w.Push(t.Context(), "a") })
		w.here(randomWork(r))
		want := fmt.Sprint(snapshot(t, w.client))
		must(t, w.Pull(t.Context(), "a"))
		w.want(fmt.Sprint(snapshot(t, w.client)), want)
		must(t, w.Push(t.Context(), "a"))
		w.want(fmt.Sprint(snapshot(t, w.copyOf("a"))), want)
	})
}

//skerry:test slow norace
func TestPowerLossReplacesAndDeletesNothing(t *testing.T) {
	eachSeed(t, func(t *testing.T, w *world, r *rand.Rand) {
		w.in("a", randomWork(r))
		w.epoch = "later"
		before, left := snapshot(t, w.client), snapshot(t, w.copyOf("a"))
		for range 2 {
			_ = w.finish("a")
			_ = w.Start(t.Context(), "a", "in")
			w.restart()
		}
		after := snapshot(t, w.client)
		for name, was := range before {
			w.want(after[name], was)
		}
		w.want(fmt.Sprint(snapshot(t, w.copyOf("a"))), fmt.Sprint(left))
	})
}
