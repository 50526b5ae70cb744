package gang

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

const (
	stateFile = "state.json"
	// silence is how long a gang that has stopped waits for a coordinator to report its other ranks.
	silence = 30 * time.Second
)

// Head is one gang. A daemon that restarts finds it again. Its file is not synced,
// because rank 0 is lost in a reboot anyway.
type Head struct {
	dir string
	// seen is when an earlier daemon last changed the state, if one did.
	seen time.Time

	mu sync.Mutex
	// gang is replaced, never changed.
	gang    *skerryv1.Gang
	changed chan struct{}
	heard   time.Time
	log     *supervisor.LogAppender // nil if it failed
	closed  bool
	labels  labeller
}

// saved is the content of the state file.
type saved struct {
	Gang   []byte    `json:"gang"`
	Labels labeller  `json:"labels"`
	Time   time.Time `json:"time"`
	// The file is written before a page of output. Unless the log has reached Size, Rank continues at Cursor.
	Size   uint64 `json:"size,omitempty"`
	Rank   uint32 `json:"rank,omitempty"`
	Cursor uint64 `json:"cursor,omitempty"`
}

// Open continues the gang in dir, or starts with fresh, which has rank 0 as its only member.
// If dir is unusable, the gang is stopped.
func Open(dir string, limits supervisor.LogLimits, fresh *skerryv1.Gang) *Head {
	h := &Head{dir: dir, gang: fresh, changed: make(chan struct{}), heard: time.Now()}
	var err error
	if h.log, err = supervisor.AppendLog(dir, limits); err == nil {
		err = h.load()
	}
	if err != nil {
		refuse(h.gang, unwritable)
	}
	h.gang.Revision = uint64(time.Now().UnixNano()) // no coordinator knows it
	return h
}

var unwritable = &skerryv1.Verdict{Kind: skerryv1.VerdictStartFailed, Detail: "the runner of rank 0 cannot keep the gang's state; its disk may be full"}

func (h *Head) load() error {
	text, err := os.ReadFile(filepath.Join(h.dir, stateFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	s, g := saved{}, &skerryv1.Gang{}
	if err := errors.Join(err, json.Unmarshal(text, &s), proto.Unmarshal(s.Gang, g)); err != nil || int(s.Rank) >= len(g.Members) {
		return cmp.Or(err, fs.ErrInvalid)
	}
	if m := g.Members[s.Rank]; h.log.Size() < s.Size {
		m.Cursor, m.Drained, s.Labels = s.Cursor, false, labeller{}
	}
	if !g.Started { // it must get its slot again
		g.Members[0].Host = nil
	}
	h.gang, h.labels, h.seen = g, s.Labels, s.Time
	return nil
}

func (h *Head) save(g *skerryv1.Gang, s saved) (err error) {
	if s.Gang, err = proto.Marshal(g); err != nil {
		return err
	}
	s.Labels, s.Time = h.labels, time.Now()
	text, err := json.Marshal(s)
	path := filepath.Join(h.dir, stateFile)
	if err = cmp.Or(err, os.WriteFile(path+".new", text, 0o600)); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// commit makes g the state, after taking the decisions that follow from it. It needs mu.
func (h *Head) commit(g *skerryv1.Gang, s saved) {
	decide(g)
	if h.closed || proto.Equal(g, h.gang) {
		return
	}
	if h.save(g, s) != nil && !h.gang.Started { // a start must survive the daemon
		g.Started = false
		refuse(g, unwritable)
	}
	old := h.gang
	h.gang = g
	if !sameButCursors(old, g) {
		g.Revision++
		close(h.changed)
		h.changed = make(chan struct{})
	}
}

func sameButCursors(a, b *skerryv1.Gang) bool {
	b = proto.CloneOf(b)
	for i := range min(len(a.Members), len(b.Members)) {
		b.Members[i].Cursor = a.Members[i].Cursor
	}
	return proto.Equal(a, b)
}

func (h *Head) update(change func(*skerryv1.Gang)) *skerryv1.Gang {
	h.mu.Lock()
	defer h.mu.Unlock()
	g := proto.CloneOf(h.gang)
	change(g)
	h.commit(g, saved{})
	return h.gang
}

// Get returns the state, which the caller must not change, and a channel that is closed when it has a new revision.
func (h *Head) Get() (*skerryv1.Gang, <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.gang, h.changed
}

// Heard notes that a coordinator directs the gang.
func (h *Head) Heard() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.heard = time.Now()
}

// Offer sets the files that the ranks start from, and whether the gang may hold chips while it waits.
func (h *Head) Offer(snapshot string, reserves bool) {
	h.update(func(g *skerryv1.Gang) {
		if !g.Started {
			g.Snapshot, g.Reserves = snapshot, reserves
		}
	})
}

// Cancel stops the gang, unless a rank has failed before.
func (h *Head) Cancel(reason string) {
	h.update(func(g *skerryv1.Gang) { g.Stop = cmp.Or(g.Stop, reason, "the gang was cancelled") })
}

// Kill is Cancel without a grace time, also for a gang that has stopped.
func (h *Head) Kill(reason string) {
	h.update(func(g *skerryv1.Gang) { g.Stop, g.Kill = cmp.Or(g.Stop, reason), true })
}

// Place applies a coordinator's decision, unless it was made for an earlier state.
func (h *Head) Place(req *skerryv1.PlaceGangRequest) *skerryv1.Gang {
	return h.update(func(g *skerryv1.Gang) {
		switch {
		case g.Started || g.Stop != "" || req.GetPlacements() != g.Placements:
		case req.GetRefusal() != nil:
			refuse(g, req.GetRefusal())
		case len(req.GetMembers())+1 == int(g.GetNeed().GetNodes()):
			place(g, req.GetMembers())
		default:
			g.Members, g.Members[0].Host, g.WaitingFor = g.Members[:1], nil, req.GetWaitingFor()
		}
	})
}

// Report takes a rank's state and output. It ignores a rank that is no longer a member. It returns nil after Close.
func (h *Head) Report(r *skerryv1.RankReport) *skerryv1.ReportRankResponse {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.IndexFunc(h.gang.Members, func(m *skerryv1.GangMember) bool { return m.ExecutionId == r.GetMember().GetExecutionId() })
	switch {
	case h.closed:
		return nil
	case i < 0 || h.gang.Members[i].Drained || r.GetMember().GetRank() == nil:
		return &skerryv1.ReportRankResponse{Done: true}
	case r.GetFrom() != h.gang.Members[i].Cursor: // only its state counts
		r = proto.CloneOf(r)
		r.From, r.Records, r.Member.Cursor, r.Member.Drained = h.gang.Members[i].Cursor, nil, h.gang.Members[i].Cursor, false
	}
	g, m := proto.CloneOf(h.gang), proto.CloneOf(r.GetMember())
	old := g.Members[i]
	m.Snapshot, m.Rank.Rank, m.Rank.Runner, m.Rank.Ended = old.Snapshot, uint32(i), old.Rank.Runner, old.Rank.Ended
	if m.Rank.Ended == nil && skerryv1.Terminal(m.Rank.State) {
		m.Rank.Ended = timestamppb.New(time.Now().Add(-time.Duration(r.GetEndedMsAgo()) * time.Millisecond))
		if i == 0 && m.Rank.State == skerryv1.StateUnknown && !h.seen.IsZero() { // it ended with its daemon, before the others noticed
			m.Rank.Ended = timestamppb.New(h.seen)
		}
	}
	if g.Started {
		m.Host = old.Host
	}
	if m.Rank.GetVerdict().GetKind() == skerryv1.VerdictLost && m.Rank.Started == nil { // its runner did not report this
		m.Rank.Started, m.Rank.Devices = old.Rank.Started, old.Rank.Devices
	}
	g.Members[i] = m
	h.write(g, uint32(i), r)
	return &skerryv1.ReportRankResponse{Cursor: m.Cursor, Done: m.Drained}
}

// write commits g, and then appends a report's output. It needs mu.
func (h *Head) write(g *skerryv1.Gang, rank uint32, r *skerryv1.RankReport) {
	if h.log == nil {
		h.commit(g, saved{})
		return
	}
	pieces, s := h.labels.page(rank, r), saved{Size: h.log.Size(), Rank: rank, Cursor: r.GetFrom()}
	for _, p := range pieces {
		s.Size += uint64(len(p.Data))
	}
	h.commit(g, s)
	for _, p := range pieces {
		h.log.Write(p.Stream, p.Data, p.Time)
	}
}

// LogSize is the cursor at the end of the merged log.
func (h *Head) LogSize() uint64 {
	if h.log == nil {
		return 0
	}
	return h.log.Size()
}

// Done reports whether nothing more is expected of any rank.
func (h *Head) Done() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	g := h.gang
	open := slices.ContainsFunc(g.Members, func(m *skerryv1.GangMember) bool { return !m.Drained })
	return !open || g.Members[0].Drained && g.Stop != "" && (!g.Started || time.Since(h.heard) > silence)
}

// Close releases the log, and ends it if the gang is done.
func (h *Head) Close() error {
	done := h.Done()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed = true; h.log == nil {
		return nil
	}
	return h.log.Close(done)
}
