package loan

import (
	"context"
	"sync/atomic"
	"time"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/ondemand"
)

// Config is shared by a runner's images.
type Config struct {
	Local

	Dial Dialer
	// RetryFor returns images.retry_for.
	RetryFor func() time.Duration
	// HasSpace reports whether chunks may be stored.
	HasSpace func(context.Context) bool
	// Fetched counts the bytes that arrive.
	Fetched func(bytes int)
}

// Image reads one incomplete image. It is safe for concurrent use.
type Image struct {
	Lenders  Lenders
	Patience Patience
	Pacer    Pacer
	History  History

	fetcher fetcher
	stop    context.CancelFunc
	layout  atomic.Pointer[layout]
	// expected has the chunks of the last Prefetch.
	expected atomic.Pointer[map[cas.Digest]cas.Ref]
	guesses  guesses
}

// NewImage returns one without lenders. The caller closes it.
func NewImage(ctx context.Context, cfg *Config) *Image {
	m := &Image{Lenders: Lenders{dial: cfg.Dial}, Patience: Patience{limit: cfg.RetryFor}}
	ctx, m.stop = context.WithCancel(ctx)
	m.fetcher = fetcher{cfg: cfg, lenders: &m.Lenders, life: ctx, flying: map[key]*flight{},
		wanted: make(chan struct{}, wantedRequests), ahead: make(chan struct{}, aheadRequests)}
	m.SetIndex(nil)
	return m
}

// Close ends its requests. Reads continue with what the store has.
func (m *Image) Close() {
	m.fetcher.mu.Lock()
	m.stop()
	m.fetcher.mu.Unlock()
	m.fetcher.tasks.Wait()
	m.Lenders.Set(nil)
}

// Read serves a request. It fails only when its patience has ended.
func (m *Image) Read(ctx context.Context, r ondemand.Request) (pieces [][]byte, _ error) {
	getList := func(ref cas.Ref) (object, error) { return m.fetcher.get(ctx, ref, alone) }
	getChunk := func(chunks []chunk, i int) (object, error) {
		run := m.History.note(r.Agent, partOf(r.File, i), chunksPerGuess*maxAhead)
		m.guesses.noteRead(chunks[i])
		along := alone
		switch _, expected := (*m.expected.Load())[chunks[i].digest]; {
		case expected: // the task follows an earlier one, which is better than a guess
		case r.Size < cas.ChunkedFrom:
			along = func() []cas.Ref { return m.neighbors(r.File) }
		default:
			m.readAhead(chunks[i+1:], run)
		}
		return m.fetcher.get(ctx, chunks[i].ref(), along)
	}
	m.Pacer.NoteRead()
	defer m.Pacer.NoteRead()
	err := m.Patience.Persist(ctx, func() (err error) {
		pieces, err = readRange(r.Range, getList, getChunk)
		return err
	})
	return pieces, err
}

func alone() []cas.Ref { return nil }
