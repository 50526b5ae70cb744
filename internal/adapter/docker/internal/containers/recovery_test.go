package containers

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestTheNextListenerContinuesEveryState(t *testing.T) {
	for _, state := range allStates {
		runInSite(t, state, func(s *site) {
			s.enter(state)
			s.closeListener()
			s.listen()
			s.wantState(state)
			advance(3 * testLease)
			s.wantState(strings.Replace(state, "restarting 3", "running 0", 1))
		})
	}
}

func TestTheNextListenerFindsAnExit(t *testing.T) {
	for config, want := range map[string]string{restartPolicy("no", 0): "exited 3", restartPolicy("always", 0): "running 0", autoRemoved: "removed"} {
		runInSite(t, want, func(s *site) {
			s.run(config)
			s.closeListener()
			s.end(exited(3))
			s.listen()
			advance(time.Second)
			s.wantState(want)
		})
	}
}

func TestALostResponseRunsNothingTwice(t *testing.T) {
	for state, runs := range map[string]int{"created 0": 1, "exited 3": 2} {
		for _, listenerDies := range []bool{false, true} {
			runInSite(t, fmt.Sprint(state, ", listener dies: ", listenerDies), func(s *site) {
				s.enter(state)
				s.onCluster(func(c *fakeCluster) { c.loseResponses = true })
				started := s.send("POST @/start", "")
				s.end(exited(5))
				s.onCluster(func(c *fakeCluster) { c.loseResponses = false })
				if listenerDies {
					s.closeListener()
					s.listen()
				} else {
					s.receive(started, http.StatusNoContent)
				}
				s.wantState("exited 5")
				s.wantExecutions(runs)
			})
		}
	}
}

func TestI3AStartFindsTheInstanceThatItsLookupMissed(t *testing.T) {
	for _, route := range []string{"POST @/start", "HEAD @/archive?path=/"} {
		runInSite(t, route, func(s *site) {
			s.create()
			s.onCluster(func(c *fakeCluster) { c.loseResponses = true })
			s.send(route, "")
			s.closeListener()
			s.onCluster(func(c *fakeCluster) {
				c.instances[0].Spec.Labels["skerry.run"] = "of the earlier listener"
				c.loseResponses, c.unlinked = false, true
			})
			s.listen()
			s.do("start")
			s.wantInstances("running")
			s.wantExecutions(1)
			s.end(exited(5))
			s.wantState("exited 5")
		})
	}
}

func TestAContainerOutlastsAShortOutage(t *testing.T) {
	inSite(t, func(s *site) {
		s.run()
		s.onCluster(func(c *fakeCluster) { c.down = true })
		advance(testLease / 2)
		s.onCluster(func(c *fakeCluster) { c.down = false })
		advance(3 * testLease)
		s.wantState("running 0")
		s.wantInstances("running")
	})
}

func TestAContainerThatIsCutOffSaysWhy(t *testing.T) {
	for why, c := range map[string]struct {
		fault func(*fakeCluster)
		want  string
	}{
		"drained":          {func(c *fakeCluster) { c.end(c.newest(), cutOff("drained")) }, "exited 137"},
		"no such instance": {func(c *fakeCluster) { c.instances[0].deleted = true }, "exited 255"},
		"unreachable":      {func(c *fakeCluster) { c.down = true }, "exited 255"},
	} {
		runInSite(t, why, func(s *site) {
			s.run(restartPolicy("always", 0))
			s.onCluster(c.fault)
			s.contains(s.call("POST @/wait", "", http.StatusOK), why)
			s.contains(s.inspect().State.Error, why)
			s.wantState(c.want)
		})
	}
}

func TestTheLeaseEndsWithoutAListener(t *testing.T) {
	inSite(t, func(s *site) {
		s.run()
		s.closeListener()
		advance(testLease)
		s.listen()
		s.wantState("exited 137")
		s.contains(s.inspect().State.Error, "its timeout passed")
		s.do("start")
		s.equal("error", s.inspect().State.Error, "")
	})
}

func TestAStartWaitsForCapacity(t *testing.T) {
	inSite(t, func(s *site) {
		s.create()
		s.onCluster(func(c *fakeCluster) { c.full = true })
		started := s.send("POST @/start", "")
		advance(2 * testLease)
		s.wantState("created 0")
		s.onCluster(func(c *fakeCluster) { c.full = false })
		s.receive(started, http.StatusNoContent)
		s.wantInstances("running")
	})
}

func TestARemovalEndsAWaitingStart(t *testing.T) {
	inSite(t, func(s *site) {
		s.create()
		s.onCluster(func(c *fakeCluster) { c.full = true })
		started := s.send("POST @/start", "")
		s.call("DELETE @?force=1", "", http.StatusNoContent)
		s.receive(started, http.StatusInternalServerError)
		s.onCluster(func(c *fakeCluster) { c.full = false })
		advance(testLease)
		s.wantExecutions(0)
	})
}
