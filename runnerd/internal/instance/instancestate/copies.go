package instancestate

import (
	"time"
)

// copyGrace is how long a stopped instance waits for its client's next call to save its copies.
const copyGrace = 30 * time.Second

// Copies is the part of an instance's record about its copies of a client's files.
type Copies struct {
	// Held keeps the sandbox from starting.
	Held bool `json:"held,omitempty"`
	// Unsaved says that it may have changes that its client lacks.
	Unsaved bool `json:"unsaved,omitempty"`

	// calls are in flight, and used is when the last one or the last run ended.
	calls int
	used  time.Time
}

// InUse reports whether a call is in flight.
func (c Copies) InUse() bool { return c.calls > 0 }

// Saving reports whether a client is copying the changes back, which a drain and an idle pilot wait for.
func (c Copies) Saving(now time.Time) bool {
	return c.Unsaved && (c.InUse() || now.Sub(c.used) < copyGrace)
}

// CopiesFilled lets the sandbox start.
type CopiesFilled struct{}

func (CopiesFilled) apply(t *transition) error {
	t.Copies.Held = false
	return nil
}

// CopyAccessed reports the beginning or the completion of a call.
type CopyAccessed struct{ Done bool }

func (e CopyAccessed) apply(t *transition) error {
	t.Copies.used = t.now
	if e.Done {
		t.Copies.calls--
	} else {
		t.Copies.calls++
	}
	return nil
}

// CopiesSaved lets a stopped instance move without its copies.
type CopiesSaved struct{}

func (CopiesSaved) apply(t *transition) error {
	t.Copies.Unsaved = t.Copies.Unsaved && t.Live()
	t.do(Save)
	return nil
}
