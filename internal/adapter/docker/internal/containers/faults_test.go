package containers

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/ending"
	v1 "skerry.internal/proto/skerry/v1"
)

const pythonSDK = "docker-sdk-python/7.1.0"

func (s *site) setDown(down bool) {
	s.onCluster(func(c *fakeCluster) {
		c.down = down
		c.notify()
	})
}

func (s *site) wantReported(want string) {
	s.t.Helper()
	advance(time.Second)
	var got string
	s.onCluster(func(c *fakeCluster) { got = strings.Join(slices.Compact(slices.Clone(c.reported)), " ") })
	s.equal("reported faults", got, want)
}

// countInterim returns a context that counts its request's interim responses.
func (s *site) countInterim(count *atomic.Int32) context.Context {
	return httptrace.WithClientTrace(s.t.Context(), &httptrace.ClientTrace{Got1xxResponse: func(int, textproto.MIMEHeader) error {
		count.Add(1)
		return nil
	}})
}

func TestI12ResultsOutlastALongOutage(t *testing.T) {
	inSite(t, func(s *site) {
		s.closeListener()
		s.lease, s.userAgent = 30*time.Minute, pythonSDK
		s.listen()
		s.run()
		s.write("stdout", "main\n")
		during, after := s.createExec(), s.createExec()
		stream := s.send("POST "+during+"/start", "{}")
		s.write("stdout", "one\n")
		s.setDown(true)
		s.write("stdout", "two\n")
		s.end(exited(3))
		var interim atomic.Int32
		logs := s.sendUntil(s.countInterim(&interim), "GET @/logs?stdout=1", "")
		late, wait := s.send("POST "+after+"/start", "{}"), s.send("POST @/wait", "")
		advance(10 * time.Minute)
		s.setDown(false)
		advance(time.Second)
		s.end(exited(4))
		s.wantOutput(stream, "one\ntwo\n", "")
		s.wantOutput(late, "", "")
		s.wantOutput(logs, "main\n", "")
		s.equal("interim responses", interim.Load(), 30)
		s.equal("exit codes", []int{*s.inspectExec(during).ExitCode, *s.inspectExec(after).ExitCode}, "[3 4]")
		s.onCluster(func(c *fakeCluster) { c.end(c.executions[0], exited(5)) })
		s.contains(s.receive(wait, http.StatusOK), `"StatusCode":5`)
		s.wantReported("")
	})
}

func TestI12AFaultIsAnErrorAndNoExitCode(t *testing.T) {
	for cause, hit := range map[string]func(*site){
		ending.Drain: func(s *site) {
			s.onCluster(func(c *fakeCluster) { c.end(c.executions[0], ending.Mark(exited(0), ending.Drain)) })
		},
		ending.HostMemory: func(s *site) { // of a process in the background
			s.onCluster(func(c *fakeCluster) {
				c.instances[0].Fault = &v1.InstanceFault{Cause: ending.HostMemory, Time: timestamppb.Now()}
				c.end(c.newest(), exited(0))
				c.end(c.executions[0], exited(0))
			})
		},
		ending.RunnerLost: func(s *site) {
			s.onCluster(func(c *fakeCluster) { c.instances[0].deleted, c.runners = true, nil })
			s.end(cutOff("it is gone"))
		},
		ending.Unreachable: func(s *site) { // the lease ends before the listener gives up
			advance(testLease / 4)
			s.setDown(true)
			advance(testLease - 5*time.Second)
			s.setDown(false)
		},
	} {
		runInSite(t, cause, func(s *site) {
			s.run()
			path, want := s.createExec(), "fault of the cluster ("+cause+")"
			stream, cli, run := s.send("POST "+path+"/start", "{}"), s.send("POST @/wait", ""), s.send("POST @/wait?condition=next-exit", "")
			s.userAgent = pythonSDK
			sdk := s.send("POST @/wait", "")
			hit(s)
			s.contains(s.receive(stream, http.StatusOK), want)
			s.contains(s.call("GET "+path+"/json", "", http.StatusInternalServerError), want)
			s.contains(s.receive(cli, http.StatusOK), "skerry: "+want)
			s.contains(s.receive(run, http.StatusOK), `"Error":{"Message":"`+want)
			s.contains(s.receive(sdk, http.StatusInternalServerError), want)
			s.wantReported(cause)
			s.closeListener()
			s.listen()
			s.contains(s.call("POST @/wait", "", http.StatusInternalServerError), want)
			state := s.inspect().State
			s.contains(state.Error, want)
			s.equal("a success", state.ExitCode == 0, false)
			s.equal("OOMKilled", state.OOMKilled, cause == ending.HostMemory)
		})
	}
}

func TestAFaultDoesNotSpoilTheNextRun(t *testing.T) {
	inSite(t, func(s *site) {
		s.run()
		s.onCluster(func(c *fakeCluster) {
			c.instances[0].Fault = &v1.InstanceFault{Cause: ending.HostMemory, Time: timestamppb.Now()}
		})
		s.end(exited(0))
		s.wantState("exited 255")
		advance(time.Second)
		s.do("start")
		s.end(exited(0))
		s.contains(s.call("POST @/wait", "", http.StatusOK), `"StatusCode":0`)
	})
}

func TestAnAbandonedStartIsDropped(t *testing.T) {
	inSite(t, func(s *site) {
		s.userAgent = pythonSDK
		s.create()
		s.onCluster(func(c *fakeCluster) { c.full = true })
		var interim atomic.Int32
		ctx, leave := context.WithTimeout(s.countInterim(&interim), time.Minute)
		defer leave()
		<-s.sendUntil(ctx, "POST @/start", "")
		s.equal("interim responses", interim.Load(), 0)
		s.wantReported(ending.NoCapacity)
		s.onCluster(func(c *fakeCluster) { c.full = false })
		advance(testLease)
		s.wantExecutions(0)
		s.do("start")
		s.wantState("running 0")
	})
}

func TestAnInstanceHasTheLabelsThatFit(t *testing.T) {
	inSite(t, func(s *site) {
		labels := `"Labels":{"task":"7","docker.id":"x","skerry.run":"x","e2b":"sandbox","long":"` + strings.Repeat("x", 2000) + `"`
		for i := range 100 {
			labels += fmt.Sprintf(`,"further.label.%d":"x"`, i)
		}
		s.run(labels + "}")
		id := s.inspect().ID
		s.onCluster(func(c *fakeCluster) {
			got := c.instances[0].Spec.Labels
			s.equal("labels", []any{len(got), got[ending.LabelName], got[ending.LabelImage], got["task"], got["docker.id"], got[ending.LabelRun] + got["e2b"] + got["long"]},
				[]any{64, "box", "app", 7, id, ""})
		})
	})
}
