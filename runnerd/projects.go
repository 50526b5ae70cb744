package runnerd

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"skerry.internal/config"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/launch"
)

// Project is the host identity of a project's commands; see docs/guides/volumes.md#run-a-projects-commands-as-a-host-user.
type Project struct {
	// Name or UID of the user that runs the commands and owns their files. Empty keeps one UID per agent.
	User string `yaml:"user"`
	// Name or GID of the primary group. Empty means that of the user.
	Group string `yaml:"group"`
	// Names or GIDs of supplementary groups. The user's own memberships are not added.
	Groups []string `yaml:"groups"`
}

func (c Config) accounts(ctx context.Context) (launch.Accounts, error) {
	all := launch.Accounts{}
	for name, p := range c.Projects {
		field := "projects." + name
		if !namePattern.MatchString(name) {
			return nil, &config.FieldError{Field: field, Problem: "is not a project name", Remedy: nameRemedy}
		}
		var err error
		if all[name], err = p.resolve(ctx, field, c.AgentUIDs); err != nil {
			return nil, err
		}
	}
	if len(all) > 0 && os.Geteuid() != 0 {
		return nil, &config.FieldError{Field: "projects", Problem: "needs a daemon that runs as root", Remedy: "remove it; commands then have the daemon's user and groups"}
	}
	return all, nil
}

// hostOwner returns the user of an agent's commands on a root daemon.
func (d *Daemon) hostOwner(ctx context.Context, agent, project string) (*skerryv1.HostOwner, error) {
	if uid := d.host.Accounts[project].UID; uid != 0 {
		return &skerryv1.HostOwner{Uid: uint32(uid)}, nil
	}
	uids := d.agentUIDs()
	if uids.Count == 0 {
		return &skerryv1.HostOwner{OfAgent: true, Local: true}, nil
	}
	uid, assigned, err := uids.Of(ctx, agent)
	return &skerryv1.HostOwner{Uid: uid, OfAgent: true, Local: !assigned}, err
}

func (p Project) resolve(ctx context.Context, field string, reserved UIDs) (launch.Account, error) {
	var errs []error
	id := func(key, database, name string) int {
		n, err := hostID(ctx, database, name, reserved)
		if err != nil {
			errs = append(errs, &config.FieldError{Field: field + key, Problem: err.Error(), Remedy: "use the name or number of an unprivileged account or group"})
		}
		return n
	}
	var a launch.Account
	if p.User != "" {
		a.UID = id(".user", "passwd", p.User)
	}
	if a.UID != 0 && p.Group == "" {
		var err error
		if p.Group, err = getent(ctx, "passwd", p.User, 3); err != nil {
			return a, &config.FieldError{Field: field + ".group", Problem: "is empty, and " + err.Error(), Remedy: "set the primary group"}
		}
	}
	if p.Group != "" {
		a.GID = id(".group", "group", p.Group)
	}
	for _, group := range p.Groups {
		a.Groups = append(a.Groups, id(".groups", "group", group))
	}
	return a, errors.Join(errs...)
}

func hostID(ctx context.Context, database, name string, reserved UIDs) (int, error) {
	id, err := strconv.Atoi(name)
	if err != nil {
		var number string
		if number, err = getent(ctx, database, name, 2); err == nil {
			id, err = strconv.Atoi(number)
		}
	}
	switch {
	case err != nil:
		return 0, err
	case id <= 0 || id >= math.MaxUint32:
		return 0, fmt.Errorf("%q is root or out of range", name)
	case id >= int(reserved.First) && id < int(reserved.First)+int(reserved.Count):
		return 0, fmt.Errorf("%q is within agent_uids", name)
	}
	return id, nil
}

// getent returns one column of an entry. Unlike os/user in a static binary, it
// also finds LDAP and SSSD accounts.
func getent(ctx context.Context, database, key string, column int) (string, error) {
	out, err := exec.CommandContext(ctx, "getent", "--", database, key).Output()
	if errors.Is(err, exec.ErrNotFound) {
		return "", err
	}
	if columns := strings.Split(string(out), ":"); err == nil && column < len(columns) {
		return columns[column], nil
	}
	return "", fmt.Errorf("the host's %s database has no %q", database, key)
}
