package instances_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"skerry.internal/internal/api/apiretry"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/linux/sandboxnet"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/groupspec"
	"skerry.internal/runnerd/internal/instance/instances"
)

func TestTimeouts(t *testing.T) {
	const passed = "stopped: its timeout passed"
	for action, want := range map[string][]string{
		"":                       {passed, "missing"},
		skerryv1.OnTimeoutDelete: {"missing"},
		skerryv1.OnTimeoutPause:  {"paused", passed, "missing"},
	} {
		simulate(t, func(h *host) {
			x := h.start(request(&skerryv1.InstanceSpec{OnTimeout: action}))
			h.must(x.Renew(h.t.Context(), time.Hour))
			last := "running"
			for _, state := range want {
				h.pass(time.Hour - time.Minute)
				h.want(x, last)
				h.pass(time.Minute + 2*time.Second)
				h.want(x, state)
				last = state
			}
		})
	}
}

func TestAFullJournal(t *testing.T) {
	simulate(t, func(h *host) {
		req := request(&skerryv1.InstanceSpec{Main: &skerryv1.MainProcess{}})
		req.Main.Held = true
		x, release := h.start(req), instances.Resume{Key: "k"}
		h.diskFull = true
		err := release.Apply(h.t.Context(), x)
		h.want(x, "running")
		if !errors.Is(err, syscall.ENOSPC) || len(h.mains) > 0 {
			h.t.Fatalf("a release that was not saved: %v, %v", err, h.mains)
		}
		h.want(h.start(request(&skerryv1.InstanceSpec{})), "failed: the runner's disk is full")
		h.diskFull = false
		h.must(release.Apply(h.t.Context(), x))
		h.want(x, "running")
		if len(h.mains) != 1 {
			h.t.Errorf("after the repeated release: %v", h.mains)
		}
		h.diskFull = true
		h.must(x.Delete(h.t.Context()))
	})
}

func TestAPauseDiscardsTheHealthCheckInFlight(t *testing.T) {
	simulate(t, func(h *host) {
		x := h.start(request(&skerryv1.InstanceSpec{HealthCheck: &skerryv1.HealthCheck{Test: []string{"CMD", "probe"}, IntervalMs: 1000, Retries: 1}}))
		wantHealth := func(want string) {
			h.t.Helper()
			if got := x.Status().Health.State; got != want {
				h.t.Fatalf("got %s, want %s", got, want)
			}
		}
		time.AfterFunc(100*time.Millisecond, func() { x.Pause(h.t.Context()) }) // the wait continues through a pause
		time.AfterFunc(200*time.Millisecond, func() { instances.Resume{}.Apply(h.t.Context(), x) })
		_, err := instances.Wait{Limit: time.Minute, Healthy: true}.For(h.t.Context(), x)
		h.must(err)
		wantHealth(instancerecord.Healthy)
		h.pass(1500 * time.Millisecond)
		h.locked(func() { h.check = 1 })
		h.must(x.Pause(h.t.Context()))
		h.pass(time.Minute)
		wantHealth(instancerecord.Healthy)
		h.must(instances.Resume{}.Apply(h.t.Context(), x))
		h.pass(2 * time.Second)
		wantHealth(instancerecord.Unhealthy)
	})
}

func TestAGroupKeepsItsAddressesAndEndsWithItsLastMember(t *testing.T) {
	simulate(t, func(h *host) {
		db := h.start(request(&skerryv1.InstanceSpec{Group: "g", Hostname: "DB", Aliases: []string{"sql."}}))
		web := h.start(request(&skerryv1.InstanceSpec{Group: "g", Hostname: "web"}))
		joined := h.start(request(&skerryv1.InstanceSpec{Join: db.ID()}))
		foreign := request(&skerryv1.InstanceSpec{Group: "g"})
		foreign.Status.Agent = "bob"
		h.start(foreign)
		if joined.Status().Address != db.Status().Address {
			h.t.Errorf("the joined instance: %v", joined.Status())
		}
		h.must(stop(db, h.t.Context()))
		h.want(joined, "stopped: the instance that it joins has stopped")
		want := []sandboxnet.Peer{{Names: []string{"db", "sql"}, Number: sandboxnet.FirstMember}, {Names: []string{"web"}, Number: sandboxnet.FirstMember + 1, Live: true}}
		for range 2 {
			if got := h.Groups().Peers(web.ID()); !reflect.DeepEqual(got, want) {
				h.t.Errorf("got %v", got)
			}
			h.restart(false)
		}
		h.must(h.Erase(h.t.Context(), "ann"))
		if left := h.Report().Agents; len(left) != 1 || left[0].Agent != "bob" || !slices.Equal(left[0].Groups, []string{"g"}) {
			h.t.Errorf("left: %v", left)
		}
	})
}

func TestANamedVolumeOutlastsItsInstanceAndACopyDoesNot(t *testing.T) {
	simulate(t, func(h *host) {
		req := request(&skerryv1.InstanceSpec{}, groupspec.Scratch{Kind: groupspec.Named, Volume: "data"}, groupspec.Scratch{Kind: groupspec.Named, Volume: groupspec.CopyPrefix + "c"})
		req.HoldMounts = true
		x := h.start(req)
		h.want(x, "starting: waiting for its client's files")
		h.must(instances.Resume{}.Apply(h.t.Context(), x))
		h.want(x, "running")
		h.write(x, "data", mib)
		if err := h.DeleteVolume(h.t.Context(), "ann", "data"); !strings.Contains(fmt.Sprint(err), "in use by "+x.ID()) {
			h.t.Errorf("deleting a mounted volume: %v", err)
		}
		h.must(x.Delete(h.t.Context()))
		for range 2 {
			if all := h.Volumes().All(); len(all) != 1 || all[0].Name != "data" || all[0].Size.Bytes != mib {
				h.t.Errorf("got %+v", all)
			}
			h.restart(false)
		}
	})
}

func TestAFullRunnerRefusesStartsAndResumes(t *testing.T) {
	simulate(t, func(h *host) {
		stopped := h.start(request(&skerryv1.InstanceSpec{}))
		h.must(stop(stopped, h.t.Context()))
		for range h.limits.Max {
			h.start(request(&skerryv1.InstanceSpec{Image: "slow"}))
		}
		_, refused := h.Start(h.t.Context(), request(&skerryv1.InstanceSpec{}))
		for _, err := range []error{refused, instances.Resume{}.Apply(h.t.Context(), stopped)} {
			if !strings.Contains(fmt.Sprint(err), "instances.max") {
				h.t.Errorf("got %v", err)
			}
		}
	})
}

func TestI11AnExportWaitsForAFileCall(t *testing.T) {
	simulate(t, func(h *host) {
		x := h.start(request(&skerryv1.InstanceSpec{Main: &skerryv1.MainProcess{}}))
		h.must(stop(x, h.t.Context()))
		h.must(instances.Resume{FilesOnly: true}.Apply(h.t.Context(), x))
		if _, _, err := h.Export(h.t.Context(), "ann", x.ID(), false); !apiretry.Repeatable(err) {
			h.t.Errorf("a handover would give up after %v", err)
		}
	})
}

// skerry status lists the live states, and a runner may keep thousands of stopped instances.
func TestAListOfLiveInstancesVisitsNoOthers(t *testing.T) {
	simulate(t, func(h *host) {
		want := func(ids ...string) {
			h.t.Helper()
			var visited []string
			instances.ListIn(h.Manager, skerryv1.InstanceRunning, func(in *skerryv1.Instance) bool {
				visited = append(visited, in.Id)
				return true
			})
			if !slices.Equal(slices.Sorted(slices.Values(visited)), slices.Sorted(slices.Values(ids))) {
				h.t.Fatalf("visited %v, want %v", visited, ids)
			}
		}
		expired, running := h.start(request(&skerryv1.InstanceSpec{})), h.start(request(&skerryv1.InstanceSpec{}))
		want(expired.ID(), running.ID())
		h.must(expired.Renew(h.t.Context(), time.Minute))
		h.pass(2 * time.Minute)
		want(running.ID())
		h.restart(false)
		want(running.ID())
		x, err := h.Find(expired.Status().Agent, expired.ID())
		h.must(err)
		h.must(instances.Resume{}.Apply(h.t.Context(), x))
		want(expired.ID(), running.ID())
		h.must(x.Delete(h.t.Context()))
		want(running.ID())
	})
}
