package schedule

import (
	"fmt"
	"testing"
	"time"
)

// BenchmarkPlan has 10,000 waits of 1,000 agents for 1,000 runners, whose chips are all held.
func BenchmarkPlan(b *testing.B) {
	for _, choices := range []int{10, 1000} {
		for _, age := range []time.Duration{0, time.Hour} {
			b.Run(fmt.Sprintf("eligible=%d/overdue=%t", choices, age > 0), func(b *testing.B) {
				s, names := New(), make([]string, 1000)
				party := func(i int) string { return fmt.Sprintf("p%d/f%d/a%d", i%10, i%100, i%1000) }
				for i := range names {
					names[i] = fmt.Sprint("runner-", i)
					s.Report(epoch, names[i], chips(8, lease("x", party(i), 4, time.Duration(1+i*7%1000)*time.Minute), lease("y", party(i+1), 4, time.Hour)))
				}
				requests := make([]*Request, 10_000)
				for i := range requests {
					requests[i] = ask(fmt.Sprint(i), 1<<(i%4), "", of(party(i)), within(time.Hour), waited(age))
					first := i * choices % len(names)
					requests[i].Runners = [][]string{names[first : first+1], names[first+1 : first+choices]}
				}
				b.ReportAllocs()
				for b.Loop() {
					s.Plan(epoch, requests)
				}
			})
		}
	}
}
