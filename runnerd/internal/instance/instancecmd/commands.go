package instancecmd

import (
	"context"
	"slices"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/supervised"
)

// Of returns an instance's commands that have not ended.
func Of(all *live.Set, instance string) []*live.Execution {
	return all.Where(func(x *live.Execution) bool { return instance != "" && instanceOf(x) == instance })
}

func instanceOf(x *live.Execution) string {
	if x.Launch.Instance == nil {
		return ""
	}
	return x.Launch.Instance.ID
}

// secondSandboxes returns the commands that have the instance's root mounted.
func secondSandboxes(all *live.Set, instance string) []*live.Execution {
	return slices.DeleteFunc(Of(all, instance), func(x *live.Execution) bool { return x.Plan.Served || !x.Started() })
}

// DeviceCommand returns a command that runs in a second sandbox of the instance, or "".
func DeviceCommand(all *live.Set, instance string) string {
	if found := secondSandboxes(all, instance); len(found) > 0 {
		return found[0].ID
	}
	return ""
}

// WithDevices returns the set of instances that have a command with devices.
func WithDevices(all *live.Set) map[string]bool {
	instances := map[string]bool{}
	for _, x := range all.All() {
		if id := instanceOf(x); id != "" && !x.Plan.Served {
			instances[id] = true
		}
	}
	return instances
}

// KillSecondSandboxes ends their grace time.
func KillSecondSandboxes(ctx context.Context, all *live.Set, instance, reason string) {
	stop := stopped(reason)
	stop.Kill = true
	live.StopEach(ctx, secondSandboxes(all, instance), stop)
}

func stopped(reason string) supervised.Stop {
	return supervised.Stop{Reason: "the instance stopped: " + reason, Cause: exitcause.InstanceStopped}
}

// End cancels the commands of an instance that has stopped, and waits until no sandbox has its root.
func End(ctx context.Context, all *live.Set, instance, reason string) error {
	live.StopEach(ctx, Of(all, instance), stopped(reason))
	for _, x := range secondSandboxes(all, instance) {
		if _, err := x.Process.Handle().Wait(ctx); err != nil && ctx.Err() != nil {
			return err
		}
	}
	return nil
}
