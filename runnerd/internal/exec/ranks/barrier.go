package ranks

import (
	"context"
	"os"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/reach"
	"skerry.internal/sandbox/supervisor"
)

// hostsFile has a rank's order to start, which its sandbox may need after a restart.
const hostsFile = "hosts"

// Enqueue implements live.Gate.
func (r *rank) Enqueue(recovered bool) error {
	if recovered {
		hosts := r.savedHosts()
		r.update(func(s *rankState) { s.hosts = hosts })
	}
	return r.Queue.Enqueue(recovered)
}

// Enter implements live.Gate.
func (r *rank) Enter() { r.gangs.Announce() }

// Wait implements live.Gate. The rank holds devices and a slot only while the gang is placed,
// and passes when all ranks may start.
func (r *rank) Wait(ctx context.Context) bool {
	if r.x.Started() {
		return r.Queue.Wait(ctx)
	}
	if !r.AwaitWorkspace(ctx) {
		return false
	}
	ctx, cancel := r.x.Process.UntilStopped(ctx)
	defer cancel()
	r.update(func(s *rankState) { s.turn = true })
	for ctx.Err() == nil {
		if s, _ := r.get(); !s.placed {
			r.withdraw()
		}
		s, placed := r.await(ctx, func(s rankState) bool { return s.placed })
		if placed && r.hold(ctx, s.withdrawals) {
			return true
		}
		r.FreeSlot()
	}
	return false
}

// withdraw releases the devices of rank 0, which an earlier daemon may have acquired.
func (r *rank) withdraw() {
	if launcher, ok := r.gangs.cfg.Launcher.(live.RankLauncher); ok {
		launcher.Withdraw(r.x.ID)
	}
	r.x.Update(func(record *skerryv1.Execution) { record.Devices = nil })
	r.gangs.Announce()
}

// hold makes the rank ready and waits for the others. It gives up at the next withdrawal.
// It also returns true for a rank that is refused, which then fails to start.
func (r *rank) hold(ctx context.Context, withdrawals int) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		r.await(ctx, func(s rankState) bool { return s.withdrawals != withdrawals })
		cancel()
	}()
	r.Acquire(ctx)
	if !r.AwaitSlot(ctx) {
		return false
	}
	if r.x.Refused != nil {
		return true
	}
	host, stopListening, err := r.openHost(ctx)
	if err != nil {
		if ctx.Err() == nil {
			r.x.Refused = err
		}
		return r.x.Refused != nil
	}
	defer stopListening()
	r.update(func(s *rankState) {
		if s.withdrawals == withdrawals {
			s.host = host
		}
		if r.x.Launch.Rank.Size == 1 {
			s.hosts = []*skerryv1.RankHost{host}
		}
	})
	r.gangs.Announce()
	_, ok := r.await(ctx, func(s rankState) bool { return s.hosts != nil })
	return ok
}

// openHost describes this host, and listens for the check of the connections between ranks.
func (r *rank) openHost(ctx context.Context) (host *skerryv1.RankHost, stop func(), err error) {
	launcher, ok := r.gangs.cfg.Launcher.(live.RankLauncher)
	if !ok {
		return nil, nil, &live.RefusedError{Detail: "this runner cannot start the ranks of a gang"}
	}
	host, err = launcher.RankHost(ctx, r.x.ID, r.x.Launch)
	if err != nil {
		return nil, nil, err
	}
	host.Runner = r.runner
	if r.x.Launch.Rank.Size == 1 {
		return host, func() {}, nil
	}
	stop, err = reach.Listen(ctx, host)
	return host, stop, err
}

// start opens the barrier.
func (r *rank) start(hosts []*skerryv1.RankHost) error {
	if s, _ := r.get(); s.hosts != nil {
		return nil
	}
	order, err := proto.Marshal(&skerryv1.OrderRankRequest{Hosts: hosts})
	if err != nil {
		return err
	}
	if err := os.MkdirAll(r.dir(), 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(r.dir(), hostsFile), order, 0o600); err != nil {
		return err
	}
	r.update(func(s *rankState) { s.hosts = hosts })
	r.gangs.Announce()
	return nil
}

// savedHosts returns the hosts that an earlier daemon was given, or nil.
func (r *rank) savedHosts() []*skerryv1.RankHost {
	order := &skerryv1.OrderRankRequest{}
	text, err := os.ReadFile(filepath.Join(r.dir(), hostsFile))
	if err != nil || proto.Unmarshal(text, order) != nil || len(order.Hosts) != r.x.Launch.Rank.Size {
		return nil
	}
	return order.Hosts
}

// Leave implements live.Gate.
func (r *rank) Leave(exit supervisor.Exit) bool {
	r.update(func(s *rankState) { s.exit, s.host = &exit, nil })
	return true
}

// Close implements live.Gate.
func (r *rank) Close() {
	r.Queue.Close()
	r.gangs.Announce()
}
