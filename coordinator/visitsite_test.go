package coordinator

import (
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/config"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// visitSite is a fleet with chipHosts, on virtual time. It sees what truly happens on them.
type visitSite struct {
	*fleet
	hosts        []*chipHost
	addresses    []string
	trust        *tls.Config
	runnerTokens map[string]string
	// pending has the clients' calls, and the outages that end by themselves.
	pending sync.WaitGroup

	// lock guards the following, the hosts and the ops. changed is closed by each change on a host.
	lock      sync.Mutex
	changed   chan struct{}
	commits   map[string]*lineCommit
	ops       map[string]*lineOp
	spaces    []*lineSpace
	adoptions int
}

// lineSpace is one workspace of an agent.
type lineSpace struct {
	agent, home string
	// usual says that calls without a runner select it.
	usual      bool
	executions rpc.ExecutionServiceClient
	files      rpc.FileServiceClient
	ops        []*lineOp
}

// lineOp is a command or a write that appends one line to a workspace.
type lineOp struct {
	line  string
	space *lineSpace
	// large, on a workspace's first line, makes its first copy to each runner slow.
	write, large, concurrent, named, cancel bool
	chips                                   uint32
	rack                                    string
	length                                  time.Duration

	// What the client knows.
	sent, acknowledged time.Time
	id                 string
	// What the runners know.
	ranOn             string
	running, appended bool
	// idle is how long it has waited beside a free runner.
	idle time.Duration
}

// startVisitSite has the runners a to d. a has no chips, and only d is in the rack "y".
func startVisitSite(t *testing.T, members int, seed uint64) *visitSite {
	f := startFleetWith(t, members, func(cfg *Config) {
		cfg.RunnerGrace = config.Duration(5 * time.Second)
		cfg.Raft.HeartbeatTimeout, cfg.Raft.ElectionTimeout = config.Duration(time.Second), config.Duration(time.Second)
	})
	s := &visitSite{fleet: f, addresses: f.endpoints(), trust: (&cluster{Coordinator: f.leader().Coordinator, t: t}).trust(), runnerTokens: map[string]string{},
		changed: make(chan struct{}), commits: map[string]*lineCommit{"": {}}, ops: map[string]*lineOp{}}
	for i, rack := range []string{"x", "x", "x", "y"} {
		h := &chipHost{site: s, name: string(rune('a' + i)), chips: uint32(min(2*i, 2)), rack: rack, random: rand.New(rand.NewPCG(seed, uint64(i+1))),
			current: map[string]*lineCopy{}, stored: map[string]bool{}, replicas: map[string]*lineCommit{}, journal: map[string]*journaled{}, traps: map[string]linkTrap{}}
		s.hosts, s.runnerTokens[h.name] = append(s.hosts, h), f.mustToken(skerryv1.RoleRunner, h.name)
		h.start()
		f.awaitRunner(h.name)
	}
	return s
}

func (s *visitSite) host(name string) *chipHost { return s.hosts[name[0]-'a'] }

// logf omits the file and line, so that CI's report selects only the errors from a long log.
func (s *visitSite) logf(format string, args ...any) {
	_, _ = fmt.Fprintf(s.t.Output(), stamp()+format+"\n", args...)
}

func stamp() string { return time.Now().UTC().Format("04:05.000 ") }

func (s *visitSite) errorf(format string, args ...any) {
	s.t.Helper()
	s.t.Errorf(stamp()+"FAILED: "+format, args...)
}

// notify needs the lock.
func (s *visitSite) notify() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// await needs the lock, and releases it while it waits.
func (s *visitSite) await(ctx context.Context, limit time.Duration, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for !done() && ctx.Err() == nil {
		changed := s.changed
		s.lock.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		s.lock.Lock()
	}
	return done()
}

func (s *visitSite) cutOffFor(name string, length time.Duration) {
	s.isolate(name)
	time.AfterFunc(length, func() { s.rejoin(name) })
}

// begin checks what a runner starts. It needs the lock.
func (s *visitSite) begin(op *lineOp, h *chipHost, w *lineCopy) {
	s.logf("%s begins on %s in epoch %d", op.line, h.name, w.epoch)
	if op.ranOn != "" {
		s.errorf("I3: %s ran on %s, and again on %s", op.line, op.ranOn, h.name)
	}
	if !s.eligible(op, h) {
		s.errorf("%+v runs on %s", op, h.name)
	}
	for _, other := range op.space.ops {
		ordered := !op.concurrent && !other.concurrent
		switch {
		case other.running && (ordered || other.ranOn != h.name):
			s.errorf("I6: %s begins on %s while %s runs on %s", op.line, h.name, other.line, other.ranOn)
		case other.appended && !slices.Contains(w.head.lines, other.line):
			s.errorf("%s begins on %s without the line %s", op.line, h.name, other.line)
		case ordered && other.ranOn != "" && !op.acknowledged.IsZero() && op.acknowledged.Before(other.sent):
			s.errorf("I6: %s begins after %s, but was accepted before", op.line, other.line)
		}
	}
	op.ranOn, op.running = h.name, true
}

func (s *visitSite) finish(op *lineOp, appended bool) { op.running, op.appended = false, appended }

func (s *visitSite) eligible(op *lineOp, h *chipHost) bool {
	occupied := slices.ContainsFunc(s.spaces, func(w *lineSpace) bool { return w != op.space && w.agent == op.space.agent && w.home == h.name })
	atHome := op.write || !op.named || h.name == op.space.home
	return atHome && !occupied && op.chips <= h.chips && (op.rack == "" || op.rack == h.rack)
}

// space creates a workspace with a first line. An agent's first one is its usual one.
func (s *visitSite) space(agent, home string, usual, large bool) *lineSpace {
	b := bearer{s.fleet, s.mustToken(skerryv1.RoleAgent, agent)}
	w := &lineSpace{agent: agent, home: home, usual: usual, executions: rpc.NewExecutionServiceClient(b, fleetURL), files: rpc.NewFileServiceClient(b, fleetURL)}
	s.spaces = append(s.spaces, w)
	s.do(w, &lineOp{write: true, named: true, large: large})
	s.pending.Wait()
	return w
}

// do starts an op's client.
func (s *visitSite) do(w *lineSpace, op *lineOp) *lineOp {
	s.lock.Lock()
	defer s.lock.Unlock()
	op.line, op.space, op.sent = w.agent+"@"+w.home+"-"+sprint(len(w.ops)), w, time.Now()
	s.ops[op.line], w.ops = op, append(w.ops, op)
	s.logf("%s is sent: write %t, concurrent %t, named %t, cancel %t, %d chips, rack %q", op.line, op.write, op.concurrent, op.named, op.cancel, op.chips, op.rack)
	s.pending.Go(func() {
		ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Minute)
		defer cancel()
		id, err := op.send(ctx)
		s.lock.Lock()
		if err == nil {
			op.acknowledged, op.id = time.Now(), id
		} else if !s.explains(op, err) {
			s.errorf("%s: %v", op.line, err)
		}
		s.lock.Unlock()
		if err == nil && op.cancel && pause.For(ctx, op.length/2) {
			_, _ = w.executions.CancelExecution(ctx, connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: id})) // it may fail with the leader
		}
	})
	return op
}

// explains reports whether a fault or a busy workspace can be the cause of an op's error. It needs the lock.
func (s *visitSite) explains(op *lineOp, err error) bool {
	if op.write {
		return isTransient(err)
	}
	reason := problem.Of(err).GetReason()
	able := func(h *chipHost) bool {
		return s.eligible(op, h) && !h.linked.IsZero() && time.Since(h.linked) > time.Second
	}
	return (reason == problem.NoRunner || reason == problem.Unsupported) && op.ranOn == "" && !slices.ContainsFunc(s.hosts, able)
}

func isTransient(err error) bool {
	p := problem.Of(err)
	return p == nil || p.GetRetryable() || p.GetReason() == problem.OutcomeUnknown
}

// send makes a write once, because it has no key. It repeats a command until that is accepted or refused.
func (op *lineOp) send(ctx context.Context) (id string, _ error) {
	runner := ""
	if op.named {
		runner = op.space.home
	}
	if op.write {
		_, err := op.space.files.WriteFile(ctx, connect.NewRequest(&skerryv1.WriteFileRequest{Workspace: &skerryv1.WorkspaceSelector{Runner: runner}, Path: "lines",
			IfExists: "append", Concurrent: &op.concurrent, Content: &skerryv1.WriteFileRequest_Text{Text: op.line}}))
		return "", err
	}
	req := &skerryv1.RunShellRequest{Command: op.line, Options: &skerryv1.RunOptions{IdempotencyKey: op.line, Runner: runner, Npu: op.chips, Concurrent: &op.concurrent, WaitMs: new(uint32(100))}}
	if op.rack != "" {
		req.Options.RunnerSelector = []string{"rack=" + op.rack}
	}
	for {
		res, err := op.space.executions.RunShell(ctx, connect.NewRequest(req))
		if err == nil {
			return res.Msg.GetExecution().GetId(), nil
		}
		if !isTransient(err) || !pause.For(ctx, time.Second) {
			return "", err
		}
	}
}
