package instancestate

import (
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Event is a request or a fact about one instance.
type Event interface{ apply(*transition) error }

// Next returns the record after an event, and the effects to run. It does not change r.
// If the state refuses the event, it returns r and the reason.
func Next(r *Record, e Event, now time.Time) (*Record, []Effect, error) {
	t := transition{Record: *r, now: now}
	t.Status = proto.CloneOf(r.Status)
	if err := e.apply(&t); err != nil {
		return r, nil, err
	}
	return &t.Record, t.effects, nil
}

// transition is the next record while an event builds it. It has its own Status, and shares all other pointers.
type transition struct {
	Record
	now     time.Time
	effects []Effect
}

func (t *transition) do(effects ...Effect) { t.effects = append(t.effects, effects...) }

func (t *transition) after(d time.Duration) *timestamppb.Timestamp {
	return timestamppb.New(t.now.Add(d))
}

// Effect is work that follows a transition. Effects run in order, even after one has failed.
type Effect string

// The effects. Their arguments are in the record that comes with them.
const (
	// Save writes the record to the journal.
	Save Effect = "save"
	// Boot prepares the files and starts a supervisor, and Watch continues with that of an earlier daemon.
	// Both run in the background, and end with Exited.
	Boot  Effect = "boot"
	Watch Effect = "watch"
	// Offer announces a run that has a main process or a health check.
	Offer Effect = "offer"
	// These are requests to the supervisor.
	FreezeSandbox Effect = "freeze"
	ThawSandbox   Effect = "thaw"
	SetDeadline   Effect = "deadline"
	StopSandbox   Effect = "stop"
	// UpdateNetwork applies the network filter.
	UpdateNetwork Effect = "network"
	// Relink applies the network policy and the group.
	Relink Effect = "relink"
	// Hold pauses an instance whose timeout has passed, or else stops it.
	Hold Effect = "hold"
	// Finish releases what the run held, and ends with Ended.
	Finish Effect = "finish"
	// Remove deletes the files and the record, in the background.
	Remove Effect = "remove"
)
