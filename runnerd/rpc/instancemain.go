package rpc

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"skerry.internal/internal/linux/linuxsignal"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/instance/healthcheck"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// mainProcess checks a spec's main process, as far as that needs no image.
func (s instanceCalls) mainProcess(ctx context.Context, h http.Header, spec *skerryv1.InstanceSpec) (main instancestate.Main, err error) {
	own := spec.Main
	if own == nil {
		return main, nil
	}
	if err := cmp.Or(checkInstanceArgs("spec.main.entrypoint", own.Entrypoint), checkInstanceArgs("spec.main.cmd", own.Cmd),
		checkSignal("spec.main.stopSignal", own.StopSignal)); err != nil {
		return main, err
	}
	s.limitStopTimeout(own.StopTimeoutS)
	if spec.Image == "" || len(own.Entrypoint) > 0 {
		if _, err := instancestate.MainCommand(own, nil); err != nil {
			return main, err
		}
	}
	var l execution.Launch
	if err := setInteractive(&l, own.Interactive); err != nil {
		return main, renameField(err, "spec.main.")
	}
	if err := s.submitter.useDevices(ctx, h, &skerryv1.RunOptions{Npu: own.Npu}, &l); err != nil {
		return main, renameField(err, "spec.main.")
	}
	for name := range spec.Env {
		delete(l.Env, name)
	}
	return instancestate.Main{Input: l.Input, Env: l.Env, Devices: l.Devices}, nil
}

func checkInstanceArgs(field string, args []string) error {
	return checkArgs(field, args, maxInstanceArgs, maxInstanceArg, 2*maxInstanceArg)
}

func checkSignal(field, name string) error {
	if name != "" && linuxsignal.Number(name) == 0 {
		return problem.Invalid(field, linuxsignal.Remedy, "%.64q is not a signal", name)
	}
	return nil
}

// limitStopTimeout lowers a timeout, which may be nil, to the longest that the runner allows.
func (s instanceCalls) limitStopTimeout(seconds *uint32) {
	if seconds != nil {
		limit := max(s.submitter.current().MaxGrace, instancestate.DefaultStopTimeout)
		*seconds = uint32(min(time.Duration(*seconds), limit/time.Second))
	}
}

func checkHealthTest(test []string) error {
	const field, remedy = "spec.healthCheck.test", `use ["CMD", PROGRAM, ARGS...], ["CMD-SHELL", TEXT] or ["NONE"]`
	switch {
	case len(test) == 0, test[0] == healthcheck.None:
	case test[0] != healthcheck.Exec && test[0] != healthcheck.Shell:
		return problem.Invalid(field, remedy, "%.64q is not a type of check", test[0])
	case len(test) == 1 || test[1] == "":
		return problem.Invalid(field, remedy, "has no command")
	}
	return checkInstanceArgs(field, test)
}

// checkStop checks the fields of a stop that concern the main process.
func (s instanceCalls) checkStop(req *skerryv1.StopInstanceRequest, spec *skerryv1.InstanceSpec) error {
	var field string
	switch {
	case req.OnlySignal && req.TimeoutS != nil:
		return problem.Invalid("timeoutS", "set only one of them", "is set together with onlySignal")
	case req.OnlySignal && spec.Main == nil:
		return problem.Invalid("onlySignal", "run kill in the instance, or stop it", "the instance has no main process")
	case req.OnlySignal:
		field = "onlySignal"
	case req.Signal != "":
		field = "signal"
	case req.TimeoutS != nil:
		field = "timeoutS"
	}
	if field != "" && spec.Main == nil {
		return problem.Invalid(field, "leave it out to stop all of its processes", "the instance has no main process")
	}
	return checkSignal("signal", req.Signal)
}
