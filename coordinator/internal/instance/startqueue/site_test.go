package startqueue

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"
)

var errFull = errors.New("full")

// job is a start, and then its instance.
type job struct {
	name, agent, family string
	size                Size
	// only is the one runner that could take it, or "".
	only         string
	ticket       *Ticket
	asked, began time.Time
	host         *host
}

type host struct {
	name   string
	places int
	memory int64
	live   []*job
}

func (h *host) free(counts func(*job) bool) int64 {
	free := h.memory
	for _, j := range h.live {
		if counts(j) {
			free -= j.size.Memory
		}
	}
	return free
}

func (h *host) refusal(j *job) *Refusal {
	switch {
	case len(h.live) >= h.places:
		return &Refusal{Err: errFull, Full: true, Reported: true}
	case h.free(func(*job) bool { return true }) < j.size.Memory:
		return &Refusal{Err: errFull, Reported: true, Passed: h.free(func(other *job) bool { return other.began.Before(j.asked) }) >= j.size.Memory}
	}
	return nil
}

// site drives a Queue as the leader does, with calls that stay open.
type site struct {
	*Queue
	t       *testing.T
	now     time.Time
	hosts   []*host
	waiting []*job
	started []*job
	asks    int
	ids     uint64
	// onStart sees a job before it leaves waiting.
	onStart func(*job)
}

func newSite(t *testing.T, hosts ...*host) *site {
	s := &site{Queue: New(), t: t, now: time.Unix(1, 0), hosts: hosts, onStart: func(*job) {}}
	s.pass(0)
	return s
}

func (s *site) pass(d time.Duration) {
	s.now = s.now.Add(d)
	s.Advance(s.now)
	s.settle()
}

func (s *site) able(j *job) (hosts []*host) {
	return slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return j.only != "" && j.only != h.name })
}

func (s *site) ask(j *job) *job {
	s.pass(time.Millisecond)
	s.ids++
	if j.family == "" {
		j.family = j.agent
	}
	j.asked, j.ticket = s.now, s.Enter(Start{Agent: j.agent, Family: j.family, ID: s.ids})
	j.ticket.Owner = j
	s.waiting = append(s.waiting, j)
	s.attempt(j, s.able(j))
	s.settle()
	return j
}

func (s *site) askAll(agent string, count int) {
	for n := range count {
		s.ask(&job{name: fmt.Sprint(agent, n+1), agent: agent})
	}
}

func (s *site) attempt(j *job, hosts []*host) {
	for _, h := range hosts {
		if may, _ := j.ticket.Ask(h.name, j.size, time.Second); !may {
			continue
		}
		s.asks++
		if why := h.refusal(j); why != nil {
			j.ticket.Refused(h.name, *why)
			continue
		}
		j.host, j.began = h, s.now
		s.onStart(j)
		h.live, s.started = append(h.live, j), append(s.started, j)
		j.ticket.Started(h.name)
		s.forget(j)
		return
	}
	var names []string
	for _, h := range s.able(j) {
		names = append(names, h.name)
	}
	j.ticket.Wait(j.only, j.size).SetRunners(names)
}

// poll repeats the call of a job that is between calls, and does not wait in it.
func (s *site) poll(j *job) {
	j.ticket = s.Enter(j.ticket.Start)
	j.ticket.Owner = j
	s.attempt(j, s.able(j))
	if j.host == nil {
		j.ticket.Leave(time.Minute, false)
	}
	s.settle()
}

func (s *site) forget(j *job) {
	j.ticket.Leave(0, false)
	s.waiting = slices.DeleteFunc(s.waiting, func(other *job) bool { return other == j })
}

func (s *site) settle() {
	for due := s.Dispatch(); len(due) > 0; due = append(due[1:], s.Dispatch()...) {
		if t := due[0]; t.inCall && t.Due() {
			j := t.Owner.(*job)
			s.attempt(j, slices.DeleteFunc(s.able(j), func(h *host) bool { return t.Offer() != "" && h.name != t.Offer() }))
		}
	}
}

func (s *site) end(j *job) {
	h := j.host
	h.live = slices.DeleteFunc(h.live, func(other *job) bool { return other == j })
	s.pass(time.Millisecond)
	s.Freed(h.name, h.places-len(h.live))
	s.settle()
}

// drain ends the oldest instance until none is left, and compares the starts that follow.
func (s *site) drain(want ...string) {
	s.t.Helper()
	before := len(s.started)
	for _, h := range s.hosts {
		for len(h.live) > 0 {
			s.end(h.live[0])
		}
	}
	var got []string
	for _, j := range s.started[before:] {
		got = append(got, j.name)
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("started %q, want %q", got, want)
	}
}

// fullSite has one runner, whose one place is taken.
func fullSite(t *testing.T) *site {
	s := newSite(t, &host{name: "r", places: 1, memory: 100})
	s.askAll("first", 1)
	return s
}
