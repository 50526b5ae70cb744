package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"io"
	"net/http"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	backupv1 "skerry.internal/proto/skerry/backup/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxFetch is above the size of the largest request that a source accepts.
const maxFetch = 256 << 10

// Supplies passes runners' fetches to the commands that are restoring a backup. The zero value is ready.
type Supplies struct {
	// sources has a *supply for each call of RestoreItem. Its key is random, and only the runner that restores the item gets it.
	sources sync.Map
	// fetches has an *io.PipeWriter for each response that a runner waits for, by the fetch's id.
	fetches sync.Map
}

// supply is the stream of one call of RestoreItem.
type supply struct {
	mu sync.Mutex
	// send is nil after the call has ended.
	send func(*backupv1.RestoreItemResponse) error
}

// open returns the name under which a runner can fetch from a command. send is not called after end has returned.
func (s *Supplies) open(send func(*backupv1.RestoreItemResponse) error) (source string, end func()) {
	source, from := "backup:"+rand.Text(), &supply{send: send}
	s.sources.Store(source, from)
	return source, func() {
		s.sources.Delete(source)
		from.mu.Lock()
		defer from.mu.Unlock()
		from.send = nil
	}
}

func (s *supply) ask(id string, fetch []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.send == nil {
		return io.ErrClosedPipe
	}
	return s.send(&backupv1.RestoreItemResponse{FetchId: id, Fetch: fetch})
}

// Before serves the fetches whose source is a backup, and passes the others to relay.
func (s *Supplies) Before(relay http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		found, _ := s.sources.Load(r.Header.Get(skerryv1.HeaderSource))
		from, ok := found.(*supply)
		if !ok {
			relay.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", r.Header.Get("Content-Type"))
		_ = s.fetch(w, r, from) // the runner sees that the stream has no end, and reports that
	})
}

func (s *Supplies) fetch(w io.Writer, r *http.Request, from *supply) error {
	request, err := io.ReadAll(io.LimitReader(r.Body, maxFetch))
	if err != nil {
		return err
	}
	response, answer := io.Pipe()
	defer func() { _ = response.Close() }()
	stop := context.AfterFunc(r.Context(), func() { _ = response.Close() })
	defer stop()
	id := rand.Text()
	s.fetches.Store(id, answer)
	defer s.fetches.Delete(id)
	if err := from.ask(id, request); err != nil {
		return err
	}
	_, err = io.Copy(w, response)
	return err
}

func (s *Supplies) answer(in *connect.ClientStream[backupv1.AnswerFetchRequest]) error {
	ended := problem.Missing("fetchId", "no runner waits for this response")
	if !in.Receive() {
		return cmp.Or[error](in.Err(), ended)
	}
	found, _ := s.fetches.LoadAndDelete(in.Msg().GetFetchId())
	answer, ok := found.(*io.PipeWriter)
	if !ok {
		return ended
	}
	defer func() { _ = answer.Close() }()
	for more := true; more; more = in.Receive() {
		if _, err := answer.Write(in.Msg().GetData()); err != nil {
			return ended
		}
	}
	return in.Err()
}
