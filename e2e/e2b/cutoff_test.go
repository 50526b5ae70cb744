package e2b

import (
	"io"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// obliging exits with 0 when it is asked to end.
const obliging = `trap "exit 0" TERM HUP; sleep 600 & echo up; wait`

// interrupted starts a process, calls cut at its first output, and describes its end.
func (s e2bSandbox) interrupted(body string, cut func(pid int)) (end string) {
	pid := 0
	err := s.events(e2bProcess+"Start", body, func(e e2bEvent) bool {
		switch {
		case e.Event.Start != nil:
			pid = e.Event.Start.PID
		case e.Event.End != nil:
			end = e.Event.End.Status
		case e.Event.Data != nil && cut != nil:
			cut(pid)
			cut = nil
		}
		return true
	})
	if err != nil {
		return err.Error()
	}
	return end
}

func TestE2BCommandThatIsCutOffFails(t *testing.T) {
	t.Parallel()
	a := devtest.NewE2B(t, "instances: {disk: 8M}", "")
	const gone = "a running sandbox was not found"
	command := e2bCommand(obliging, nil)
	terminal := `{"pty":{"size":{"rows":24,"cols":80}},` + command[1:]
	for _, body := range []string{command, terminal} {
		for _, c := range [][3]string{{"POST", "/timeout", `{"timeout":0}`}, {"POST", "/pause", `{"memory":false}`}, {"DELETE"}} {
			s := create(a, "{}")
			devtest.WantTexts(t, s.interrupted(body, func(int) { control(a, 204, c[0]+" /sandboxes/"+s.SandboxID+c[1], c[2]) }), gone)
		}
	}
	s := create(a, "{}")
	devtest.WantTexts(t, s.interrupted(command, func(pid int) {
		s.envd(200, "POST "+e2bProcess+"SendSignal", selecting(pid, `,"signal":"SIGNAL_SIGTERM"`))
	}), "signal: ")
	devtest.WantTexts(t, s.output(e2bProcess+"Start", command, "Connect-Timeout-Ms", "300"), "deadline_exceeded")
	devtest.WantTexts(t, s.interrupted(command, func(int) {
		a.Client().Start(t, "head -c 20000000 /dev/zero >/tmp/big", s.instance().Options())
	}), gone, "disk limit")
	end := create(a, "{}").interrupted(command, func(int) {
		devtest.Succeed(t, rpc.NewRunnerServiceClient(a.HTTP()).DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "local", DeadlineS: new(uint32(0))})
	})
	devtest.WantTexts(t, end, "fault of the cluster (drain)", "drained")
}

func TestCommandsAreCancelledWithTheirInstance(t *testing.T) {
	t.Parallel()
	m := devtest.NewMachines(t, "", "--fake-npus", "2")
	c, x := m.Client(), m.Start(nil)
	start := func(script string, o *skerryv1.RunOptions) string {
		id := c.Start(t, script, o).Id
		m.D.Eventually("it runs", func() bool { return c.Log(t, id, "stdout") == "up\n" })
		return id
	}
	// The command with a device gets no signal from the instance, but its input ends early.
	done := x.Prints("mkfifo /tmp/pipe; (trap 'exec >&-; sleep 0.5' TERM; exec >/tmp/pipe; echo up; read <> <(:)) &", "")
	device := &skerryv1.RunOptions{Instance: x.ID, Npu: 1}
	ids := []string{start(obliging, x.Options()), start(obliging, &skerryv1.RunOptions{Instance: x.ID, Grace: "1m"}), start("cat /tmp/pipe", device)}
	defer m.D.Cancel(c, start(obliging, &skerryv1.RunOptions{Npu: 1}))
	ids = append(ids, c.Start(t, obliging, &skerryv1.RunOptions{Instance: x.ID, Npu: 2}).Id) // it stays queued
	devtest.Succeed(t, m.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.ID})
	for _, id := range ids {
		if e := c.Wait(t, id); e.State != skerryv1.StateCancelled || e.Verdict.ExitCode != nil || e.Verdict.Reason != problem.InstanceNotRunning {
			t.Errorf("%v", e)
		}
	}
	devtest.WantState(t, c.Get(t, done.Id), skerryv1.StateCompleted, skerryv1.VerdictExited)
}

func TestDownloadThatIsCutOffFails(t *testing.T) {
	t.Parallel()
	a := devtest.NewE2B(t, "", "")
	s := create(a, `{"templateID":"`+a.Load("box", imagetest.Bash(t))+`"}`)
	s.prints("truncate -s 500M /tmp/big", "")
	res, err := request(s.E2BAPI, "GET /files?path=/tmp/big", nil, s.headers("Accept-Encoding", "identity")...)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	devtest.Succeed(t, a.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: s.instance().ID})
	if n, err := io.Copy(io.Discard, res.Body); err == nil {
		t.Errorf("a response of %d bytes looks complete", n)
	}
}

func TestCLIAndBuildsFailWhenCutOff(t *testing.T) {
	t.Parallel()
	u := devtest.NewImageUser(t)
	const script = `trap "exit 0" TERM; sleep 600 & touch /up; wait`
	u.Dockerfile("FROM busybox:1\nRUN " + script + "\n")
	u.Expect(`stop() {
			until id=$(skerry instance list | awk '/ running / { print $1 }') && skerry instance ls $id:/up; do sleep 0.05; done
			skerry instance stop $id || true # a step's instance is deleted
		} >/dev/null 2>&1
		id=$(skerry instance start --image busybox:1)
		stop & fails skerry sh --instance $id '`+script+`'; wait
		for uncached in 1 2; do stop & fails skerry image build .; wait; done`,
		"137 ", "was cancelled: the instance stopped", "125 ", "ended as cancelled: the instance stopped", "125 ", "ended as cancelled: the instance stopped")
}
