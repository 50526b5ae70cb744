package coordinator

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/config"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/enroll"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/link"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// site is a fleet with simulated hosts, on virtual time. The test is the provisioner of its pools.
type site struct {
	*fleet
	t       *testing.T
	hosts   map[string]*host
	pools   rpc.PoolServiceClient
	runners rpc.RunnerServiceClient
	// prepare, if set, changes each host before it starts.
	prepare func(*host)
}

// startSite starts n coordinators, and permanent runners with capacity for two instances each.
func startSite(t *testing.T, n int, runners ...string) *site {
	t.Helper()
	f := startFleetWith(t, n, func(cfg *Config) {
		cfg.RunnerGrace = DefaultConfig().RunnerGrace
		cfg.Raft.HeartbeatTimeout, cfg.Raft.ElectionTimeout = config.Duration(time.Second), config.Duration(time.Second)
	})
	admin := bearer{f, f.admin}
	s := &site{fleet: f, t: t, hosts: map[string]*host{}, pools: rpc.NewPoolServiceClient(admin, fleetURL), runners: rpc.NewRunnerServiceClient(admin, fleetURL)}
	for _, name := range runners {
		s.add(newHost(name, 2))
	}
	return s
}

// startPoolSite starts n coordinators, the storage runner "store", and the pool "cpu" without pilots.
func startPoolSite(t *testing.T, n int) *site {
	t.Helper()
	s, store := startSite(t, n), newHost("store", 0)
	store.Info.StorageOnly = true
	s.add(store)
	call(t, s.pools.UpdatePool, &skerryv1.UpdatePoolRequest{Spec: &skerryv1.PoolSpec{Name: "cpu", Slots: 1, MaxPilots: 4, MaxTimeoutS: 3600}})
	return s
}

// try makes a unary call.
func try[Req, Res any](t testing.TB, method func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error), req *Req) (*Res, error) {
	res, err := method(t.Context(), connect.NewRequest(req))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// call makes a unary call that must succeed.
func call[Req, Res any](t testing.TB, method func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error), req *Req) *Res {
	t.Helper()
	return must[Res](t)(method(t.Context(), connect.NewRequest(req)))
}

// add joins a permanent runner or a storage runner, and waits until it is up.
func (s *site) add(h *host) *host {
	s.t.Helper()
	return s.boot(h, call(s.t, s.joins().CreateJoinToken, &skerryv1.CreateJoinTokenRequest{Role: pki.RoleRunner, Name: h.name}).GetSecret())
}

// pilot starts a pilot of the pool "cpu" with capacity for most instances. life is its job's time
// limit, or 0. The test must end the job.
func (s *site) pilot(most uint32, life time.Duration) *host {
	s.t.Helper()
	created := call(s.t, s.pools.CreatePilot, &skerryv1.CreatePilotRequest{Pool: "cpu"})
	h := newHost(created.GetPilot().GetName(), most)
	if life > 0 {
		h.limit(life)
	}
	s.boot(h, created.GetJoinToken())
	waittest.Until(s.t, "the pilot is up", func() bool {
		return slices.ContainsFunc(s.pool().GetPilots(), func(p *skerryv1.Pilot) bool { return p.GetName() == h.name && p.GetState() == skerryv1.PilotUp })
	})
	return h
}

func (s *site) boot(h *host, joinToken string) *host {
	s.t.Helper()
	id, endpoints := newIdentity(s.t), s.endpoints()
	err := enroll.Join(s.t.Context(), id, joinToken, enroll.Config{Dial: dial, Endpoints: func() []string { return endpoints }, Name: h.name, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		s.t.Fatal(err)
	}
	cfg := link.RunConfig{Dial: s.dialer(h.name), Endpoints: endpoints, Name: h.name, TLS: id.ClientTLS(pki.RoleCoordinator)}
	h.ReportLag = 500 * time.Millisecond
	if s.prepare != nil {
		s.prepare(h)
	}
	h.start = func() {
		stop := s.background(func(ctx context.Context) error { return h.run(ctx, cfg) })
		h.kill = func() {
			s.isolate(h.name) // it says nothing more
			stop()
			s.rejoin(h.name)
		}
	}
	h.start()
	s.hosts[h.name] = h
	s.awaitRunner(h.name)
	return h
}

// pool returns nil while the cluster does not respond.
func (s *site) pool() *skerryv1.Pool {
	res, err := try(s.t, s.pools.ListPools, &skerryv1.ListPoolsRequest{})
	if err != nil {
		return nil
	}
	return res.GetPools()[0]
}

func (s *site) awaitDemand(pilots uint32) {
	s.t.Helper()
	waittest.Until(s.t, fmt.Sprintf("a demand for %d pilots", pilots), func() bool { return s.pool().GetDemand() == pilots })
}

// endPilot asks a pilot to leave, or reports that its job is gone. It repeats the call, as a provisioner does.
func (s *site) endPilot(h *host, gone bool) {
	s.t.Helper()
	waittest.For(s.t, "the end is recorded", func() error {
		_, err := try(s.t, s.pools.EndPilot, &skerryv1.EndPilotRequest{Pilot: h.name, Gone: gone})
		return err
	})
}

func (s *site) hasPilot(h *host) bool { return s.leader().state.Read().Pilot(h.name) != nil }

func (s *site) awaitEnd(h *host) {
	s.t.Helper()
	waittest.Until(s.t, "the end of "+h.name, func() bool { return !s.hasPilot(h) })
}

// retire ends a pilot in order.
func (s *site) retire(h *host) {
	s.t.Helper()
	s.endPilot(h, false)
	s.awaitEnd(h)
}

// lose kills a runner, and waits until the replicated state has it as down.
func (s *site) lose(h *host) {
	s.t.Helper()
	h.kill()
	waittest.Until(s.t, h.name+" is down", func() bool { return s.leader().state.Read().Runner(h.name).GetState() == skerryv1.RunnerDown })
}

// replaceLeader kills the leader and waits for the given runners to find the next one, which knows
// only the replicated state. The old leader starts again, as a follower if there are others.
func (s *site) replaceLeader(runners ...string) {
	s.t.Helper()
	old := s.leader()
	old.kill()
	if len(s.running()) > 0 {
		s.leader()
	}
	old.start()
	s.awaitVoters(len(s.order))
	for _, name := range runners {
		s.awaitRunner(name)
	}
}

// tenant is an agent's clients.
type tenant struct {
	instanceAPI
	name    string
	files   rpc.InstanceFileServiceClient
	volumes rpc.NamedVolumeServiceClient
	inbox   rpc.InboxServiceClient
}

func (s *site) tenant(name string) tenant {
	s.t.Helper()
	token := s.mustToken(skerryv1.RoleAgent, name)
	b := bearer{s.fleet, token}
	return tenant{s.instancesAs(token), name, rpc.NewInstanceFileServiceClient(b, fleetURL), rpc.NewNamedVolumeServiceClient(b, fleetURL), rpc.NewInboxServiceClient(b, fleetURL)}
}

func (a tenant) write(id, path string) {
	a.t.Helper()
	call(a.t, a.files.WriteInstanceFile, &skerryv1.WriteInstanceFileRequest{InstanceId: id, Path: path})
}

func (a tenant) readDir(id, dir string) (names []string, _ error) {
	res, err := try(a.t, a.files.ListInstanceFiles, &skerryv1.ListInstanceFilesRequest{InstanceId: id, Path: dir})
	for _, e := range res.GetEntries() {
		names = append(names, e.GetName())
	}
	return names, err
}

func (a tenant) wantFiles(id, dir string, want ...string) {
	a.t.Helper()
	if got, err := a.readDir(id, dir); err != nil || !slices.Equal(got, want) {
		a.t.Errorf("%s has %q (%v), want %q", dir, got, err, want)
	}
}

func (a tenant) remove(id string) {
	a.t.Helper()
	call(a.t, a.DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: id})
}

// leaveVolume writes the file "f" to the named volume "v" on a runner or pool, and deletes the instance.
func (a tenant) leaveVolume(runner string) {
	a.t.Helper()
	id := a.start(withVolumes("", runner, "v")).GetId()
	a.write(id, "/v/f")
	a.remove(id)
}

// refused makes a start that does not wait.
func (a tenant) refused(req *startRequest, reason, text string) {
	a.t.Helper()
	req.WaitMs = new(uint32(0))
	_, err := a.try(req)
	wantProblem(a.t.(*testing.T), err, reason, text)
}

func (a tenant) notices() string {
	res, _ := try(a.t, a.inbox.ReadInbox, &skerryv1.ReadInboxRequest{})
	var texts []string
	for _, e := range res.GetEntries() {
		texts = append(texts, e.GetText())
	}
	return strings.Join(texts, "\n")
}

func (a tenant) awaitNotice(text string) {
	a.t.Helper()
	waittest.For(a.t, "a notice with "+text, func() error {
		if got := a.notices(); !strings.Contains(got, text) {
			return fmt.Errorf("the inbox has %q", got)
		}
		return nil
	})
}
