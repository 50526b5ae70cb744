package sudo

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"skerry.internal/internal/linux/passwd"
)

// suOptions is a command line of su.
type suOptions struct {
	login, preserve bool
	shell           string
	// command is empty, or -c and its value. operands are the user and further arguments of the shell.
	command, operands []string
}

// parseSu knows the common options, which may follow the user.
func parseSu(args []string) (o suOptions, err error) {
	for len(args) > 0 {
		arg := args[0]
		args = args[1:]
		if name, value, ok := strings.Cut(arg, "="); ok && (name == "--command" || name == "--shell") {
			arg, args = name, append([]string{value}, args...)
		}
		switch {
		case arg == "--":
			o.operands = append(o.operands, args...)
			return o, nil
		case arg == "-" || arg == "-l" || arg == "--login":
			o.login = true
		case arg == "-m" || arg == "-p" || arg == "--preserve-environment":
			o.preserve = true
		case arg == "-lc":
			args = append([]string{"-l", "-c"}, args...)
		case len(args) > 0 && (arg == "-c" || arg == "--command"):
			o.command, args = []string{"-c", args[0]}, args[1:]
		case len(args) > 0 && (arg == "-s" || arg == "--shell"):
			o.shell, args = args[0], args[1:]
		case strings.HasPrefix(arg, "-"):
			return o, fmt.Errorf("the option %s is not supported with one id", arg)
		default:
			o.operands = append(o.operands, arg)
		}
	}
	return o, nil
}

func su(args []string) (*request, error) {
	o, err := parseSu(args)
	if err != nil {
		return nil, err
	}
	if len(o.operands) == 0 {
		o.operands = []string{"root"}
	}
	user, err := passwd.LookUp(o.operands[0])
	if err != nil {
		return nil, err
	}
	preserve := o.preserve && !o.login
	if preserve {
		o.shell = cmp.Or(o.shell, os.Getenv("SHELL"))
	}
	r := &request{program: cmp.Or(o.shell, user.Shell, "/bin/sh"), user: user, login: o.login, env: map[string]string{}}
	r.args = slices.Concat([]string{path.Base(r.program)}, o.command, o.operands[1:])
	r.take(os.Environ(), func(name string) bool { return !o.login || kept(name) })
	if o.login {
		r.args[0], r.env["PATH"] = "-"+r.args[0], securePath
	}
	if !preserve {
		r.env["HOME"], r.env["SHELL"], r.env["USER"], r.env["LOGNAME"] = user.Home, r.program, user.Name, user.Name
	}
	return r, nil
}

func gosu(args []string) (*request, error) {
	if len(args) < 2 {
		return nil, errors.New("usage: gosu USER[:GROUP] COMMAND [ARG...]")
	}
	user, err := passwd.LookUp(args[0])
	if err != nil {
		return nil, err
	}
	r := &request{program: args[1], args: args[1:], user: user, env: map[string]string{"HOME": user.Home}}
	r.take(os.Environ(), func(name string) bool { return name != "HOME" })
	return r, nil
}
