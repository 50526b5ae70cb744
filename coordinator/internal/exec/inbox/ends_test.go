package inbox

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type recordedEnds struct {
	statestore.Store
	ends chan *raftlogv1.End
}

func (recordedEnds) Read() state.Reader { return state.New().Read() }

func (r recordedEnds) Apply(_ context.Context, cmd *raftlogv1.Command) (*raftlogv1.Answer, error) {
	for _, end := range cmd.GetRecordEnds().GetEnds() {
		r.ends <- end
	}
	return &raftlogv1.Answer{}, nil
}

func TestEveryCompletionOfABatchSettles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 3
		store, told := recordedEnds{ends: make(chan *raftlogv1.End, n)}, make(chan toldEnds, n)
		s := &Completions{Store: store, Seen: &Seen{}}
		go s.commitEnds(t.Context(), func() {}, &links.Link{Number: 1}, told)
		for range n {
			id := ids.New(ids.Execution, 1, time.Now()).String()
			told <- toldEnds{time.Now(), &skerryv1.WatchEndsResponse{Ends: []*skerryv1.ExecutionEnd{{ExecutionId: id, Agent: "agent"}}}}
			time.Sleep(endSettle - time.Millisecond)
			s.Seen.Add(id)
		}
		for i := range n {
			if end := <-store.ends; !end.GetSeen() {
				t.Errorf("completion %d goes to the inbox, although its response was in time", i)
			}
		}
	})
}
