package scheduler

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/fleet/schedule"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxClaims limits what a runner can make the leader keep.
const maxClaims = 1024

type report struct {
	link    *links.Link
	message *skerryv1.SchedulingReport
}

// Reported takes a runner's current inventory.
func (s *Scheduler) Reported(l *links.Link) {
	message := l.Inventory().Scheduling
	s.mu.Lock()
	defer s.mu.Unlock()
	last, known := s.reports[l.Name]
	if !known && len(message.GetChips()) == 0 || last.link == l && proto.Equal(last.message, message) {
		return
	}
	s.reports[l.Name] = report{l, message}
	s.state.Report(s.store.Now(), l.Name, s.chipsOf(message))
	s.replan()
}

// Disconnected follows a link's last report.
func (s *Scheduler) Disconnected(l *links.Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reports[l.Name].link == l {
		delete(s.reports, l.Name)
		s.state.Forget(s.store.Now(), l.Name)
		s.replan()
	}
}

// forgetEnded drops the runners whose links have ended. A source can withdraw a gang for that reason
// before Disconnected is called, and a plan between the two would lose the gang's reservation. It needs mu.
func (s *Scheduler) forgetEnded() {
	for name, r := range s.reports {
		if r.link.Ended() {
			delete(s.reports, name)
			s.state.Forget(s.store.Now(), name)
		}
	}
}

func (s *Scheduler) chipsOf(message *skerryv1.SchedulingReport) schedule.Report {
	out := schedule.Report{PerFamily: int(message.GetPerAgent())}
	for _, group := range message.GetChips() {
		out.Free += int(group.GetFree())
		out.Usable += int(group.GetUsable())
	}
	claims := message.GetClaims()
	for _, c := range claims[:min(len(claims), maxClaims)] {
		claim := schedule.Claim{ID: c.GetId(), Party: s.PartyOf(c.GetAgent()), Chips: int(c.GetCount()), Waiting: c.GetWaiting()}
		if c.GetUntil() != nil {
			claim.Until = c.GetUntil().AsTime()
		}
		out.Claims = append(out.Claims, claim)
	}
	return out
}

// PartyOf returns an agent's party. It is zero for an unknown name.
func (s *Scheduler) PartyOf(agent string) schedule.Party {
	view := s.store.Read()
	known := view.Agent(agent)
	if known == nil {
		return schedule.Party{}
	}
	return schedule.Party{Project: known.GetProject(), Family: view.Root(agent), Agent: agent}
}

// RequestOf describes a wait without its runners. The keys in `npu` of the runner policy apply to it.
func (s *Scheduler) RequestOf(h *skerryv1.Held, since time.Time, policy string) *schedule.Request {
	var keys *skerryv1.SchedulingReport
	if l := s.links.Get(policy); l != nil {
		keys = l.Inventory().Scheduling
	}
	r := &schedule.Request{ID: h.GetId(), Party: s.PartyOf(h.GetAgent()), Since: since, Priority: int(h.GetPriority()),
		Chips: int(h.GetNpus()), Nodes: int(h.GetNodes()), Limit: time.Duration(h.GetTimeoutS()) * time.Second,
		ReserveAfter: keys.GetReserveAfter().AsDuration()}
	r.FamilyWeight = keys.GetWeights()[r.Family]
	if r.Limit == 0 {
		r.Limit = keys.GetDefaultTimeout().AsDuration()
	}
	return r
}

// Describe says what a request waits for. runners are those that could serve it, or be a gang's first node.
func Describe(d schedule.Decision, chips, nodes uint32, runners []string) string {
	text := "devices on " + listOf(runners, "or")
	if nodes > 1 && d.Position > 0 && d.Fitting < int(nodes) {
		text = fmt.Sprintf("devices: it needs %d runners with %d free each, and %d have them", nodes, chips, d.Fitting)
	}
	if d.Reserved != nil {
		text += "; those of " + listOf(d.Reserved, "and") + " are kept for it"
	}
	switch d.Obstacle {
	case schedule.KeptForOther:
		text += "; the free ones are kept for an earlier request, and a short time limit may fit before that"
	case schedule.FamilyLimit:
		text += "; the agent holds as many as it may there (npu.per_agent)"
	case schedule.NoObstacle:
	}
	return text
}

func listOf(names []string, word string) string {
	const most = 4
	switch last := len(names) - 1; {
	case last <= 0:
		return strings.Join(names, "")
	case last >= most:
		return fmt.Sprintf("%s %s %d others", strings.Join(names[:most-1], ", "), word, len(names)-most+1)
	default:
		return strings.Join(names[:last], ", ") + " " + word + " " + names[last]
	}
}
