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
	family  atomic.Pointer[string]
	layout  atomic.Pointer[layout]
	// expected has the chunks of the last Prefetch.
	expected  atomic.Pointer[map[cas.Digest]cas.Ref]
	guesses   guesses
	nextGuess atomic.Pointer[func() []cas.Ref]
	guessed   chan struct{}
}

// NewImage returns one without lenders. The caller closes it.
func NewImage(ctx context.Context, cfg *Config) *Image {
	m := &Image{Lenders: Lenders{dial: cfg.Dial}, Patience: Patience{limit: cfg.RetryFor}, guessed: make(chan struct{}, 1)}
	ctx, m.stop = context.WithCancel(ctx)
	m.fetcher = fetcher{cfg: cfg, lenders: &m.Lenders, life: ctx, flying: map[key]*flight{},
		wanted: make(chan struct{}, wantedRequests), ahead: make(chan struct{}, aheadRequests)}
	m.ChargeTo("")
	m.SetIndex(nil)
	m.fetcher.tasks.Go(func() { m.runGuesses(ctx) })
	return m
}

// Close ends its requests. Reads continue with what the store has.
func (m *Image) Close() {
	m.fetcher.mu.Lock()
	m.stop()
	m.fetcher.mu.Unlock()
	m.fetcher.tasks.Wait()
	m.Lenders.Set(nil)
	m.SetIndex(nil)
}

// Read serves a request. It fails only when its patience has ended.
func (m *Image) Read(ctx context.Context, r ondemand.Request) (pieces [][]byte, _ error) {
	getList := func(ref cas.Ref) (object, error) { return m.fetcher.get(ctx, ref, func(bool) {}) }
	getChunk := func(chunks []chunk, i int) (object, error) {
		run, first := m.History.note(r.Agent, partOf(r.File, i), chunksPerGuess*maxAhead)
		return m.fetcher.get(ctx, chunks[i].ref(), func(missed bool) {
			// An earlier task's reads are better than a guess.
			if _, expected := (*m.expected.Load())[chunks[i].digest]; first && !expected {
				m.guess(r.File, chunks, i, run, missed)
			}
		})
	}
	m.Pacer.NoteRead()
	defer m.Pacer.NoteRead()
	err := m.Patience.Persist(ctx, func() (err error) {
		pieces, err = readRange(r.Range, getList, getChunk)
		return err
	})
	return pieces, err
}
