package packindex

import (
	"fmt"
	"runtime/debug"

	"skerry.internal/cas/internal/object"
	"skerry.internal/internal/telemetry/panics"
)

// indexFault is what the kernel could not page in of a mapped run: its file was
// cut, or the disk lost it. Then no answer of the index is to be relied on: "not
// there" would have a collection remove what is needed. The store fails until it
// is opened anew, when the run is made again of its packs.
type indexFault struct{ reason string }

func (f *indexFault) err() error {
	return fmt.Errorf("a mapped index run cannot be read (%s); reopen the store, which makes it again of its packs: %w", f.reason, object.ErrFailed)
}

func (x *Index) Fail(reason string) error {
	x.fault.CompareAndSwap(nil, &indexFault{reason})
	return x.Failed()
}

// Failed is the fault that was met; nil when there was none.
func (x *Index) Failed() error {
	if f := x.fault.Load(); f != nil {
		return f.err()
	}
	return nil
}

// findSealed looks through the mapped runs, the newest first.
func (x *Index) findSealed(d object.Digest) (l Loc, ok bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		if _, fault := p.(interface{ Addr() uintptr }); !fault {
			panic(p)
		}
		panics.Report(nil, "reading the store's index", p)
		_ = x.Fail(fmt.Sprint(p)) // whoever asked goes on; the store's next call does not
		l, ok = Loc{}, false
	}()
	for i := len(x.Runs) - 1; i >= 0; i-- {
		if l, ok := x.Runs[i].find(d); ok {
			return l, true
		}
	}
	return Loc{}, false
}
