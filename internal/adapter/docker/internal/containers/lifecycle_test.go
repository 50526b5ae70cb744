package containers

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	v1 "skerry.internal/proto/skerry/v1"
)

const autoRemoved = `"HostConfig":{"AutoRemove":true}`

var allStates = [...]string{"created 0", "running 0", "paused 0", "restarting 3", "exited 3"}

// enter creates a container in one of allStates.
func (s *site) enter(state string) {
	switch state {
	case "created 0":
		s.create()
	case "running 0":
		s.run()
	case "paused 0":
		s.run()
		s.do("pause")
	case "restarting 3":
		s.run(restartPolicy("always", 0))
		s.end(exited(3))
	case "exited 3":
		s.run()
		s.end(exited(3))
	}
	s.wantState(state)
}

func TestEveryRequestInEveryState(t *testing.T) {
	instanceOf := map[string]string{"running": "running", "paused": "paused", "restarting": "stopped", "exited": "stopped"}
	// A cell has the response's status, and the next state if that differs.
	for route, cells := range map[string][len(allStates)]string{
		"POST @/start":           {"204 running 0", "304", "409", "304", "204 running 0"},
		"POST @/stop":            {"304", "204 exited 143", "204 exited 143", "204 exited 3", "304"},
		"POST @/kill":            {"409", "204 exited 137", "204 exited 137", "204 exited 3", "409"},
		"POST @/restart":         {"204 running 0", "204", "204 running 0", "204 running 0", "204 running 0"},
		"POST @/pause":           {"409", "204 paused 0", "409", "409", "409"},
		"POST @/unpause":         {"409", "409", "204 running 0", "409", "409"},
		"DELETE @":               {"204 removed", "409", "409", "409", "204 removed"},
		"DELETE @?force=1":       {"204 removed", "204 removed", "204 removed", "204 removed", "204 removed"},
		"POST /containers/prune": {"200 removed", "200", "200", "200", "200 removed"},
	} {
		for i, state := range allStates {
			runInSite(t, route+" when "+state, func(s *site) {
				s.enter(state)
				status, next, changes := strings.Cut(cells[i], " ")
				if !changes {
					next = state
				}
				s.call(route, "", decode[int](s, status))
				s.wantState(next)
				s.wantInstances(instanceOf[strings.Fields(next)[0]])
			})
		}
	}
}

func TestEventsOfALifecycle(t *testing.T) {
	inSite(t, func(s *site) {
		s.run()
		s.do("pause")
		s.do("unpause")
		s.do("restart")
		s.end(&v1.Verdict{Kind: v1.VerdictOOMKilled, Signal: "SIGKILL"})
		s.wantState("exited 137")
		s.equal("OOMKilled", s.inspect().State.OOMKilled, true)
		s.call("DELETE @", "", http.StatusNoContent)
		s.wantEvents("create, start, pause, unpause, kill, die, stop, start, restart, oom, die, destroy")
	})
}

func TestStopSignalAndTimeout(t *testing.T) {
	for _, c := range []struct {
		config, request, want string
		takes                 time.Duration
	}{
		{`"StopSignal":"SIGINT"`, "stop", "exited 130", 0},
		{`"StopSignal":"SIGINT"`, "stop?signal=SIGQUIT", "exited 131", 0},
		{`"Cmd":["stubborn"],"StopTimeout":4`, "stop", "exited 137", 4 * time.Second},
		{`"Cmd":["stubborn"],"StopTimeout":4`, "stop?t=2", "exited 137", 2 * time.Second},
		{`"Cmd":["stubborn"]`, "kill?signal=SIGHUP", "running 0", 0},
	} {
		runInSite(t, c.request, func(s *site) {
			s.run(c.config)
			began := time.Now()
			s.do(c.request)
			s.equal("time", time.Since(began), c.takes)
			s.wantState(c.want)
		})
	}
}

func (s *site) wantExitCode(wait <-chan response, want int) {
	s.t.Helper()
	s.equal("exit code", decode[container.WaitResponse](s, s.receive(wait, http.StatusOK)).StatusCode, want)
}

func TestWaitConditions(t *testing.T) {
	inSite(t, func(s *site) {
		s.create()
		s.wantExitCode(s.send("POST @/wait", ""), 0)
		next := s.send("POST @/wait?condition=next-exit", "")
		removed := s.send("POST @/wait?condition=removed", "")
		s.do("start")
		stopped := s.send("POST @/wait", "")
		s.end(exited(3))
		s.wantExitCode(next, 3)
		s.wantExitCode(stopped, 3)
		s.equal("responses before the removal", len(removed), 0)
		s.call("DELETE @", "", http.StatusNoContent)
		s.wantExitCode(removed, 3)
	})
}

func TestAutoRemoveWaitsOutARestart(t *testing.T) {
	inSite(t, func(s *site) {
		s.run(autoRemoved)
		removed := s.send("POST @/wait?condition=removed", "")
		s.do("restart")
		s.wantState("running 0")
		s.end(exited(3))
		s.wantExitCode(removed, 3)
		s.wantState("removed")
		s.wantInstances("")
	})
}

func TestAMissingProgramFailsTheStart(t *testing.T) {
	for config, want := range map[string]string{restartPolicy("always", 0): "created 127", autoRemoved: "removed"} {
		runInSite(t, want, func(s *site) {
			s.create(`"Cmd":["missing"]`, config)
			s.contains(s.call("POST @/start", "", http.StatusBadRequest), "executable file not found")
			advance(time.Minute)
			s.wantState(want)
			s.wantExecutions(1)
		})
	}
}

func TestHealthChangesAreEvents(t *testing.T) {
	inSite(t, func(s *site) {
		s.run(`"Healthcheck":{"Test":["CMD","check"]}`)
		for _, state := range []string{"starting", "healthy", "healthy", "unhealthy"} {
			s.onCluster(func(c *fakeCluster) { c.instances[0].Health.State = state })
			advance(healthPoll)
			s.equal("health", s.inspect().State.Health.Status, state)
		}
		s.wantEvents("create, start, health_status: healthy, health_status: unhealthy")
	})
}

func restartPolicy(name string, retries int) string {
	return fmt.Sprintf(`"HostConfig":{"RestartPolicy":{"Name":%q,"MaximumRetryCount":%d}}`, name, retries)
}

func TestRestartPolicies(t *testing.T) {
	for _, c := range []struct {
		policy string
		code   int32
		want   string
	}{
		{"no", 1, "exited 1"}, {"always", 0, "running 0"}, {"unless-stopped", 0, "running 0"}, {"on-failure", 0, "exited 0"}, {"on-failure", 1, "running 0"},
	} {
		runInSite(t, c.policy, func(s *site) {
			s.run(restartPolicy(c.policy, 0))
			s.end(exited(c.code))
			advance(time.Second)
			s.wantState(c.want)
		})
	}
}

// wantRestartAfter fails the main process, and checks when the next one starts.
func (s *site) wantRestartAfter(delay time.Duration) {
	s.t.Helper()
	s.end(exited(1))
	advance(delay - time.Millisecond)
	s.wantState("restarting 1")
	advance(time.Millisecond)
	s.wantState("running 0")
}

func TestAManualStartResetsTheRetries(t *testing.T) {
	inSite(t, func(s *site) {
		s.create(restartPolicy("on-failure", 2))
		for _, action := range []string{"start", "start", "restart"} {
			s.do(action)
			s.wantRestartAfter(100 * time.Millisecond)
			s.wantRestartAfter(200 * time.Millisecond)
			s.end(exited(1))
			s.wantState("exited 1")
			s.equal("RestartCount", s.inspect().RestartCount, 2)
		}
	})
}

func TestALongRunResetsTheRestartDelay(t *testing.T) {
	inSite(t, func(s *site) {
		s.run(restartPolicy("always", 0))
		for _, failures := range []int{4, 12} {
			for i := range failures {
				s.wantRestartAfter(min(100*time.Millisecond<<i, time.Minute))
			}
			advance(10 * time.Second)
		}
	})
}

func TestOnlyAStopSignalSuspendsTheRestartPolicy(t *testing.T) {
	for request, want := range map[string]string{
		"stop": "exited 130", "kill": "exited 137", "kill?signal=SIGINT": "exited 130", "kill?signal=SIGUSR1": "running 0",
	} {
		runInSite(t, request, func(s *site) {
			s.run(restartPolicy("always", 0), `"StopSignal":"INT"`)
			s.do(request)
			advance(time.Minute)
			s.wantState(want)
			s.do("restart")
			s.wantRestartAfter(100 * time.Millisecond)
		})
	}
}

func TestAnInvalidRequestChangesNothing(t *testing.T) {
	for _, request := range []string{"stop?t=soon", "stop?signal=NONE", "restart?signal=NONE", "kill?signal=NONE", "wait?condition=never", "rename?name=a/b", "exec"} {
		runInSite(t, request, func(s *site) {
			s.run(restartPolicy("always", 0))
			s.call("POST @/"+request, "", http.StatusBadRequest)
			s.wantEvents("create, start")
			s.wantRestartAfter(100 * time.Millisecond)
		})
	}
}
