package protocol

import (
	"cmp"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/events"
)

// keptEvents is how far a reader can fall behind, or look back.
const keptEvents = 4096

// Events is the listener's event log. The zero value is empty.
type Events struct {
	mu   sync.Mutex
	kept []events.Message
	// count includes the events that were dropped. added, unless nil, is closed by the next one.
	count int
	added chan struct{}
}

// Add takes over attributes.
func (e *Events) Add(kind events.Type, action events.Action, id string, attributes map[string]string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	e.kept = append(e.kept[max(len(e.kept)-keptEvents+1, 0):],
		events.Message{Type: kind, Action: action, Actor: events.Actor{ID: id, Attributes: attributes}, Scope: "local", Time: now.Unix(), TimeNano: now.UnixNano()})
	e.count++
	if e.added != nil {
		close(e.added)
		e.added = nil
	}
}

func (e *Events) read() (kept []events.Message, count int, added <-chan struct{}) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.added == nil {
		e.added = make(chan struct{})
	}
	return e.kept, e.count, e.added
}

// Serve is GET /events.
func (e *Events) Serve(w http.ResponseWriter, r *http.Request) error {
	filters, err := ParseFilters(r, "type", "event", "label", "scope", "container", "image", "network", "volume")
	since, sinceErr := Time("since", r.URL.Query().Get("since"))
	until, untilErr := Time("until", r.URL.Query().Get("until"))
	if err := cmp.Or(err, sinceErr, untilErr); err != nil {
		return err
	}
	var end <-chan time.Time
	if !until.IsZero() {
		end = time.After(time.Until(until))
	}
	kept, count, added := e.read()
	if since.IsZero() && until.IsZero() {
		kept = nil
	}
	for send := Lines(w); ; {
		for _, m := range kept {
			if at := time.Unix(0, m.TimeNano); !at.Before(since) && (until.IsZero() || !at.After(until)) && filters.event(m) && knowsEvent(r, m) {
				_ = send(Extended{m, olderEventFields(r, m)}) // the context ends with the client
			}
		}
		select {
		case <-added:
		case <-end:
			return nil
		case <-r.Context().Done():
			return nil
		}
		seen := count
		kept, count, added = e.read()
		if count-seen > len(kept) {
			panic(http.ErrAbortHandler)
		}
		kept = kept[len(kept)-(count-seen):]
	}
}

func knowsEvent(r *http.Request, m events.Message) bool {
	return !Before(r, 46) || m.Type != events.ImageEventType || m.Action != events.ActionCreate
}

func olderEventFields(r *http.Request, m events.Message) Fields {
	if !Before(r, 52) || m.Type != events.ContainerEventType && m.Type != events.ImageEventType {
		return nil
	}
	fields := Fields{"id": m.Actor.ID, "status": m.Action}
	if m.Type == events.ContainerEventType {
		fields["from"] = m.Actor.Attributes["image"]
	}
	return fields
}

func (f Filters) event(m events.Message) bool {
	attributes := m.Actor.Attributes
	named := func(value string) bool { return strings.HasPrefix(m.Actor.ID, value) || attributes["name"] == value }
	action, _, _ := strings.Cut(string(m.Action), ":")
	return f.Is("type", string(m.Type)) && f.Is("event", action, string(m.Action)) && f.Is("scope", m.Scope) && f.Labels(attributes) &&
		f.Any("container", named) && f.Any("network", named) && f.Any("volume", named) && (f.Any("image", named) || f.Is("image", attributes["image"]))
}
