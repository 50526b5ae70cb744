package acceptance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/mountns"
	"skerry.internal/npu"
	"skerry.internal/npu/tool"
)

// outside runs commands on the host with the variables and the privileges of a lease,
// so that only the sandbox differs.
type outside struct {
	// dir is readable by the commands, and home writable.
	dir, home string
	prefix    []string
	command   tool.Command
}

// newOutside prepares for a lease among all devices of its driver. The caller removes dir.
func (r Run) newOutside(lease, all []npu.Device, needs npu.Needs) (o outside, err error) {
	if o.dir, err = os.MkdirTemp("", "skerry-doctor-host-"); err != nil {
		return o, err
	}
	o.home = filepath.Join(o.dir, "home")
	o.command = tool.Command{MaxOutput: 16 << 20, Stuck: &tool.Stuck{}, User: mountns.Unprivileged(needs.Groups)}
	err = errors.Join(os.Chmod(o.dir, 0o755), os.Mkdir(o.home, 0o700))
	if user := o.command.User; user != nil && err == nil {
		err = os.Chown(o.home, int(user.Uid), int(user.Gid))
	}
	env := variables(needs)
	env["HOME"], env["TMPDIR"] = o.home, o.home
	if r.Bwrap != "" && lease[0].Kind == "ascend" && err == nil {
		var nodes []string
		for _, dev := range lease {
			nodes = append(nodes, dev.Node)
		}
		o.prefix, err = mountns.Command(r.Bwrap, filepath.Dir(nodes[0]), nodes...)
	} else {
		maps.Copy(env, selection(lease, all))
	}
	for name, value := range env {
		o.command.Env = append(o.command.Env, name+"="+value)
	}
	return o, err
}

func variables(needs npu.Needs) map[string]string {
	env := map[string]string{}
	maps.Copy(env, needs.Defaults)
	maps.Copy(env, needs.Env)
	for name, dirs := range needs.Paths {
		env[name] = strings.Join(dirs, ":")
	}
	env["PATH"] = strings.Join(append([]string{"/usr/local/bin:/usr/bin:/bin"}, needs.Paths["PATH"]...), ":")
	return env
}

// selection returns the variables that select a lease on the host, where the vendors'
// libraries count all devices that the process may open.
func selection(lease, all []npu.Device) map[string]string {
	all = slices.DeleteFunc(slices.Clone(all), func(d npu.Device) bool {
		return d.Kind != lease[0].Kind || d.Node != "" && unix.Access(d.Node, unix.R_OK|unix.W_OK) != nil
	})
	numbers := func() string {
		var list []string
		for _, dev := range lease {
			list = append(list, strconv.Itoa(slices.IndexFunc(all, func(d npu.Device) bool { return d.ID == dev.ID })))
		}
		return strings.Join(list, ",")
	}
	switch lease[0].Kind {
	case "ascend":
		return map[string]string{"ASCEND_RT_VISIBLE_DEVICES": numbers()}
	case "nvidia", "nvidia.com/gpu":
		slices.SortStableFunc(all, func(a, b npu.Device) int { return strings.Compare(a.Bus, b.Bus) })
		return map[string]string{"CUDA_DEVICE_ORDER": "PCI_BUS_ID", "CUDA_VISIBLE_DEVICES": numbers()}
	}
	return nil
}

// errCannotExecute is the shell's status for a program that the user may not run.
var errCannotExecute = errors.New("exit status 126")

// run returns an error unless the command exits with 0.
func (o outside) run(ctx context.Context, limit time.Duration, argv ...string) (string, error) {
	argv = slices.Concat(o.prefix, []string{"/bin/bash", "-c", `cd && unset OLDPWD && exec "$@"`, "bash"}, argv)
	c := o.command
	c.Path, c.Args, c.Timeout = argv[0], argv[1:], limit
	out, code, fault := c.Run(ctx)
	switch {
	case fault != nil:
		return out, fault
	case code == 126:
		return out, errCannotExecute
	case code != 0:
		return out, fmt.Errorf("exit status %d", code)
	}
	return out, nil
}

// trace runs a command and returns the paths that it used. They are nil if strace is
// missing or not permitted.
func (o outside) trace(ctx context.Context, limit time.Duration, argv []string) (paths []string, out string, err error) {
	if strace, missing := exec.LookPath("strace"); missing == nil {
		out, err = o.run(ctx, limit, slices.Concat([]string{strace, "-f", "-qq", "-xx", "-e", "trace=file", "-o", o.dir + "/home/.trace"}, argv)...)
		if log, unread := os.OpenInRoot(o.home, ".trace"); unread == nil {
			paths = tracedPaths(log)
			_ = log.Close()
		}
	}
	if paths == nil {
		out, err = o.run(ctx, limit, argv...)
	}
	return paths, out, err
}
