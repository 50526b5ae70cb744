package sudo

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/passwd"
)

// securePath replaces the caller's PATH.
const securePath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// kept reports whether a variable is not reset. Those that lead to the gateway and its CA are not.
func kept(name string) bool {
	return slices.Contains(keptVariables, name) || strings.HasPrefix(name, "LC_") || strings.HasPrefix(os.Getenv(name), "/.skerry/")
}

var keptVariables = strings.Fields(`TERM COLORTERM LS_COLORS PS1 PS2 LANG LANGUAGE TZ DISPLAY HOSTNAME
	http_proxy HTTP_PROXY https_proxy HTTPS_PROXY all_proxy ALL_PROXY no_proxy NO_PROXY NODE_USE_ENV_PROXY`)

// request is a program to run. It has bytes, because JSON would change text that is not UTF-8.
type request struct {
	Program   []byte
	Args, Env [][]byte
	// Dir replaces the caller's working directory.
	Dir  string
	User syscall.Credential
	// Background returns without waiting.
	Background bool
	// Umask, Mark and Ignored are the caller's. Mark is its limit on file locks, by which
	// init knows the command that a process belongs to.
	Umask   int
	Mark    uint64
	Ignored []syscall.Signal
}

func newRequest(o options) (*request, error) {
	caller, err := passwd.LookUp("")
	if err != nil {
		return nil, err
	}
	name := cmp.Or(o.user, "0")
	if o.user == "" && o.group != "" {
		name = caller.Name
	}
	target, err := passwd.LookUp(name + ":" + o.group)
	if err != nil {
		return nil, err
	}
	r := &request{User: syscall.Credential{Uid: target.UID, Gid: target.GID, Groups: target.Groups}, Background: o.has("b"), Umask: unix.Umask(0) | 0o022}
	args, program := o.command, cmp.Or(target.Shell, "/bin/sh")
	switch {
	case o.has("i"):
		args = shellArgs("-"+path.Base(program), args)
		if info, err := os.Stat(target.Home); err == nil && info.IsDir() || errors.Is(err, os.ErrPermission) {
			r.Dir = target.Home
		}
	case o.has("s"):
		program = cmp.Or(os.Getenv("SHELL"), caller.Shell, "/bin/sh")
		args = shellArgs(program, args)
	default:
		program = args[0]
	}
	r.Program, r.Args, r.Env = []byte(program), convert[[]byte](args), convert[[]byte](environment(o, caller, target, args))
	return r, nil
}

func convert[To, From ~string | ~[]byte](list []From) (out []To) {
	for _, item := range list {
		out = append(out, To(item))
	}
	return out
}

// shellArgs quotes a command so that the shell only expands its variables.
func shellArgs(shell string, command []string) []string {
	if len(command) == 0 {
		return []string{shell}
	}
	var words []string
	for _, arg := range command {
		var word []byte
		for _, c := range []byte(arg) {
			switch {
			case c == '\n':
				word = append(word, "'\n'"...)
			case c >= 0x80 || c == '_' || c == '-' || c == '$' || c >= '0' && c <= '9' || c|0x20 >= 'a' && c|0x20 <= 'z':
				word = append(word, c)
			default:
				word = append(word, '\\', c)
			}
		}
		words = append(words, cmp.Or(string(word), "''"))
	}
	return []string{shell, "-c", strings.Join(words, " ")}
}

func environment(o options, caller, target passwd.Account, args []string) (pairs []string) {
	env := map[string]string{"HOME": target.Home, "SHELL": cmp.Or(target.Shell, "/bin/sh")}
	take := func(wanted func(name string) bool, from []string) {
		for _, pair := range from {
			if name, value, _ := strings.Cut(pair, "="); wanted(name) {
				env[name] = value
			}
		}
	}
	take(func(name string) bool {
		return kept(name) || o.has("E") && !o.has("i") && (name != "HOME" || !o.has("H"))
	}, os.Environ())
	command := strings.Join(args, " ")
	env["PATH"], env["USER"], env["LOGNAME"], env["SUDO_COMMAND"] = securePath, target.Name, target.Name, command[:min(len(command), 4096)]
	env["SUDO_USER"], env["SUDO_HOME"], env["SUDO_UID"], env["SUDO_GID"] = caller.Name, caller.Home, strconv.Itoa(os.Getuid()), strconv.Itoa(os.Getgid())
	take(func(name string) bool { return slices.Contains(o.preserve, name) }, os.Environ())
	take(func(string) bool { return true }, o.set)
	for name, value := range env {
		pairs = append(pairs, name+"="+value)
	}
	slices.Sort(pairs)
	return pairs
}

// lookPath searches the PATH that the program gets, and then securePath.
func (r *request) lookPath() (string, error) {
	program, search := string(r.Program), securePath
	if strings.Contains(program, "/") {
		return program, nil
	}
	for _, pair := range r.Env {
		if dirs, ok := strings.CutPrefix(string(pair), "PATH="); ok {
			search = dirs + ":" + search
		}
	}
	for dir := range strings.SplitSeq(search, ":") {
		if info, err := os.Stat(dir + "/" + program); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return dir + "/" + program, nil
		}
	}
	return "", fmt.Errorf("%s: command not found", program)
}

// launch calls start, as root, with the program or with the shell that runs it.
func (r *request) launch(start func(program string, args, env []string) error) error {
	if unix.Umask(r.Umask); r.Dir != "" {
		if err := os.Chdir(r.Dir); err != nil {
			return err
		}
	}
	program, err := r.lookPath()
	if err != nil {
		return err
	}
	args, env := convert[string](r.Args), convert[string](r.Env)
	if err = start(program, args, env); errors.Is(err, unix.ENOEXEC) {
		err = start("/bin/sh", append([]string{"sh", program}, args[1:]...), env)
	}
	if err != nil {
		return fmt.Errorf("unable to execute %s: %w", program, err)
	}
	return nil
}

// runDirectly is for a caller that is root already.
func (r *request) runDirectly() error {
	return r.launch(func(program string, args, env []string) (err error) {
		if os.Getuid() == 0 && (r.User.Uid != 0 || r.User.Gid != 0) {
			groups := make([]int, len(r.User.Groups))
			for i, gid := range r.User.Groups {
				groups[i] = int(gid)
			}
			if err := cmp.Or(syscall.Setgroups(groups), syscall.Setgid(int(r.User.Gid)), syscall.Setuid(int(r.User.Uid))); err != nil {
				return err
			}
		}
		if !r.Background {
			return syscall.Exec(program, args, env)
		}
		_, err = syscall.ForkExec(program, args, &syscall.ProcAttr{Env: env, Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Setsid: true}})
		return err
	})
}
