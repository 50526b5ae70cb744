package coordinator

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/cluster/membership"
	"skerry.internal/coordinator/internal/fleet/pools"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/enroll"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// simulatedRunner links a runner without data, until ctx ends or it is dismissed.
func (k *cluster) simulatedRunner(ctx context.Context, id *pki.Identity, name string) error {
	h := newHost(name, 0)
	h.Info.StorageOnly = name == "store"
	return h.run(ctx, link.RunConfig{Dial: dial, Endpoints: []string{k.url}, Name: name, TLS: id.ClientTLS(pki.RoleCoordinator)})
}

// stateSize returns the records and bytes of a snapshot, without the fixed window of
// recent answers.
func (k *cluster) stateSize() (records, size int) {
	_, snapshot, err := k.backups.Open(k.t.Context())
	if err != nil {
		k.t.Fatal(err)
	}
	defer func() { _ = snapshot.Close() }()
	in := bufio.NewReader(snapshot)
	for r := (&raftlogv1.SnapshotRecord{}); protodelim.UnmarshalFrom(in, r) == nil; {
		if r.GetApplied() == nil {
			records, size = records+1, size+proto.Size(r)
		}
	}
	return records, size
}

// trip starts a pilot, moves an agent's workspace there, and ends the pilot.
func (k *cluster) trip(ctx context.Context, service *pools.Service, agent string, id *pki.Identity) error {
	await := func(done func() bool) {
		for !done() && ctx.Err() == nil {
			time.Sleep(10 * time.Millisecond)
		}
	}
	created, err := service.CreatePilot(ctx, connect.NewRequest(&skerryv1.CreatePilotRequest{Pool: "sim"}))
	if err != nil {
		return err
	}
	name, exited := created.Msg.Pilot.Name, make(chan error, 1)
	if err := enroll.Join(ctx, id, created.Msg.JoinToken, k.enrolling(name)); err != nil {
		return err
	}
	go func() { exited <- k.simulatedRunner(ctx, id, name) }()
	await(func() bool { return k.state.Read().Runner(name).GetState() == skerryv1.RunnerUp })
	ws := k.state.Read().Pooled(agent).GetId()
	if _, _, err := k.mover.ReassignWorkspace(ctx, ws, name, false); err != nil {
		return err
	}
	if _, err := service.EndPilot(ctx, connect.NewRequest(&skerryv1.EndPilotRequest{Pilot: name})); err != nil {
		return err
	}
	await(func() bool {
		return k.state.Read().Pilot(name) == nil && len(k.state.Read().BranchesOfWorkspace(ws)) == 0
	})
	return cmp.Or(<-exited, ctx.Err())
}

//skerry:test slow
func TestPilotsLeaveNothingInTheState(t *testing.T) {
	virtual(t, func(t *testing.T) {
		const agents = 10
		k := secured(t)
		ctx, cancel := context.WithTimeout(t.Context(), waittest.Limit(t))
		var storage sync.WaitGroup
		defer storage.Wait()
		defer cancel()
		store := k.join("store")
		storage.Go(func() { _ = k.simulatedRunner(ctx, store, "store") })
		waittest.Until(k.t, "the storage runner", func() bool { return k.links.Get("store") != nil })
		service := k.pools.Service((&membership.JoinService{Store: k.node}).NewRunnerToken)
		must[skerryv1.UpdatePoolResponse](t)(service.UpdatePool(ctx, connect.NewRequest(&skerryv1.UpdatePoolRequest{Spec: &skerryv1.PoolSpec{Name: "sim", MaxPilots: agents}})))
		for i := range agents {
			k.token("agent", fmt.Sprint("agent", i))
			if _, err := k.router.CommitWorkspace(ctx, fmt.Sprint("agent", i), "store", 1); err != nil {
				t.Fatal(err)
			}
		}
		var last *pki.Identity
		run := func(pilots int) {
			for range pilots / agents {
				var trips sync.WaitGroup
				for i := range agents {
					id := newIdentity(t)
					last = id
					trips.Go(func() {
						if err := k.trip(ctx, service, fmt.Sprint("agent", i), id); err != nil {
							t.Error(err)
						}
					})
				}
				if trips.Wait(); t.Failed() {
					t.FailNow()
				}
			}
		}
		run(20) // fills the pool's history
		records, size := k.stateSize()
		pilots := suitetest.Size(20, 1000)
		run(pilots)
		recordsAfter, sizeAfter := k.stateSize()
		t.Logf("%d records of %d bytes; after %d pilots, %d records of %d bytes", records, size, pilots, recordsAfter, sizeAfter)
		if records < agents || recordsAfter != records || sizeAfter > size+128 { // epochs and times vary in length
			t.Error("the state has grown")
		}

		name := last.Leaf().Name
		if k.authorizer.RefuseDenied(last.Leaf()) == nil {
			t.Error("the certificate of a removed pilot is valid")
		}
		if err := enroll.Join(ctx, newIdentity(t), k.joinToken("runner", name), k.enrolling(name)); problem.Of(err).GetReason() != problem.PermissionDenied {
			t.Errorf("joining in its name, which would make it valid again: %v", err)
		}
	})
}
