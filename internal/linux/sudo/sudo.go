package sudo

import (
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/passwd"
)

// Invoked reports whether the process must call Main and nothing else.
func Invoked() bool {
	return os.Geteuid() != os.Getuid() || links[path.Base(os.Args[0])] != ""
}

// Main returns the exit status.
func Main() int {
	name, c := path.Base(os.Args[0]), ReadConfig()
	if os.Geteuid() != os.Getuid() {
		_ = os.Unsetenv("GOTRACEBACK") // the runtime sets it in a set-uid program
	}
	if c.NoNewPrivileges && os.Getuid() != 0 {
		fmt.Fprintf(os.Stderr, "%s: the \"no new privileges\" flag is set; run the command as the user root\n", name)
		return 1
	}
	var r *request
	var err error
	switch {
	case c.OneID && name == "su":
		r, err = su(os.Args[1:])
	case c.OneID && name == "gosu":
		r, err = gosu(os.Args[1:])
	default:
		name = "sudo"
		r, err = c.sudo(os.Args[1:])
	}
	if err != nil {
		execOriginal(name)
	}
	status := 0
	if r != nil {
		status, err = r.run(c)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
		return 1
	}
	return status
}

// execOriginal lets the image's program take over, with the caller's rights. It returns if it cannot.
func execOriginal(name string) {
	if program := original(name); program != "" && syscall.Seteuid(os.Getuid()) == nil {
		_ = syscall.Exec(program, os.Args, os.Environ())
	}
}

// sudo returns no request if there is nothing to run.
func (c Config) sudo(args []string) (*request, error) {
	if err := c.admit(); err != nil {
		return nil, err
	}
	o, err := parseOptions(args)
	if err != nil {
		return nil, err
	}
	runs := len(o.command) > 0 || o.has("is")
	switch {
	case o.has("hV"):
		fmt.Println("Skerry's sudo for instances\n" + usage)
		return nil, nil
	case !runs && o.has("l"):
		fmt.Println("You may run the following commands:\n    (ALL : ALL) NOPASSWD: ALL")
		return nil, nil
	case !runs && o.has("vkK"):
		return nil, nil
	case !runs || o.has("vK") || o.has("i") && o.has("s"):
		return nil, errors.New(usage)
	}
	r, err := newRequest(o)
	if err == nil && o.has("l") {
		return nil, r.print()
	}
	return r, err
}

// admit refuses a call that is not this sudo's to serve.
func (c Config) admit() error {
	switch {
	case c.OneID, c.Owner.IsCaller(): // it is root under another number
		return nil
	case originalWorks():
		return errors.New("the image's sudo cannot be executed")
	case os.Getuid() == 0:
		return nil
	case c.User == "":
		return errors.New("this sandbox has no sudo user; start an instance with --sudo-user")
	}
	if allowed, err := passwd.LookUp(c.User); err != nil || int(allowed.UID) != os.Getuid() {
		return fmt.Errorf("only the user %s may use sudo in this instance", c.User)
	}
	if os.Geteuid() != 0 {
		return errors.New(`a debugger or the "no new privileges" flag keeps sudo from becoming root; run the command as the user root`)
	}
	return nil
}

// originalWorks reports whether the image's sudo can become root, and reads the sudo user's rule.
func originalWorks() bool {
	var file unix.Stat_t
	var mount unix.Statfs_t
	program := original("sudo")
	if unix.Stat(program, &file) != nil || unix.Statfs(program, &mount) != nil {
		return false
	}
	return file.Uid == 0 && file.Mode&unix.S_ISUID != 0 && mount.Flags&unix.ST_NOSUID == 0 &&
		strings.Contains(passwd.ReadText("/etc/sudoers"), "includedir /etc/sudoers.d")
}
