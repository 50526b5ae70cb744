package instancestate

import (
	"cmp"
	"slices"
	"syscall"
	"time"

	"skerry.internal/internal/linux/linuxsignal"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/healthcheck"
	"skerry.internal/sandbox/supervisor"
)

// DefaultStopTimeout is the time from a main process's stop signal to SIGKILL.
const DefaultStopTimeout = 10 * time.Second

// Main is an instance's main process. The zero value is none.
type Main struct {
	// A request has these. Env adds to the instance's variables.
	Input   *supervisor.Input `json:"input,omitempty"`
	Env     map[string]string `json:"env,omitempty"`
	Devices *live.Devices     `json:"devices,omitempty"`
	// Held keeps it and the health check from starting. Released is when a resume last ended that.
	Held     bool      `json:"held,omitempty"`
	Released time.Time `json:"released,omitzero"`
	// FilesOnly says that the latest run stays held, and accepts no command.
	FilesOnly bool `json:"files_only,omitempty"`
	// These are set once the image is known.
	Argv []string            `json:"argv,omitempty"`
	Stop supervisor.MainStop `json:"stop,omitzero"`
	// Execution is the id that it has, or will have, in the latest run.
	Execution string `json:"execution,omitempty"`
	// Previous is the last execution of an earlier run. Its log is kept too.
	Previous string `json:"previous,omitempty"`
}

// MainCommand merges ENTRYPOINT and CMD as Docker does. image may be nil.
func MainCommand(own *skerryv1.MainProcess, image *skerryv1.ImageConfig) ([]string, error) {
	entrypoint, cmd := own.Entrypoint, own.Cmd
	if len(entrypoint) == 0 {
		entrypoint = image.GetEntrypoint()
		if len(cmd) == 0 {
			cmd = image.GetCmd()
		}
	}
	if slices.Equal(entrypoint, []string{""}) {
		entrypoint = nil
	}
	argv := slices.Concat(entrypoint, cmd)
	if len(argv) == 0 || argv[0] == "" {
		return nil, problem.Invalid("spec.main.cmd", "give a command, or use an image's ENTRYPOINT or CMD", "the main process has no program")
	}
	return argv, nil
}

// OverrideStop returns stop with the settings that are given.
func OverrideStop(stop supervisor.MainStop, signal string, timeoutS *uint32) supervisor.MainStop {
	stop.Signal = cmp.Or(syscall.Signal(linuxsignal.Number(signal)), stop.Signal)
	if timeoutS != nil {
		stop.Timeout = time.Duration(*timeoutS) * time.Second
	}
	return stop
}

// MergeImage completes the main process and the health check. image may be nil.
func (e *Planned) MergeImage(spec *skerryv1.InstanceSpec, image *skerryv1.ImageConfig) (err error) {
	if spec.Main != nil || spec.HealthCheck != nil {
		e.Check = healthcheck.Merge(spec.HealthCheck, image)
	}
	if spec.Main == nil {
		return nil
	}
	defaults := supervisor.MainStop{Signal: syscall.SIGTERM, Timeout: DefaultStopTimeout}
	e.Stop = OverrideStop(defaults, cmp.Or(spec.Main.StopSignal, image.GetStopSignal()), spec.Main.StopTimeoutS)
	e.Argv, err = MainCommand(spec.Main, image)
	return err
}
