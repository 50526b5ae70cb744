package instancestate

import (
	"fmt"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Missing is the error for an instance that does not exist.
func Missing() *problem.Error {
	e := problem.Missing("instanceId", "no such instance")
	e.Remedy = "check the ID, or start another instance; one that has stopped is deleted after a while"
	return e
}

// CheckActive returns an error unless the instance is running or paused, and is not stopping.
func (r *Record) CheckActive() error {
	if !r.Continues() || r.Is(skerryv1.InstanceStarting) || r.Run.End != nil {
		return r.NotRunning()
	}
	return nil
}

// CheckRunning is CheckActive, and also refuses a paused instance.
func (r *Record) CheckRunning() error {
	if r.Is(skerryv1.InstancePaused) {
		return r.NotRunning()
	}
	return r.CheckActive()
}

// CheckNotFilesOnly returns an error if the instance accepts no commands in this run.
func (r *Record) CheckNotFilesOnly() error {
	if !r.Live() || !r.Main.FilesOnly {
		return nil
	}
	return problem.New(connect.CodeFailedPrecondition, problem.InstanceNotRunning, "stop it, and then resume it", "instance %s runs only for file calls", r.Status.Id)
}

// NotRunning says what to do about a state in which the instance accepts no commands.
func (r *Record) NotRunning() *problem.Error {
	s, remedy := r.Status, "resume it, which starts it with its files"
	switch {
	case r.Deleting:
		return Missing()
	case s.State == skerryv1.InstanceStarting:
		remedy = "wait until it runs"
	case s.State == skerryv1.InstancePaused:
		remedy = "resume it"
	case s.State == skerryv1.InstanceFailed:
		remedy = "start another instance"
	}
	if s.State == skerryv1.InstanceStopped && r.Allowed != (Size{}) {
		remedy = "resume it and delete files, or start one with a larger disk from a snapshot"
	}
	text := strings.TrimSuffix(fmt.Sprintf("instance %s is %s: %s", s.Id, s.State, s.Detail), ": ")
	if s.State == skerryv1.InstanceRunning {
		text = "instance " + s.Id + " is stopping"
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.InstanceNotRunning, remedy, "%s", text)
	if e.Field = "instanceId"; s.State == skerryv1.InstanceStarting {
		return e.Retry()
	}
	return e
}
