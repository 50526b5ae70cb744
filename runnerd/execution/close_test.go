package execution

import (
	"testing"
	"testing/synctest"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A call can outlast the link that brought it. The daemon closes the journal after Close,
// so no execution may be recorded or started later.
func TestCloseWaitsForAnExecutionThatIsBeingAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		closed := make(chan struct{})
		b.engine.cfg.Step = func(step string) {
			if step != "accepted" {
				return
			}
			go func() {
				b.engine.Close()
				close(closed)
			}()
			synctest.Wait()
			select {
			case <-closed:
				t.Error("Close returned before the accepted execution had started")
			default:
			}
		}
		submit := func() (string, error) {
			return b.engine.Submit(t.Context(), b.w, &skerryv1.Execution{Agent: "a"}, Launch{Argv: []string{"true"}}, &skerryv1.GetExecutionRequest{})
		}
		id, err := submit()
		if err != nil {
			t.Fatal(err)
		}
		<-closed

		if _, err := submit(); problem.Of(err).GetReason() != problem.ShuttingDown {
			t.Errorf("an execution after Close: %v", err)
		}
		left, err := b.journal.Unfinished(t.Context())
		if err != nil || len(left) != 1 || left[0].Record.Id != id {
			t.Errorf("the next engine would find %v, %v; want only %s", left, err, id)
		}
	})
}
