package toolkit

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// slowWorker has a tool that takes a minute and returns the number of its run.
func slowWorker(runs *atomic.Int32) *Worker {
	w := &Worker{}
	HandleLasting(w, "slow", func(ctx context.Context, _ Call, a struct{ Fail string }) (Result, error) {
		n := runs.Add(1)
		switch time.Sleep(time.Minute); a.Fail {
		case "refuse":
			return Result{}, problem.Invalid("fail", "omit it", "run %d", n)
		case "panic":
			panic("bug")
		}
		return Result{Text: []string{fmt.Sprint("run ", n)}}, ctx.Err()
	})
	return w
}

func callSlow(t *testing.T, w *Worker, timeout time.Duration, arguments string, policies ...*skerryv1.ToolPolicy) string {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	res, err := w.serveCall(ctx, connect.NewRequest(&skerryv1.CallWorkerRequest{Tool: "slow", Arguments: []byte(arguments), Caller: &skerryv1.ToolCaller{Policies: policies}}))
	if err != nil {
		return err.Error()
	}
	return strings.Join(res.Msg.Text, "\n")
}

func TestRepeatedCallFindsItsWork(t *testing.T) {
	t.Chdir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		var runs atomic.Int32
		w := slowWorker(&runs)
		want := func(part, arguments string, policies ...*skerryv1.ToolPolicy) {
			t.Helper()
			if got := callSlow(t, w, time.Hour, arguments, policies...); !strings.Contains(got, part) {
				t.Errorf("got %q, want %q", got, part)
			}
		}
		callSlow(t, w, time.Second, `{"a":1,"b":2}`)
		want("nothing ran twice\nrun 1", `{"b": 2, "a": 1}`)
		want("run 2", `{"a":1,"b":2}`)

		callSlow(t, w, time.Second, `{}`)
		callSlow(t, w, time.Second, `{"Fail":"refuse"}`)
		time.Sleep(2 * time.Minute)
		w = slowWorker(&runs) // the idle worker has exited
		want("run 5", `{}`, &skerryv1.ToolPolicy{AllowedDomains: []string{"a.example"}})
		want("run 3", `{}`)
		want("run 4", `{"Fail":"refuse"}`)
		want("run 6", `{}`)

		go callSlow(t, w, time.Hour, `{}`) // its client timed out, but left the request open
		time.Sleep(toolspec.RepeatAfter)
		want("run 7", `{}`)
		go callSlow(t, w, time.Hour, `{}`)
		synctest.Wait()
		want("run 9", `{}`) // concurrent on purpose

		want("a bug in Skerry", `{"Fail":"panic"}`)
		for i := range maxAbandoned {
			callSlow(t, w, time.Millisecond, fmt.Sprintf(`{"a":%d}`, i))
		}
		want("32 interrupted calls", `{}`)
		want("run 11", `{"a":0}`)
		time.Sleep(time.Minute)
	})
}
