package sudo

import (
	"fmt"
	"strings"
)

const usage = `usage: sudo [-bEHknS] [-u USER] [-g GROUP] [--preserve-env=LIST] [NAME=VALUE] [-i | -s] [--] [COMMAND [ARG...]]
       sudo -l [COMMAND] | -v | -k | -K | -V`

// options is a command line.
type options struct {
	// flags has the short form of each option that was given.
	flags       string
	user, group string
	// preserve has names of variables, and set has NAME=VALUE.
	preserve, set []string
	command       []string
}

func (o *options) has(flags string) bool { return strings.ContainsAny(o.flags, flags) }

// -A, -n, -p and -S are about the password, which is never asked for.
const plainFlags, valueFlags = "AbEHhiKklnSsVv", "gpu"

var longFlags = map[string]string{
	"askpass": "A", "background": "b", "preserve-env": "E", "group": "g", "set-home": "H", "help": "h", "login": "i", "remove-timestamp": "K", "reset-timestamp": "k",
	"list": "l", "non-interactive": "n", "prompt": "p", "stdin": "S", "shell": "s", "user": "u", "version": "V", "validate": "v",
}

func parseOptions(args []string) (o options, err error) {
	for len(args) > 0 && err == nil {
		arg := args[0]
		switch {
		case arg == "--":
			o.command = args[1:]
			return o, nil
		case strings.HasPrefix(arg, "--"):
			args, err = o.parseLong(arg[2:], args[1:])
		case len(arg) > 1 && arg[0] == '-':
			args, err = o.parseShort(arg[1:], args[1:])
		case strings.Index(arg, "=") > 0 && arg[0] != '/':
			o.set, args = append(o.set, arg), args[1:]
		default:
			o.command = args
			return o, nil
		}
	}
	return o, err
}

func (o *options) parseLong(arg string, rest []string) ([]string, error) {
	name, value, hasValue := strings.Cut(arg, "=")
	switch flag := longFlags[name]; {
	case flag == "E" && hasValue:
		o.preserve = append(o.preserve, strings.Split(value, ",")...)
		return rest, nil
	case flag == "" || hasValue && !strings.Contains(valueFlags, flag):
		return nil, unsupported("--" + arg)
	case hasValue:
		return o.parseShort(flag, append([]string{value}, rest...))
	default:
		return o.parseShort(flag, rest)
	}
}

func (o *options) parseShort(flags string, rest []string) ([]string, error) {
	for i, flag := range flags {
		if o.flags += string(flag); strings.ContainsRune(plainFlags, flag) {
			continue
		}
		if !strings.ContainsRune(valueFlags, flag) {
			return nil, unsupported("-" + string(flag))
		}
		value := flags[i+1:]
		if value == "" && len(rest) > 0 {
			value, rest = rest[0], rest[1:]
		}
		switch {
		case flag == 'p':
		case value == "":
			return nil, fmt.Errorf("-%c needs a value\n%s", flag, usage)
		case flag == 'u':
			o.user = strings.TrimPrefix(value, "#")
		default:
			o.group = strings.TrimPrefix(value, "#")
		}
		break
	}
	return rest, nil
}

func unsupported(flag string) error {
	return fmt.Errorf("the option %s is not supported by Skerry's sudo\n%s", flag, usage)
}
