package instancestate

import (
	"cmp"
	"maps"
	"path"

	"skerry.internal/internal/api/rootmode"
	"skerry.internal/internal/linux/instancefs"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/sandbox"
)

// Command makes l a command of the instance. The instance's init starts it, unless it has
// devices. It then gets the instance's settings, for a second sandbox.
func (r *Record) Command(l *live.Launch, user string) {
	own, in := &r.Launch, *r.Launch.Instance
	in.User = RealUser(&in, cmp.Or(user, in.User))
	in.OneID, in.HasEnvironment = r.Status.RootMode == rootmode.Single, own.Environment != ""
	l.Instance, l.Concurrent = &in, true
	l.Network, l.Direct, l.HostNetwork = own.Network, own.Direct, own.HostNetwork
	if l.Devices == nil {
		in.Sandbox = nil
		return
	}
	env := map[string]string{}
	maps.Copy(env, own.Env)
	maps.Copy(env, l.Env)
	l.Env, l.Environment, l.Attachments, l.NetworkFilter = env, own.Environment, own.Attachments, own.NetworkFilter
	if !path.IsAbs(l.Cwd) && !instancefs.InHome(l.Cwd) {
		l.Cwd = path.Join(own.Cwd, l.Cwd)
	}
}

// RealUser lets the sudo user's name stand for the only user of an instance without an image.
func RealUser(in *live.Instance, user string) string {
	if in.HostSystem && user != "" && user == in.Sandbox.SudoUser {
		return sandbox.UserName
	}
	return user
}
