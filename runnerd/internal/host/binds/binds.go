// Package binds decides whether an instance may mount paths of the host. Package hostbind has the design.
//
// A root daemon gives each Unix user 65,536 host ids for the other users of that user's containers. It
// assigns them from binds.first_id, in the order in which bind-users.json in the data directory lists the
// users.
package binds

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"connectrpc.com/connect"

	"skerry.internal/internal/linux/hostbind"
	"skerry.internal/proto/problem"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

const grantField = "spec.bindGrant"

// Settings are the operator's.
type Settings struct {
	// Trees has the directories in which sources must be. Without any, all binds are refused.
	Trees   []string
	Private hostbind.Private
	// Volumes are the writable ones, where an agent could forge a grant.
	Volumes []string
	// FirstID starts IDCount ids that are free. It is 0 if the runner has none.
	FirstID int
	// Account is that of the Request's project.
	Account Account
}

// Request is an instance's. It is checked again at each start.
type Request struct {
	Agent string `json:"agent"`
	Key   string `json:"key"`
	Grant string `json:"grant"`
	// Project is the agent's.
	Project string `json:"project,omitempty"`
	// Mounts have the caller's path as Dir, and their field as Label.
	Mounts []supervisor.Scratch `json:"mounts"`
}

// Plan is what a sandbox needs for a Request.
type Plan struct {
	User   sandbox.BindUser
	Mounts []supervisor.Scratch
}

// NeedsUser reports whether any mount gives the sandbox the rights of User.
func (p Plan) NeedsUser() bool {
	return slices.ContainsFunc(p.Mounts, func(m supervisor.Scratch) bool { return !m.Host.Unmapped })
}

// Resolver is safe for concurrent use.
type Resolver struct {
	users   users
	matches matches
	mapper  mapper
}

// New keeps the users' ranges of ids in a file.
func New(file string) *Resolver { return &Resolver{users: users{file: file}} }

// Resolve returns a *problem.Error for a refusal. With the reason Unsupported, another runner or a copy may work.
func (r *Resolver) Resolve(ctx context.Context, s Settings, q Request) (Plan, error) {
	var plan Plan
	done := make(chan error, 1)
	go func() { done <- r.resolve(ctx, s, q, &plan) }() // a network file system can hang
	select {
	case err := <-done:
		return plan, err
	case <-ctx.Done():
		return Plan{}, ctx.Err()
	}
}

func (r *Resolver) resolve(ctx context.Context, s Settings, q Request, plan *Plan) error {
	name, ok := hostbind.ParseName(q.Grant)
	switch {
	case !ok:
		return problem.Invalid(grantField, "use the Docker listener, or mount a volume", "a token alone cannot mount a path of the host")
	case len(s.Trees) == 0:
		return unsupported(grantField, "ask its operator to set binds.trees", "the runner allows no bind mounts")
	case !isRoot() && name.UID != os.Getuid():
		return unsupported(grantField, "use your own runner or pool", "the runner belongs to another Unix user")
	}
	user, err := r.users.find(ctx, name.UID)
	if err != nil {
		return err
	}
	grant, err := user.readGrant(s, name, q)
	if err != nil {
		return err
	}
	own, err := hostbind.PrivateOf(user.UID, user.home)
	if closed, ok := errors.AsType[*hostbind.ClosedError](err); ok {
		return problem.Invalid(grantField, "open that directory with chmod u+rwx", "nothing can be mounted, because %v", closed)
	}
	if err != nil {
		return unavailable(grantField, err)
	}
	s.Private = slices.Concat(s.Private, grant.Private, own)
	for _, m := range q.Mounts {
		if err := (source{r, s, user, &m}).resolve(ctx, grant); err != nil {
			return err
		}
		plan.Mounts = append(plan.Mounts, m)
	}
	plan.User = user.BindUser
	if isRoot() && user.UID != 0 && plan.NeedsUser() {
		plan.User.FirstID, err = r.users.firstID(user.UID, s.FirstID)
	}
	return err
}

// readGrant also sets the user's primary group.
func (u *user) readGrant(s Settings, name hostbind.Name, q Request) (grant hostbind.Grant, _ error) {
	for _, dir := range hostbind.Dirs(u.UID, u.home) {
		var group hostbind.Group
		err := u.do(func() (err error) {
			forgeable, err := hostbind.Within(dir, s.Volumes...)
			if err != nil {
				return err
			}
			if forgeable {
				return os.ErrPermission
			}
			grant, group, err = name.Read(dir)
			return err
		})
		if err != nil && !isAbsent(err) {
			return grant, unavailable(grantField, err)
		}
		if err == nil && grant.Agent == q.Agent && grant.Key == q.Key && q.Key != "" && (group.ID >= 0 || !isRoot()) {
			u.setGroup(u.primaryGroup(group))
			return grant, nil
		}
	}
	return grant, unsupported(grantField, "run the listener on the runner's host, or on one with the same home directory, which must not be in a writable volume",
		"the runner finds no proof of the listener's Unix user")
}

// primaryGroup checks a group that is not proven against the user database. That lists the primary group first.
func (u *user) primaryGroup(claimed hostbind.Group) int {
	switch {
	case claimed.Proven, u.UID == 0, slices.Contains(u.Groups, claimed.ID):
		return claimed.ID
	case len(u.Groups) > 0:
		return u.Groups[0]
	}
	return noGroup
}

func isRoot() bool { return os.Getuid() == 0 }

// isAbsent excludes the failures that may pass, which must not turn a mount into a copy.
func isAbsent(err error) bool {
	return errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP)
}

func unsupported(field, remedy, format string, args ...any) error {
	e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, remedy, format, args...)
	e.Field = field
	return e
}

func unavailable(field string, cause error) error {
	errno, ok := errors.AsType[syscall.Errno](cause)
	if !ok {
		return fmt.Errorf("check %s: %w", field, cause)
	}
	e := problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "repeat the call", "the runner cannot check it now: %v", errno).Retry()
	e.Field = field
	return e
}
