package admission

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// submit adds n requests of a family and returns how many requests start.
func submit(q *Queue, family string, n int, a Amount) int {
	for i := range n {
		q.Add(Request{fmt.Sprint(family, i), family, a})
	}
	return len(q.Schedule())
}

func TestOneFamilyCannotLockOthersOut(t *testing.T) {
	q := New(8, Amount{})
	got := []int{submit(q, "a", 20, Amount{}), submit(q, "b", 20, Amount{}), submit(q, "c", 20, Amount{})}
	if !slices.Equal(got, []int{8, 4, 1}) {
		t.Fatalf("started %v", got)
	}
	q.Remove("a0")
	q.Remove("a1")
	if got := q.Schedule(); !slices.Equal(got, []string{"c1"}) {
		t.Errorf("the freed slots went to %v", got)
	}
}

func TestFamiliesTakeTurns(t *testing.T) {
	q := New(1, Amount{})
	submit(q, "a", 3, Amount{})
	submit(q, "b", 2, Amount{})
	order := []string{"a0", "b0", "a1", "b1", "a2"}
	for i, want := range order[1:] {
		q.Remove(order[i])
		if got := q.Schedule(); !slices.Equal(got, []string{want}) {
			t.Fatalf("started %v, want %s", got, want)
		}
	}
}

func TestWaitingForNamesTheShortage(t *testing.T) {
	q := New(8, Amount{4000, 8 << 30})
	submit(q, "a", 2, Amount{2500, 6 << 30})
	if got := q.WaitingFor("a1"); got != "2.5 cpus (1.5 of 4 available) and 6GiB of memory (2GiB of 8GiB available)" {
		t.Error(got)
	}
}

func TestLargeRequestsAreNotStarved(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		q := New(rapid.IntRange(2, 8).Draw(t, "slots"), Amount{8, 8})
		small := Amount{rapid.Int64Range(0, 3).Draw(t, "cpus"), rapid.Int64Range(0, 3).Draw(t, "memory")}
		q.Occupy(Request{ID: "endless", Family: "a"})
		q.Occupy(Request{"first", "b", small})
		q.Add(Request{"large", "a", Amount{8, 8}})
		running := []string{"first"}
		for i := 0; !slices.Contains(running, "large"); i++ {
			if i > 2*patience {
				t.Fatalf("still waiting for %s", q.WaitingFor("large"))
			}
			q.Add(Request{fmt.Sprint(i), fmt.Sprint(i), small})
			running = append(running, q.Schedule()...)
			q.Remove(running[0])
			running = append(running[1:], q.Schedule()...)
		}
	})
}

func TestI10RandomWorkloadsKeepTheLimits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		q := New(rapid.IntRange(1, 6).Draw(t, "slots"), Amount{8, 8})
		q.Strict = rapid.Bool().Draw(t, "strict")
		all, running := map[string]Request{}, map[string]bool{}
		size := rapid.SampledFrom([]int64{0, 0, 0, 1, 3, 8})
		for i := 0; i < 60 || len(all) > 0; i++ {
			if i < 60 && (len(all) == 0 || rapid.IntRange(0, 2).Draw(t, "step") < 2) {
				r := Request{fmt.Sprint(i), fmt.Sprint(rapid.IntRange(0, 7).Draw(t, "family")), Amount{size.Draw(t, "cpus"), size.Draw(t, "memory")}}
				all[r.ID] = r
				q.Add(r)
			} else {
				id := rapid.SampledFrom(slices.Sorted(maps.Keys(all))).Draw(t, "id")
				q.Remove(id)
				delete(all, id)
				delete(running, id)
			}
			for _, id := range q.Schedule() {
				running[id] = true
			}
			checkLimits(t, q, all, running)
		}
		if q.Unclaimed() != q.capacity || q.running+q.busyFamilies+len(q.families) != 0 {
			t.Fatalf("an empty queue holds %+v", q)
		}
	})
}

func checkLimits(t *rapid.T, q *Queue, all map[string]Request, running map[string]bool) {
	used, held := Amount{}, map[string]int{}
	for id := range running {
		used = used.plus(all[id].Amount)
		held[all[id].Family]++
	}
	if n := len(running); used.MilliCPUs > 8 || used.Memory > 8 || 2*n >= 5*q.slots || q.Strict && n > q.slots || n == 0 && len(all) > 0 {
		t.Fatalf("%d of %d run and use %v", n, len(all), used)
	}
	for id, r := range all {
		entitled := r.Amount == Amount{} && (len(running) < q.slots || !q.Strict && held[r.Family] == 0 && len(held) < q.slots)
		if why := q.WaitingFor(id); running[id] != (why == "") || entitled && !running[id] || held[r.Family] > q.slots {
			t.Fatalf("%v: running %v, waiting for %q, families hold %v", r, running[id], why, held)
		}
	}
}
