package userns

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Same returns ids that are the same inside as on the host.
func (m IDs) Same() IDs {
	same := func(ranges []Range) (out []Range) {
		for _, r := range ranges {
			out = append(out, Range{r.Host, r.Host, r.Count})
		}
		return out
	}
	m.UIDs, m.GIDs = same(m.UIDs), same(m.GIDs)
	return m
}

// MapText returns ranges in the format of /proc/PID/uid_map.
func MapText(ranges []Range) string {
	var text strings.Builder
	for _, r := range ranges {
		fmt.Fprintln(&text, r.Inside, r.Host, r.Count)
	}
	return text.String()
}

// ParseMap is the reverse of MapText.
func ParseMap(text string) (ranges []Range) {
	for line := range strings.Lines(text) {
		var r Range
		if _, err := fmt.Sscan(line, &r.Inside, &r.Host, &r.Count); err == nil {
			ranges = append(ranges, r)
		}
	}
	return ranges
}

// Limited returns a new namespace without a process. limits has values for the files of
// /proc/sys/user, which apply to it and all namespaces below it together.
func (m IDs) Limited(ctx context.Context, limits map[string]int) (*os.File, error) {
	var script strings.Builder
	for name, value := range limits {
		fmt.Fprintf(&script, "echo %d >/proc/sys/user/%s; ", value, name)
	}
	cmd := exec.CommandContext(ctx, "/bin/sh", "-ec", script.String()+"echo; read -r _")
	cmd.SysProcAttr = &syscall.SysProcAttr{AmbientCaps: []uintptr{unix.CAP_SYS_RESOURCE}}
	hold, err1 := cmd.StdinPipe()
	ready, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	if err := m.Start(ctx, cmd); err != nil {
		return nil, err
	}
	if _, err := ready.Read(make([]byte, 1)); err != nil {
		_ = hold.Close()
		exit := cmd.Wait()
		return nil, fmt.Errorf("the limits of a user namespace cannot be set: %w", cmp.Or(exit, err))
	}
	defer func() {
		_ = hold.Close()
		_ = cmd.Wait() // read fails at the end of its input
	}()
	return os.Open("/proc/" + strconv.Itoa(cmd.Process.Pid) + "/ns/user")
}
