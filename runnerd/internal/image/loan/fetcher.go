package loan

import (
	"context"
	"slices"
	"sync"

	"skerry.internal/cas"
	"skerry.internal/cas/peer"
)

// The requests in flight for one image. With those of a background copy, they stay within a lender's limit for a grant.
const wantedRequests, aheadRequests = 7, 4

// flight is one object on its way. Its fields are set when done is closed.
type flight struct {
	done   chan struct{}
	object object
	err    error
}

// fetcher brings each object once, however many reads need it.
type fetcher struct {
	cfg     *Config
	lenders *Lenders
	// life ends with the Image. A request outlasts the read that caused it.
	life context.Context //nolint:containedctx // a lifetime
	// wanted and ahead have an element for each request in flight.
	wanted, ahead chan struct{}
	tasks         sync.WaitGroup

	mu     sync.Mutex
	flying map[key]*flight
}

// get makes one attempt. Before it waits, it tells begun whether it needed a request of its own.
func (f *fetcher) get(ctx context.Context, ref cas.Ref, begun func(missed bool)) (object, error) {
	if o, err := f.cfg.object(ctx, ref); err == nil {
		begun(false)
		return o, nil
	}
	f.mu.Lock()
	own := f.flying[keyOf(ref)]
	f.mu.Unlock()
	missed := own == nil
	if missed {
		select {
		case f.wanted <- struct{}{}:
		case <-ctx.Done():
			return object{}, ctx.Err()
		}
		if o, ok := f.cfg.Cache.get(ref); ok {
			<-f.wanted
			return o, nil
		}
		own = f.start([]cas.Ref{ref}, f.wanted)[0]
	}
	begun(missed)
	select {
	case <-own.done:
		return own.object, own.err
	case <-ctx.Done():
		return object{}, ctx.Err()
	}
}

// lacking removes the objects that are here or on their way.
func (f *fetcher) lacking(refs []cas.Ref) []cas.Ref {
	refs = slices.DeleteFunc(refs, f.cfg.has)
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(refs, func(r cas.Ref) bool { return f.flying[keyOf(r)] != nil })
}

// start returns a flight for each object. It frees the caller's place in slots when its request has ended.
func (f *fetcher) start(refs []cas.Ref, slots chan struct{}) (flights []*flight) {
	f.mu.Lock()
	defer f.mu.Unlock()
	lacking := map[cas.Digest]cas.Ref{}
	for _, r := range refs {
		if _, twice := lacking[r.Digest]; twice {
			continue
		}
		if f.flying[keyOf(r)] == nil {
			f.flying[keyOf(r)], lacking[r.Digest] = &flight{done: make(chan struct{})}, r
		}
		flights = append(flights, f.flying[keyOf(r)])
	}
	finish := func(err error) {
		for _, r := range lacking {
			f.land(r, object{}, err)
		}
		<-slots
	}
	if err := f.life.Err(); err != nil {
		finish(err)
		return flights
	}
	f.tasks.Go(func() {
		err := f.request(f.life, lacking)
		f.mu.Lock()
		defer f.mu.Unlock()
		finish(err)
	})
	return flights
}

// land needs mu.
func (f *fetcher) land(r cas.Ref, o object, err error) {
	landed := f.flying[keyOf(r)]
	delete(f.flying, keyOf(r))
	landed.object, landed.err = o, err
	close(landed.done)
}

// request removes from lacking the objects that arrive.
func (f *fetcher) request(ctx context.Context, lacking map[cas.Digest]cas.Ref) error {
	session, err := f.cfg.Store.NewSession(ctx)
	if err == nil {
		defer session.End()
	}
	stores := err == nil && f.cfg.HasSpace(ctx)
	accept := func(got peer.Object) {
		o, err := openObject(got.Ref.Kind, got.Content)
		if err == nil {
			f.cfg.Cache.put(got.Ref, o)
		}
		f.mu.Lock()
		f.land(got.Ref, o, err)
		f.mu.Unlock()
		f.cfg.Fetched(len(got.Payload))
		if stores && got.Ref.Kind == cas.KindBlob { // a list must follow all of its chunks
			_, err := session.PutRecord(ctx, cas.KindBlob, got.Header, got.Payload)
			stores = err == nil
		}
	}
	return f.lenders.Any(ctx, func(l *Lender) error { return l.read(ctx, lacking, accept) })
}
