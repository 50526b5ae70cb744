package coordinator

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/apiretry"
	"skerry.internal/internal/api/ending"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// insist repeats an idempotent call as Skerry's clients do. Every request of a schedule is valid,
// so no error may blame its caller (I12).
func insist[Req, Res any](ctx context.Context, s *schedule, method func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error), req *Req) (res *Res, _ error) {
	err := apiretry.Policy{Patience: patience}.Do(ctx, func() error {
		got, err := method(ctx, connect.NewRequest(req))
		if err == nil {
			res = got.Msg
		}
		s.wantNoBlame(req, err)
		return err
	})
	return res, err
}

func (s *schedule) wantNoBlame(req any, err error) {
	switch problem.Of(err).GetReason() {
	case problem.InvalidArgument, problem.PermissionDenied, problem.Unauthenticated, problem.AlreadyExists, problem.QuotaExceeded:
		s.t.Errorf("I12: the valid %T {%v} got %v", req, req, err)
	}
}

// episodes start instances under keys, and write to them and to shared named volumes.
type episodes struct {
	*schedule
	agents []tenant
	all    []*episode

	mu sync.Mutex
	// written has the acknowledged files of each volume, by AGENT/NAME.
	written map[string][]string
}

// episode is one key. Its goroutine owns it until the checks.
type episode struct {
	agent  tenant
	req    *startRequest
	volume string
	// ids are what the starts returned.
	ids []string
	// wrote is set if a write to its own files was acknowledged.
	wrote bool
	// deletes is set if the agent has asked to delete it.
	deletes bool
	// missing is the first NOT_FOUND before a deletion.
	missing error
}

var volumeNames = []string{"u", "v", "w", "x"}

func newEpisodes(s *schedule) workload {
	return &episodes{schedule: s, agents: []tenant{s.tenant("ada"), s.tenant("bob")}, written: map[string][]string{}}
}

func (w *episodes) request(random *rand.Rand) func(context.Context) {
	e := &episode{agent: w.agents[random.IntN(len(w.agents))], req: withVolumes("", "")}
	if n := random.IntN(len(volumeNames) + 2); n < len(volumeNames) {
		e.volume = volumeNames[n]
		e.req = withVolumes("", "", e.volume)
	}
	if e.volume != "" && e.volume != "u" || e.volume == "" && random.IntN(2) == 0 { // "u" may be anywhere
		e.req.Runner = "cpu"
	}
	e.req.IdempotencyKey, e.req.WaitMs = fmt.Sprint("key", len(w.all)), new(uint32(5000))
	w.all = append(w.all, e)
	life, deletes := time.Duration(random.IntN(4000))*time.Millisecond, random.IntN(3) == 0
	return func(ctx context.Context) {
		if !w.start(ctx, e) {
			return
		}
		w.use(ctx, e)
		time.Sleep(life)
		w.start(ctx, e) // as after a lost response
		w.end(ctx, e, deletes)
	}
}

func (w *episodes) start(ctx context.Context, e *episode) bool {
	res, err := insist(ctx, w.schedule, e.agent.StartInstance, e.req)
	if err == nil {
		e.ids = append(e.ids, res.GetInstance().GetId())
	}
	return err == nil
}

func (w *episodes) filesOf(a tenant, volume string) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.written[a.name+"/"+volume])
}

func (w *episodes) use(ctx context.Context, e *episode) {
	id, name := e.ids[0], e.req.GetIdempotencyKey()
	_, err := insist(ctx, w.schedule, e.agent.files.WriteInstanceFile, &skerryv1.WriteInstanceFileRequest{InstanceId: id, Path: "/" + name})
	e.wrote = err == nil
	e.note(err)
	if e.volume == "" {
		return
	}
	_ = w.checkVolume(e.agent, id, e.volume) // a fault may prevent the read
	if _, err := insist(ctx, w.schedule, e.agent.files.WriteInstanceFile, &skerryv1.WriteInstanceFileRequest{InstanceId: id, Path: "/" + e.volume + "/" + name}); err == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.written[e.agent.name+"/"+e.volume] = append(w.written[e.agent.name+"/"+e.volume], name)
	}
}

func (w *episodes) end(ctx context.Context, e *episode, deletes bool) {
	id := e.ids[len(e.ids)-1]
	_, err := insist(ctx, w.schedule, e.agent.StopInstance, &skerryv1.StopInstanceRequest{InstanceId: id})
	e.note(err)
	if deletes {
		e.deletes = true
		_, _ = insist(ctx, w.schedule, e.agent.DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: id})
	}
}

func (e *episode) note(err error) {
	if e.missing == nil && connect.CodeOf(err) == connect.CodeNotFound {
		e.missing = err
	}
}

// checkVolume is I11: a volume that can be read has every acknowledged file.
func (w *episodes) checkVolume(a tenant, id, volume string) error {
	want := w.filesOf(a, volume)
	got, err := a.readDir(id, "/"+volume)
	if err == nil && slices.ContainsFunc(want, func(name string) bool { return !slices.Contains(got, name) }) {
		w.t.Errorf("I11: volume %s of %s has %q, but %q were acknowledged", volume, a.name, got, want)
	}
	return err
}

// starts returns the instances that the hosts have started under a key.
func starts(hosts []*host, key string) (ids []string) {
	for _, h := range hosts {
		for _, i := range h.StartedInstances() {
			if i.GetIdempotencyKey() == key {
				ids = append(ids, i.GetId())
			}
		}
	}
	return ids
}

func (w *episodes) check() {
	started := 0
	for _, e := range w.all {
		w.checkOnce(e)
		if len(e.ids) > 0 {
			started++
			w.checkInstance(e)
		}
	}
	w.logf("%d of %d episodes have started", started, len(w.all))
	if started == 0 {
		w.t.Error("the schedule has checked nothing")
	}
	for _, h := range w.hosts {
		h.EndAllInstances(ending.Exited) // for capacity
	}
	for _, a := range w.agents {
		for _, volume := range volumeNames {
			w.checkFinalVolume(a, volume)
		}
	}
}

// checkOnce is I3. An instance's key ends with the instance, and so with a pilot that is killed.
func (w *episodes) checkOnce(e *episode) {
	key := e.req.GetIdempotencyKey()
	all, lost := starts(slices.Collect(maps.Values(w.hosts)), key), starts(w.killed, key)
	if len(all)-len(lost) > 1 {
		w.t.Errorf("I3: %s has started %q", key, all)
	}
}

// checkInstance is I11 and I12: an instance keeps its file unless its pilot was killed, and its end has the right owner.
func (w *episodes) checkInstance(e *episode) {
	id, key := e.ids[0], e.req.GetIdempotencyKey()
	if slices.Contains(starts(w.killed, key), id) {
		return
	}
	if e.missing != nil && len(starts(w.killed, key)) == 0 {
		w.t.Errorf("I12: %s existed, but a call got %v", id, e.missing)
	}
	if e.deletes {
		return
	}
	if got, err := e.agent.readDir(id, "/"); err != nil || e.wrote && !slices.Contains(got, key) {
		w.t.Errorf("I11: %s of %s has %q: %v", id, key, got, err)
		return
	}
	// The agent's own stops give no reason.
	if i := e.agent.get(id); i.GetDetail() != "" && i.GetEndOwner() != ending.Cluster {
		w.t.Errorf("I12: the cluster has stopped %s (%s), but the owner of its end is %q", id, i.GetDetail(), i.GetEndOwner())
	}
}

// checkFinalVolume accepts a reported loss only if a pilot was killed.
func (w *episodes) checkFinalVolume(a tenant, volume string) {
	req := withVolumes("", "", volume)
	req.IdempotencyKey = "final-" + volume
	res, err := insist(w.t.Context(), w.schedule, a.StartInstance, req)
	if problem.Of(err).GetReason() == problem.PilotLost && len(w.killed) > 0 {
		return
	}
	if err == nil {
		err = w.checkVolume(a, res.GetInstance().GetId(), volume)
	}
	if err != nil {
		w.t.Errorf("I11: volume %s of %s is neither readable nor lost: %v", volume, a.name, err)
		return
	}
	a.remove(res.GetInstance().GetId())
}

// commands run on the permanent runners. They have no key, so an error may call for a repetition only if nothing ran.
type commands struct {
	*schedule
	client rpc.ExecutionServiceClient
	sent   int

	mu sync.Mutex
	// runs has the runners that ran each command.
	runs map[string][]string
}

func newCommands(s *schedule) workload {
	w := &commands{schedule: s, client: rpc.NewExecutionServiceClient(bearer{s.fleet, s.mustToken(skerryv1.RoleAgent, "cem")}, fleetURL), runs: map[string][]string{}}
	prepare := s.prepare
	s.prepare = func(h *host) {
		prepare(h)
		h.OnShell = func(_ context.Context, req *skerryv1.RunShellRequest) (*skerryv1.Execution, error) {
			w.run(h.name, req)
			time.Sleep(time.Second)
			return &skerryv1.Execution{State: skerryv1.StateCompleted}, nil
		}
	}
	return w
}

func (w *commands) run(runner string, req *skerryv1.RunShellRequest) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.runs[req.GetCommand()] = append(w.runs[req.GetCommand()], runner)
}

func (w *commands) request(*rand.Rand) func(context.Context) {
	w.sent++
	req := &skerryv1.RunShellRequest{Command: fmt.Sprint("echo ", w.sent)}
	return func(ctx context.Context) {
		for ctx.Err() == nil {
			_, err := w.client.RunShell(ctx, connect.NewRequest(req))
			w.wantNoBlame(req, err)
			if !problem.Of(err).GetRetryable() {
				return
			}
			time.Sleep(time.Second)
		}
	}
}

// check is I3.
func (w *commands) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.logf("%d of %d commands have run", len(w.runs), w.sent)
	for command, runners := range w.runs {
		if len(runners) > 1 {
			w.t.Errorf("I3: %q ran on %q", command, runners)
		}
	}
}

// tokens are created through every coordinator, also one that is cut off.
type tokens struct {
	*schedule

	mu           sync.Mutex
	acknowledged []string
}

func newTokens(s *schedule) workload { return &tokens{schedule: s} }

func (w *tokens) request(*rand.Rand) func(context.Context) {
	return func(ctx context.Context) {
		var calls sync.WaitGroup
		for _, name := range w.order {
			client := rpc.NewTokenServiceClient(bearer{w.shared, w.admin}, w.nodes[name].cfg.Advertise)
			calls.Go(func() { w.create(ctx, client) })
		}
		calls.Wait()
	}
}

func (w *tokens) create(ctx context.Context, client rpc.TokenServiceClient) {
	req := &skerryv1.CreateTokenRequest{Subject: "dan"}
	res, err := client.CreateToken(ctx, connect.NewRequest(req))
	w.wantNoBlame(req, err)
	if err == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.acknowledged = append(w.acknowledged, res.Msg.GetToken().GetId())
	}
}

// check is I9.
func (w *tokens) check() {
	time.Sleep(time.Second) // followers apply a commit after the next heartbeat
	w.logf("%d tokens were acknowledged", len(w.acknowledged))
	for _, n := range w.running() {
		for _, id := range w.acknowledged {
			if n.state.Read().Token(id) == nil {
				w.t.Errorf("I9: %s lacks the acknowledged token %q", n.name, id)
			}
		}
	}
}
