package lease

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const usage = `Usage: skerry-lease [--npu N] [--wait TIME] [--timeout TIME] [--] COMMAND [ARGUMENT...]

Waits for NPUs or GPUs, runs the command with them, and frees them when it ends.

  --npu N          number of devices (default 1)
  --wait TIME      exit with 75 if the command has not started by then (default: no limit)
  --timeout TIME   stop the command after it has run this long (default: the runner's)

TIME is a number of seconds, or has a unit, as in 90s or 20m.
The exit code is the command's, 137 if a limit stopped it, or 125 if the lease failed.
`

var errHelp = errors.New("help")

type options struct {
	count         uint32
	wait, timeout time.Duration
	args          []string
}

// parseOptions does without package flag, which every start of runnerd-shim would load.
func parseOptions(args []string) (options, error) {
	o := options{count: 1}
	for len(args) > 0 && strings.HasPrefix(args[0], "-") {
		name, value, joined := strings.Cut(args[0], "=")
		if args = args[1:]; name == "--" {
			break
		}
		if !joined && len(args) > 0 {
			value, args = args[0], args[1:]
		}
		if err := o.set(name, value); err != nil {
			return o, fmt.Errorf("%s: %w", name, err)
		}
	}
	if o.args = args; len(args) == 0 {
		return o, errors.New("name a command, as in: skerry-lease -- ./verify")
	}
	return o, nil
}

func (o *options) set(name, value string) (err error) {
	switch name {
	case "-h", "--help":
		return errHelp
	case "--wait":
		o.wait, err = parseTime(value)
	case "--timeout":
		o.timeout, err = parseTime(value)
	case "--npu":
		n, err := strconv.ParseUint(value, 10, 16)
		if o.count = uint32(n); err != nil || n == 0 {
			return fmt.Errorf("%q is not a number of devices; use 1 or more", value)
		}
	default:
		return errors.New("there is no such option; see skerry-lease --help")
	}
	return err
}

func parseTime(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err != nil && strings.Trim(text, "0123456789.") == "" {
		d, err = time.ParseDuration(text + "s")
	}
	if err != nil || d < time.Second || d > 365*24*time.Hour {
		return 0, fmt.Errorf("%q is not a time from a second to a year; use one such as 90s or 20m", text)
	}
	return d, nil
}

func (o options) request() Request {
	q := Request{Stage: Queue, Key: newKey(), Args: shorten(o.args), Count: o.count, TimeoutS: uint32((o.timeout + time.Second - 1) / time.Second)}
	q.User, q.Groups = ownIdentity()
	return q
}

// newKey returns "", which the daemon refuses, if there is no random number.
func newKey() string {
	key := make([]byte, keyBytes)
	n, _ := unix.Getrandom(key, 0)
	return hex.EncodeToString(key[:max(n, 0)])
}
