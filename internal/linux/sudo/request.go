package sudo

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/passwd"
)

// securePath replaces the caller's PATH.
const securePath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// kept reports whether a variable is not reset. Those that lead to the gateway and its CA are not.
func kept(name string) bool {
	return slices.Contains(keptVariables, name) || strings.HasPrefix(name, "LC_") || strings.HasPrefix(os.Getenv(name), "/.skerry/")
}

var keptVariables = strings.Fields(`TERM COLORTERM LS_COLORS PS1 PS2 LANG LANGUAGE TZ DISPLAY HOSTNAME
	http_proxy HTTP_PROXY https_proxy HTTPS_PROXY all_proxy ALL_PROXY no_proxy NO_PROXY NODE_USE_ENV_PROXY`)

// request is a program to run as a user.
type request struct {
	program string
	args    []string
	env     map[string]string
	user    passwd.Account
	// login starts in the user's home, and background returns without waiting.
	login, background bool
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
	unix.Umask(unix.Umask(0) | 0o022)
	r := &request{user: target, login: o.has("i"), background: o.has("b")}
	switch {
	case o.has("i"):
		r.program = cmp.Or(target.Shell, "/bin/sh")
		r.args = shellArgs("-"+path.Base(r.program), o.command)
	case o.has("s"):
		r.program = cmp.Or(os.Getenv("SHELL"), caller.Shell, "/bin/sh")
		r.args = shellArgs(r.program, o.command)
	default:
		r.program, r.args = o.command[0], o.command
	}
	r.setEnvironment(o, caller)
	return r, nil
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

func (r *request) setEnvironment(o options, caller passwd.Account) {
	env := map[string]string{"HOME": r.user.Home, "SHELL": cmp.Or(r.user.Shell, "/bin/sh")}
	r.env = env
	r.take(os.Environ(), func(name string) bool {
		return kept(name) || o.has("E") && !o.has("i") && (name != "HOME" || !o.has("H"))
	})
	command := strings.Join(r.args, " ")
	env["PATH"], env["USER"], env["LOGNAME"], env["SUDO_COMMAND"] = securePath, r.user.Name, r.user.Name, command[:min(len(command), 4096)]
	env["SUDO_USER"], env["SUDO_HOME"], env["SUDO_UID"], env["SUDO_GID"] = caller.Name, caller.Home, strconv.Itoa(os.Getuid()), strconv.Itoa(os.Getgid())
	r.take(os.Environ(), func(name string) bool { return slices.Contains(o.preserve, name) })
	r.take(o.set, func(string) bool { return true })
}

// take adds the wanted ones of some NAME=VALUE pairs.
func (r *request) take(pairs []string, wanted func(name string) bool) {
	for _, pair := range pairs {
		if name, value, _ := strings.Cut(pair, "="); wanted(name) {
			r.env[name] = value
		}
	}
}

func (r *request) environ() (pairs []string) {
	for name, value := range r.env {
		pairs = append(pairs, name+"="+value)
	}
	slices.Sort(pairs)
	return pairs
}

// lookPath searches the PATH that the program gets, and then securePath.
func (r *request) lookPath() (string, error) {
	if strings.Contains(r.program, "/") {
		return r.program, nil
	}
	for dir := range strings.SplitSeq(r.env["PATH"]+":"+securePath, ":") {
		if info, err := os.Stat(dir + "/" + r.program); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return dir + "/" + r.program, nil
		}
	}
	return "", fmt.Errorf("%s: command not found", r.program)
}

func (r *request) print() error {
	program, err := r.lookPath()
	if err == nil {
		fmt.Println(strings.Join(append([]string{program}, r.args[1:]...), " "))
	}
	return err
}
