package ascend

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/linux/mountns"
	"skerry.internal/npu"
	"skerry.internal/npu/tool"
)

// sourceScripts prints the environment before and after it sources its arguments.
// NUL bytes separate the variables, and two more the three parts of the output:
// before, the scripts' own output, after. Vendor scripts often end in a failed test,
// so status 1 is no error. A syntax error has status 2.
const sourceScripts = `skerry_scripts=("$@"); set --; cd /
/usr/bin/env -0; printf '\0'
for skerry_script in "${skerry_scripts[@]}"; do
	: <"$skerry_script" || exit
	. "$skerry_script" || [ $? = 1 ] || exit
done
printf '\n\0\0'; /usr/bin/env -0`

const (
	// captureTimeout allows for ATB's script, which imports PyTorch.
	captureTimeout = time.Minute
	sandboxHome    = "/home/agent"
)

// captured is the result of sourcing the site's scripts.
type captured struct {
	stamp string // changes when a script does
	env   map[string]string
	fault *npu.Fault
}

// scripts returns the configured scripts, or the toolkit's and ATB's.
func (d *Driver) scripts() []string {
	if len(d.cfg.SetEnv) > 0 {
		return d.cfg.SetEnv
	}
	kit := filepath.Clean(d.cfg.Toolkit)
	parent := filepath.Dir(kit)
	toolkit := []string{kit + "/set_env.sh"}
	if filepath.Base(kit) == "latest" { // before CANN 8.5; it selects latest, never a pinned version
		toolkit = append(toolkit, parent+"/set_env.sh")
	}
	atb := []string{parent + "/nnal/atb/set_env.sh", filepath.Dir(parent) + "/nnal/atb/set_env.sh"}
	var found []string
	for _, candidates := range [][]string{toolkit, atb} {
		if i := slices.IndexFunc(candidates, exists); i >= 0 {
			found = append(found, candidates[i])
		}
	}
	return found
}

// captureToolkit sources the scripts unless they are unchanged since a success.
func (d *Driver) captureToolkit(ctx context.Context) *npu.Fault {
	scripts := d.scripts()
	now := &captured{stamp: stampOf(append([]string{d.cfg.Toolkit}, scripts...))}
	if last := d.toolkit.Load(); last != nil && last.stamp == now.stamp && last.fault == nil {
		return nil
	}
	if len(scripts) > 0 {
		now.env, now.fault = d.source(ctx, scripts)
	}
	d.toolkit.Store(now)
	return now.fault
}

func stampOf(files []string) string {
	var b strings.Builder
	for _, file := range files {
		target, _ := filepath.EvalSymlinks(file)
		if info, err := os.Stat(target); err == nil {
			fmt.Fprintln(&b, target, info.Size(), info.ModTime())
		}
	}
	return b.String()
}

// source never runs the scripts as root, because an ordinary user often owns the
// toolkit. Like a sandbox, it has the groups of the device nodes.
func (d *Driver) source(ctx context.Context, scripts []string) (map[string]string, *npu.Fault) {
	for _, script := range scripts { // bash would set wrong values, or skip the first line
		if text, _ := os.ReadFile(script); bytes.Contains(text, []byte("\r\n")) || bytes.HasPrefix(text, []byte("\ufeff")) {
			return nil, npu.Faultf(npu.ReasonToolFailed, "npu.ascend.set_env: save %s with Unix line endings and no byte order mark", script)
		}
	}
	c := tool.Command{Path: "/bin/bash", Args: append([]string{"--noprofile", "--norc", "-c", sourceScripts, "bash"}, scripts...),
		Env: []string{"HOME=" + sandboxHome}, Timeout: captureTimeout, MaxOutput: maxOutput, Stuck: &d.stuck}
	var shared npu.Needs
	_ = d.addSharedNodes(&shared) // Needs reports missing nodes
	c.User = mountns.Unprivileged(shared.Groups)
	if d.cfg.Bwrap != "" { // ATB's script imports PyTorch, which loads the driver's library
		prefix, err := mountns.Command(d.cfg.Bwrap, d.cfg.Dev)
		if err != nil {
			return nil, npu.Faultf(npu.ReasonNoNode, "npu.ascend.set_env: %v", err)
		}
		c.Path, c.Args = prefix[0], slices.Concat(prefix[1:], []string{c.Path}, c.Args)
	}
	out, code, fault := c.Run(ctx)
	env, printed := parseCapture(out)
	if fault != nil {
		printed = fault.Detail
	}
	if code != 0 || len(env) == 0 {
		return nil, npu.Faultf(npu.ReasonToolFailed, "npu.ascend.set_env: no variables from %s (status %d): %s", strings.Join(scripts, ", "), code, printed)
	}
	return env, nil
}

// parseCapture returns the variables that the scripts changed, and what they
// printed. Of PATH it keeps only the added directories.
func parseCapture(out string) (env map[string]string, printed string) {
	first, rest, _ := strings.Cut(out, "\x00\x00")
	printed, last, _ := strings.Cut(rest, "\x00\x00")
	before, env := parseEnviron(first), parseEnviron(last)
	env["PATH"] = strings.Join(slices.DeleteFunc(filepath.SplitList(env["PATH"]), func(dir string) bool {
		return slices.Contains(filepath.SplitList(before["PATH"]), dir)
	}), ":")
	for name, value := range env {
		if value == "" || value == before[name] || slices.Contains([]string{"_", "PWD", "OLDPWD", "SHLVL", "HOME"}, name) || strings.HasPrefix(name, "BASH_FUNC_") {
			delete(env, name)
		}
	}
	return env, strings.TrimSpace(printed)
}

func parseEnviron(text string) map[string]string {
	env := map[string]string{}
	for pair := range strings.SplitSeq(text, "\x00") {
		if name, value, ok := strings.Cut(pair, "="); ok && name != "" {
			env[name] = value
		}
	}
	return env
}
