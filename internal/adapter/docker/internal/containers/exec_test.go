package containers

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"

	v1 "skerry.internal/proto/skerry/v1"
)

const execBody = `{"Cmd":["work"],"AttachStdout":true,"AttachStderr":true}`

// createExec returns the exec's path.
func (s *site) createExec() string {
	s.t.Helper()
	return "/exec/" + decode[container.ExecCreateResponse](s, s.call("POST @/exec", execBody, http.StatusCreated)).ID
}

func (s *site) inspectExec(path string) container.ExecInspectResponse {
	s.t.Helper()
	return decode[container.ExecInspectResponse](s, s.call("GET "+path+"/json", "", http.StatusOK))
}

func (s *site) wantOutput(stream <-chan response, stdout, stderr string) {
	s.t.Helper()
	var out, errs strings.Builder
	_, err := stdcopy.StdCopy(&out, &errs, strings.NewReader(s.receive(stream, http.StatusOK)))
	s.must(err)
	s.equal("stdout", &out, stdout)
	s.equal("stderr", &errs, stderr)
}

func TestAnExecRunsOnce(t *testing.T) {
	inSite(t, func(s *site) {
		s.run()
		path := s.createExec()
		s.onCluster(func(c *fakeCluster) { c.loseResponses = true })
		stream := s.send("POST "+path+"/start", "{}")
		s.onCluster(func(c *fakeCluster) { c.loseResponses = false })
		advance(10 * time.Second)
		s.equal("running", s.inspectExec(path).Running, true)
		s.write("stdout", "out\n")
		s.write("stderr", "err\n")
		s.end(exited(3))
		s.wantOutput(stream, "out\n", "err\n")
		s.equal("exit code", *s.inspectExec(path).ExitCode, 3)
		s.call("POST "+path+"/start", "{}", http.StatusConflict)
		s.wantExecutions(2)
		s.wantEvents("create, start, exec_create: work, exec_start: work, exec_die")
		advance(keepExecs)
		s.call("GET "+path+"/json", "", http.StatusNotFound)
	})
}

func TestAnExecNeedsItsContainer(t *testing.T) {
	inSite(t, func(s *site) {
		s.run()
		detached := s.createExec()
		late := s.createExec()
		s.call("POST "+detached+"/start", `{"Detach":true}`, http.StatusOK)
		s.do("pause")
		s.contains(s.call("POST @/exec", execBody, http.StatusConflict), "is paused")
		s.do("kill")
		s.equal("exit code", *s.inspectExec(detached).ExitCode, 137)
		s.contains(s.call("POST @/exec", execBody, http.StatusConflict), "is not running")
		s.contains(s.call("POST "+late+"/start", "{}", http.StatusConflict), "is not running")
	})
}

func TestAnExecReportsAnUnknownAccountAsDockerDoes(t *testing.T) {
	const user, group = "unable to find user ann: no matching entries in passwd file", "unable to find group crew: no matching entries in group file"
	for name, c := range map[string]struct {
		verdict *v1.Verdict
		want    string
	}{
		"user":                    {&v1.Verdict{UnknownUser: "ann", Detail: "reworded"}, user},
		"group":                   {&v1.Verdict{UnknownGroup: "crew", Detail: "reworded"}, group},
		"released runner's user":  {&v1.Verdict{Detail: `there is no user "ann" in /etc/passwd`}, user},
		"released runner's group": {&v1.Verdict{Detail: `there is no group "crew" in /etc/group`}, group},
		"another cause":           {&v1.Verdict{Detail: "denied"}, "OCI runtime exec failed: exec failed: unable to start container process: denied"},
	} {
		runInSite(t, name, func(s *site) {
			s.run()
			path := s.createExec()
			stream := s.send("POST "+path+"/start", "{}")
			c.verdict.Kind = v1.VerdictStartFailed
			s.end(c.verdict)
			s.wantOutput(stream, c.want+"\r\n", "")
			s.equal("exit code", *s.inspectExec(path).ExitCode, 126)
		})
	}
}

func TestAttachHasOneRunAndLogsHaveAll(t *testing.T) {
	inSite(t, func(s *site) {
		const attach = "POST @/attach?stream=1&stdout=1&stderr=1"
		s.create()
		early := s.send(attach, "")
		s.do("start")
		s.write("stdout", "one\n")
		late := s.send(attach, "")
		s.write("stderr", "two\n")
		s.do("restart")
		followed := s.send("GET @/logs?follow=1&stdout=1&stderr=1", "")
		s.write("stdout", "three\n")
		s.end(exited(0))
		s.wantOutput(early, "one\n", "two\n")
		s.wantOutput(late, "", "two\n")
		s.wantOutput(followed, "one\nthree\n", "two\n")
		s.wantOutput(s.send("GET @/logs?stderr=1", ""), "", "two\n")
		s.wantOutput(s.send("GET @/logs?stdout=1&stderr=1&tail=1", ""), "three\n", "")
	})
}
