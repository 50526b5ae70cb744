package cli

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// imageEntrypoint is the value of a bare --entrypoint.
const imageEntrypoint = "ENTRYPOINT"

func groupFlags(c *cobra.Command, s *skerryv1.InstanceSpec) {
	flags := c.Flags()
	flags.Var(nonEmpty{&s.Group}, "group", "group whose members run on one runner and reach each other by name")
	flags.StringSliceVar(&s.Aliases, "alias", nil, "name of the instance in its group (repeatable)")
	flags.StringVar(&s.Hostname, "hostname", "", "host name (default: skerry, or in a group one made from the ID)")
	flags.StringArrayVar(&s.Hosts, "add-host", nil, "entry for /etc/hosts, as NAME=ADDRESS (repeatable)")
	flags.Var(nonEmpty{&s.Join}, "join", "share the loopback interface, address and network policy of this running instance")
	flags.StringArrayVar(&s.Scratch, "scratch", nil, "scratch volume of the group to mount, as PATH, NAME:PATH or NAME:PATH:ro; needs --image (repeatable)")
}

// mainFlags adds the flags of a main process, and sets it when the arguments are checked.
func mainFlags(c *cobra.Command, s *skerryv1.InstanceSpec) {
	main, flags := &skerryv1.MainProcess{}, c.Flags()
	entrypoint := flags.String("entrypoint", "", "run the image's ENTRYPOINT and CMD as the main process; --entrypoint=PROGRAM replaces both")
	flags.Lookup("entrypoint").NoOptDefVal = imageEntrypoint
	flags.StringVar(&main.StopSignal, "stop-signal", "", "signal that a stop sends to the main process (default: the image's, or SIGTERM)")
	flags.Var(wholeUnits{time.Second, func(n uint32) { main.StopTimeoutS = &n }}, "stop-timeout", "time from that signal to SIGKILL (default: 10s)")
	flags.Uint32Var(&main.Npu, "main-npu", 0, "number of devices that the main process holds")
	withInit := flags.Bool("init", false, "run the main process under an init that reaps orphans, instead of as process 1")
	c.Args = func(_ *cobra.Command, args []string) error {
		if len(args) > 0 && c.ArgsLenAtDash() != 0 {
			return fmt.Errorf("unexpected argument %q; put a command after --, or use --image IMAGE or --entrypoint=PROGRAM", args[0])
		}
		if flags.Changed("entrypoint") && *entrypoint != imageEntrypoint {
			main.Entrypoint = []string{*entrypoint}
		}
		main.Cmd = args
		if flags.Changed("entrypoint") || len(args) > 0 {
			s.Main = main
		} else if proto.Size(main) > 0 || *withInit {
			return errors.New("--init, --main-npu, --stop-signal and --stop-timeout need a main process; add --entrypoint, or a command after --")
		}
		if *withInit {
			s.Init = withInit
		}
		return nil
	}
}

// healthFlags adds the flags of a health check. Its result returns nil if none was given.
func healthFlags(c *cobra.Command) func() *skerryv1.HealthCheck {
	h, flags := &skerryv1.HealthCheck{}, c.Flags()
	millis := func(into *uint32, name, usage string) {
		flags.Var(wholeUnits{time.Millisecond, func(n uint32) { *into = n }}, name, usage)
	}
	var command string
	flags.Var(nonEmpty{&command}, "health-cmd", "shell command that exits with 0 when the instance is healthy (default: with a main process, the image's)")
	millis(&h.IntervalMs, "health-interval", "time between checks (default: the image's, or 30s)")
	millis(&h.TimeoutMs, "health-timeout", "time limit of a check (default: the image's, or 30s)")
	millis(&h.StartPeriodMs, "health-start-period", "time after a start in which failed checks do not count")
	millis(&h.StartIntervalMs, "health-start-interval", "time between checks in that period (default: the image's, or 5s)")
	flags.Uint32Var(&h.Retries, "health-retries", 0, "consecutive failures that make it unhealthy (default: the image's, or 3)")
	none := flags.Bool("no-healthcheck", false, "do not run the image's health check")
	c.MarkFlagsMutuallyExclusive("no-healthcheck", "health-cmd")
	return func() *skerryv1.HealthCheck {
		switch {
		case *none:
			h.Test = []string{"NONE"}
		case command != "":
			h.Test = []string{"CMD-SHELL", command}
		case proto.Size(h) == 0:
			return nil
		}
		return h
	}
}

// wholeUnits is a duration flag for a field that counts units. It rounds up.
type wholeUnits struct {
	unit time.Duration
	set  func(uint32)
}

// Type implements pflag.Value.
func (wholeUnits) Type() string { return "duration" }

// String implements pflag.Value.
func (wholeUnits) String() string { return "" }

// Set implements pflag.Value.
func (w wholeUnits) Set(text string) error {
	d, err := time.ParseDuration(text)
	if most := math.MaxUint32 * w.unit; err != nil || d < 0 || d > most {
		return fmt.Errorf("must be a duration such as 5s, from 0 to %dh", most/time.Hour)
	}
	w.set(uint32((d + w.unit - 1) / w.unit))
	return nil
}

// nonEmpty is a string flag that an unset shell variable must not turn off.
type nonEmpty struct{ into *string }

// Type implements pflag.Value.
func (nonEmpty) Type() string { return "string" }

// String implements pflag.Value.
func (n nonEmpty) String() string { return *n.into }

// Set implements pflag.Value.
func (n nonEmpty) Set(text string) error {
	if text == "" {
		return errors.New("must not be empty")
	}
	*n.into = text
	return nil
}
