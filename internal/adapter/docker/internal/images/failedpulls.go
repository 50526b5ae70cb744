package images

import (
	"context"
	"errors"
	"sync"
	"time"
)

// failureMemory is how long a failed pull waits for its client's next request.
const failureMemory = 10 * time.Second

// failedPulls has the errors that were sent in a pull's stream. The Python SDK discards that stream and
// then inspects the image, so "No such image" would be all that its caller learns.
type failedPulls struct{ byName sync.Map }

// note takes the result of a pull. streamed says that its status was already sent.
func (f *failedPulls) note(name string, err error, streamed bool) {
	if err == nil {
		f.byName.Delete(name)
	} else if streamed && !errors.Is(err, context.Canceled) {
		f.byName.Store(name, &err)
		time.AfterFunc(failureMemory, func() { f.byName.CompareAndDelete(name, &err) })
	}
}

// explain returns the error of an image's recent pull instead of that of its inspection.
func (f *failedPulls) explain(text string, err error) error {
	name, _ := familiar(text) // no pull has an invalid one
	if failure, ok := f.byName.Load(name); ok {
		return *failure.(*error)
	}
	return err
}
