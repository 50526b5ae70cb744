package sandboxinit

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/internal/linux/passwd"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// inherit fills in what a session's command leaves to its instance's.
func inherit(c, instance wire.Command) wire.Command {
	if !path.IsAbs(c.Cwd) && !wire.InHome(c.Cwd) {
		c.Cwd = path.Join(instance.Cwd, c.Cwd)
	}
	c.User, c.Env, c.KeepGroups = cmp.Or(c.User, instance.User), slices.Concat(instance.Env, c.Env), instance.KeepGroups
	c.RootKeepsGroups, c.OwnerGroups = instance.RootKeepsGroups, instance.OwnerGroups
	if !c.NoProfile {
		c.Profile = instance.Profile
	}
	return c
}

// planCommand looks up the user and the program. Init's own variables are the secrets.
func planCommand(c wire.Command, limits []wire.Rlimit, aliases *aliases) (*leaderPlan, error) {
	user, err := findUser(c.User)
	if err != nil {
		return nil, err
	}
	if err := user.AddGroups(c.Profile.Groups); err != nil {
		return nil, refusal(exitcause.BadUser, err)
	}
	root := os.Getuid() == 0
	if !root && int(user.UID) != os.Getuid() {
		return nil, refusal(exitcause.BadUser, errors.New("an instance without an image has only the user agent; start one from an image to be root or another user"))
	}
	asOwner := runsAsOwner(aliases.config.Owner, user, c.User)
	alias, err := aliases.prepare(user, asOwner)
	if err != nil {
		return nil, err
	}
	if wire.InHome(c.Cwd) {
		c.Cwd = path.Join(user.Home, c.Cwd[1:])
	}
	env, search := commandEnv(c, user)
	paths := wire.LookPath(c.Args[0], search)
	if c.Shell {
		paths = append(paths, "/bin/"+c.Args[0])
		if !slices.ContainsFunc(paths, func(p string) bool { return unix.Access(p, unix.X_OK) == nil }) {
			c.Args[0], paths = "sh", append(wire.LookPath("sh", search), "/bin/sh")
		}
	}
	plan, err := newLeaderPlan(paths, c.Args, env, limits)
	if err != nil {
		return nil, err
	}
	plan.addUlimits(c.Profile.Ulimits)
	if alias != nil {
		plan.alias, plan.aliasFD = alias, alias.Fd()
	}
	plan.dirName = c.Cwd
	if plan.dir, err = unix.BytePtrFromString(c.Cwd); err != nil {
		return nil, &wire.StartFailure{Errno: syscall.EINVAL, What: "working directory"}
	}
	if root { // the kernel drops the capabilities with the change to another user
		plan.caps.needed, plan.user = false, &user
		plan.withheld.mask = c.Profile.DropCapabilities
		if c.RootKeepsGroups && (user.UID == 0 || asOwner) {
			user.Groups = withHostGroups(user.Groups, nil)
		} else if c.KeepGroups {
			user.Groups = withHostGroups(user.Groups, c.OwnerGroups)
		}
		if aliases.config.Owner != nil {
			plan.withheld.mask |= 1 << unix.CAP_SYS_PTRACE // init has it for package bindowner
		}
		plan.idTag = ownerTag(aliases.config.Owner, user)
		if asOwner {
			plan.owner = newOwnerPlan(aliases.config.Owner, c.Profile.DropCapabilities)
		}
	}
	return plan, nil
}

// commandEnv also returns PATH.
func commandEnv(c wire.Command, user passwd.Account) (env []string, search string) {
	own := []string{"HOME=" + user.Home}
	if c.Profile.DockerDefaults {
		return mergeEnv(own, c.Env, os.Environ())
	}
	// Without SHELL, bash looks the user up again.
	own = append(own, "USER="+user.Name, "LOGNAME="+user.Name, "SHELL="+cmp.Or(user.Shell, "/bin/sh"))
	return mergeEnv(own, c.Env, os.Environ(), []string{"PWD=" + c.Cwd})
}

// withHostGroups adds init's groups. It returns nil, which keeps only those, if one of them is not
// mapped and so cannot be set again.
func withHostGroups(groups, except []uint32) []uint32 {
	const unmapped = 65534
	own, err := unix.Getgroups()
	if err != nil || slices.Contains(own, unmapped) {
		return nil
	}
	for _, gid := range own {
		if !slices.Contains(except, uint32(gid)) {
			groups = append(groups, uint32(gid))
		}
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

func findUser(spec string) (passwd.Account, error) {
	user, err := passwd.LookUp(spec)
	if err != nil {
		return user, refusal(exitcause.BadUser, err)
	}
	return user, nil
}

// mergeEnv lets later pairs replace earlier ones, and also returns PATH.
func mergeEnv(lists ...[]string) (env []string, search string) {
	index := map[string]int{}
	for _, pair := range slices.Concat(lists...) {
		name, value, _ := strings.Cut(pair, "=")
		if i, seen := index[name]; seen {
			env[i] = pair
		} else {
			index[name], env = len(env), append(env, pair)
		}
		if name == "PATH" {
			search = value
		}
	}
	return env, search
}

// refusal is a failure whose text is complete without an error number.
func refusal(cause exitcause.Cause, err error) error {
	f := &wire.StartFailure{What: err.Error(), Cause: cause}
	if unknown, ok := errors.AsType[*passwd.UnknownError](err); ok {
		f.Unknown = exitcause.UnknownAccount{User: unknown.User, Group: unknown.Group}
	}
	return f
}

// explain replaces the failures that a command's own settings caused.
func (p *leaderPlan) explain(stage uint32, errno syscall.Errno) error {
	switch {
	case stage == stageChdir && errno == syscall.EACCES && p.user != nil && p.user.UID != 0:
		return refusal(exitcause.BadDirectory, fmt.Errorf("cannot change to the directory %.1000q: %w; run the command as root, or in another directory", p.dirName, errno))
	case stage == stageChdir && p.dir != nil:
		return refusal(exitcause.BadDirectory, fmt.Errorf("cannot change to the directory %.1000q: %w", p.dirName, errno))
	case stage == stageUser:
		return refusal(exitcause.BadUser, fmt.Errorf("cannot change to user %d and group %d: %w", p.user.UID, p.user.GID, errno))
	}
	return nil
}
