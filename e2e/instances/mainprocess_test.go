package instances

import (
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// idle keeps a shell waiting for its traps.
const idle = "; echo up; sleep 1000 & while :; do wait; done"

func scriptSpec(script string) *skerryv1.InstanceSpec {
	return &skerryv1.InstanceSpec{Image: "box", Main: &skerryv1.MainProcess{Entrypoint: []string{"sh", "-c", script}, StopTimeoutS: new(uint32(600))}}
}

func loadMainImage(t *testing.T, d *devtest.Dev) devtest.Machines {
	m, image := d.Machines(t, d.Ready.Token), imagetest.Busybox(t)
	image.Config.Entrypoint, image.Config.Cmd, image.Config.StopSignal = []string{"echo", "entry"}, []string{"cmd"}, "SIGUSR1"
	m.Load("box", image)
	return m
}

// startMain accepts an instance that has already stopped.
func startMain(m devtest.Machines, spec *skerryv1.InstanceSpec) devtest.Machine {
	m.T.Helper()
	in := devtest.Succeed(m.T, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec}).Instance
	if in.MainExecution == "" && in.State != skerryv1.InstanceStarting {
		m.T.Fatalf("%v", in)
	}
	return m.Adopt(in.Id)
}

func awaitMainLog(x devtest.Machine, want string) devtest.Machine {
	x.T.Helper()
	x.D.Eventually("the main process prints "+want, func() bool {
		in := x.Get()
		return in.State == skerryv1.InstanceRunning && x.Client().Log(x.T, in.MainExecution, "") == want
	})
	return x
}

func wantExit(x devtest.Machine, code int32, detail, log string) *skerryv1.Instance {
	x.T.Helper()
	in := devtest.Succeed(x.T, x.API().GetInstance, &skerryv1.GetInstanceRequest{InstanceId: x.ID, WaitStopped: true, WaitMs: new(uint32(30000))}).Instance
	if in.State != skerryv1.InstanceStopped || in.ExitCode == nil || *in.ExitCode != code || !strings.Contains(in.Detail, detail) {
		x.T.Fatalf("want %d and %q: %v", code, detail, in)
	}
	if got := x.Client().Log(x.T, in.MainExecution, ""); got != log {
		x.T.Errorf("the log is %.200q, want %.200q", got, log)
	}
	return in
}

func TestMainProcess(t *testing.T) {
	t.Parallel()
	m := loadMainImage(t, devtest.Shared(t))
	mainCommands(m)
	mainEnds(m)
	mainStops(m)
	mainSignals(m)
}

func TestMainProcessAndHealthWithOneID(t *testing.T) {
	t.Parallel()
	m := loadMainImage(t, devtest.NewSingleIDDev(t, nil))
	mainEnds(m)
	mainStops(m)
	healthStates(m)
	mainOutlivesTheDaemon(m, m.D.Stop)
}

func mainCommands(m devtest.Machines) {
	for _, c := range []struct {
		entrypoint, cmd []string
		code            int32
		detail, log     string
	}{
		{nil, nil, 0, "exited with code 0", "entry cmd\n"},
		{nil, []string{"own"}, 0, "", "entry own\n"},
		{[]string{"echo"}, nil, 0, "", "\n"},
		{[]string{""}, []string{"sh", "-c", "yes | head -n 100000; kill -HUP $$; exit $$"}, 1, "exited with code 1", strings.Repeat("y\n", 100000)},
		{[]string{"missing"}, nil, 127, "could not start: program not found", ""},
		{[]string{"/etc/passwd"}, nil, 126, "could not start: permission denied", ""},
	} {
		x := startMain(m, &skerryv1.InstanceSpec{Image: "box", Ephemeral: true, Main: &skerryv1.MainProcess{Entrypoint: c.entrypoint, Cmd: c.cmd}})
		if in := x.Get(); c.log == "" && in.State == skerryv1.InstanceRunning {
			m.T.Errorf("it runs without a program: %v", in)
		}
		if in := wantExit(x, c.code, c.detail, c.log); in.Expires.AsTime().Sub(in.Stopped.AsTime()) != time.Minute {
			m.T.Errorf("it is ephemeral: %v", in)
		}
	}
	hangUp := &skerryv1.MainProcess{Entrypoint: []string{"sh", "-c", "kill -HUP $$"}}
	wantExit(startMain(m, &skerryv1.InstanceSpec{Main: hangUp}), 129, "was ended by SIGHUP", "")
	wantExit(startMain(m, &skerryv1.InstanceSpec{Image: "box", Main: hangUp, Init: new(true)}), 129, "exited with code 129", "")
	terminal := scriptSpec("test -t 0 && echo $TERM")
	terminal.Image, terminal.Main.Interactive = "", &skerryv1.Interactive{Terminal: &skerryv1.TerminalOptions{}}
	wantExit(startMain(m, terminal), 0, "", "xterm\r\n")
	if in := m.Start(&skerryv1.InstanceSpec{Image: "box"}).Get(); in.MainExecution != "" {
		m.T.Errorf("without the option: %v", in)
	}
}

func mainEnds(m devtest.Machines) {
	t := m.T
	spec := scriptSpec("echo $USER $PWD $A >>/tmp/runs; cat /tmp/runs; read code; exit $code")
	spec.User, spec.Workdir, spec.Env, spec.Main.Interactive = "app", "/etc", map[string]string{"A": "a"}, &skerryv1.Interactive{Stdin: true}
	const run = "app /etc a\n"
	x := awaitMainLog(startMain(m, spec), run)
	other := m.Client().Start(t, "trap '' TERM"+idle, &skerryv1.RunOptions{Instance: x.ID, Grace: "10m"}).Id
	m.D.Eventually("the other command runs", func() bool { return m.Client().Log(t, other, "") == "up\n" })
	devtest.Succeed(t, m.Client().Executions.WriteInput, &skerryv1.WriteInputRequest{ExecutionId: x.Get().MainExecution, Data: []byte("3\n")})
	first := wantExit(x, 3, "its main process exited with code 3", run)
	devtest.WantState(t, m.Client().Wait(t, first.MainExecution), "failed", "exited")
	devtest.WantTexts(t, m.Client().Wait(t, other).Verdict.Detail, "the instance stopped: its main process exited")

	x.Resume()
	if in := awaitMainLog(x, run+run).Get(); in.ExitCode != nil || in.MainExecution == first.MainExecution {
		t.Errorf("resumed: %v", in)
	}
	fork := m.Adopt(devtest.Succeed(t, m.API().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: x.ID}).Instances[0].Id)
	awaitMainLog(fork, run+run+run).Halt()
	wantExit(fork, 138, "on request", run+run+run)

	spec = scriptSpec("echo kept >result")
	spec.Workspace = true
	wantExit(startMain(m, spec), 0, "", "")
	devtest.WantTexts(t, m.Client().Read(t, "result"), "kept")
}

// mainStops has a main process that needs its child, which the signal would end, to shut down.
func mainStops(m devtest.Machines) {
	t := m.T
	x := startMain(m, scriptSpec("mkfifo /f 2>&-; cat /f & child=$!; trap 'echo saved >/f; wait $child; exit 0' USR1"+idle))
	for detail, stop := range map[string]func(){
		"on request": func() {
			devtest.Succeed(t, m.API().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: x.ID})
			x.Halt()
		},
		"for a reason": func() {
			devtest.Succeed(t, m.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.ID, Reason: "for a reason"})
		},
		"its timeout passed": func() {
			devtest.Succeed(t, m.API().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: x.ID, TimeoutS: 1})
		},
		"its main process was stopped": func() { m.D.Cancel(m.Client(), x.Get().MainExecution) },
	} {
		x.Resume()
		awaitMainLog(x, "up\n")
		stop()
		code := int32(138)
		if detail == "on request" { // as under Docker
			code = 0
		}
		in := wantExit(x, code, detail, "up\nsaved\n")
		devtest.WantState(t, m.Client().Wait(t, in.MainExecution), "cancelled", "cancelled")
	}
}

func mainSignals(m devtest.Machines) {
	type stop = skerryv1.StopInstanceRequest
	t, spec := m.T, scriptSpec("trap 'echo hup' HUP; trap 'exit 5' INT; trap 'exit 0' USR2; trap '' TERM"+idle)
	spec.Main.StopSignal = "hup"
	x := awaitMainLog(startMain(m, spec), "up\n")
	devtest.Succeed(t, m.API().StopInstance, &stop{InstanceId: x.ID, OnlySignal: true})
	awaitMainLog(x, "up\nhup\n")
	devtest.Succeed(t, m.API().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: x.ID})
	devtest.Refuse(t, m.API().StopInstance, &stop{InstanceId: x.ID, OnlySignal: true}, problem.InstanceNotRunning, "is paused")
	var patient sync.WaitGroup
	patient.Go(func() { _, _ = m.API().StopInstance(t.Context(), connect.NewRequest(&stop{InstanceId: x.ID})) })
	m.D.Eventually("the stop has begun", func() bool { return m.Client().Log(t, x.Get().MainExecution, "") == "up\nhup\nhup\n" })
	devtest.Succeed(t, m.API().StopInstance, &stop{InstanceId: x.ID, Signal: "15", TimeoutS: new(uint32(0))})
	patient.Wait()
	wantExit(x, 137, "on request", "up\nhup\nhup\n")
	devtest.Refuse(t, m.API().StopInstance, &stop{InstanceId: x.ID, OnlySignal: true}, problem.InstanceNotRunning, "is stopped")

	for code, req := range map[int32]*stop{5: {InstanceId: x.ID, Signal: "SIGINT"}, 0: {InstanceId: x.ID, Signal: "USR2", OnlySignal: true}} {
		x.Resume()
		awaitMainLog(x, "up\n")
		devtest.Succeed(t, m.API().StopInstance, req)
		wantExit(x, code, "", "up\n")
	}
	x.Resume()
	last := awaitMainLog(x, "up\n").Get().MainExecution
	devtest.Succeed(t, m.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: x.ID})
	devtest.WantTexts(t, m.Client().Wait(t, last).Verdict.Detail, "it was deleted")
}

func TestMainProcessAtTheMemoryLimit(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	d.RequireCgroups()
	spec := &skerryv1.InstanceSpec{Memory: "32M", Main: &skerryv1.MainProcess{Cmd: []string{"tail", "/dev/zero"}}}
	if in := wantExit(startMain(d.Machines(t, d.Ready.Token), spec), 137, "memory limit", ""); !in.OomKilled {
		t.Errorf("%v", in)
	}
}

func TestMainProcessAndHealthRefusals(t *testing.T) {
	t.Parallel()
	type process = skerryv1.MainProcess
	m := devtest.Shared(t).MachinesOf(t, "ann")
	for text, spec := range map[string]*skerryv1.InstanceSpec{
		"has no program":         {Main: &process{}},
		"spec.main.cmd[0]":       {Main: &process{Cmd: []string{"\x00"}}},
		"spec.main.stopSignal":   {Main: &process{StopSignal: "SIGNAL"}},
		"spec.main.interactive":  {Main: &process{Cmd: []string{"true"}, Interactive: &skerryv1.Interactive{}}},
		"is not a type of check": {HealthCheck: &skerryv1.HealthCheck{Test: []string{"true"}}},
		"has no command":         {HealthCheck: &skerryv1.HealthCheck{Test: []string{"CMD"}}},
	} {
		devtest.Refuse(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec}, problem.InvalidArgument, text)
	}
	devtest.Refuse(t, m.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: m.Start(nil).ID, OnlySignal: true}, problem.InvalidArgument, "has no main process")

	empty := &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t)), Main: &process{}}}
	m.Adopt(devtest.Succeed(t, m.API().StartInstance, empty).Instance.Id).AwaitState(skerryv1.InstanceFailed, "has no program")

	spec := scriptSpec("sleep 1000 # hidden")
	spec.HealthCheck = shellCheck("echo hidden")
	x := m.Start(spec)
	devtest.WantTexts(t, awaitHealth(x, "healthy").Output, "hidden")
	x.Token = m.D.Ready.Token
	if in := x.Get(); strings.Contains(in.String(), "hidden") {
		t.Errorf("an admin sees %v", in)
	}
}
