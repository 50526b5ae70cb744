package recipes

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// startKey is the idempotency key of a rerun's one execution.
const startKey = "rerun"

// requestOf turns a recipe back into the request that started it.
func requestOf(r *skerryv1.Recipe, ask *skerryv1.RerunArtifactRequest) *skerryv1.HeldRequest {
	c, o := r.GetCommand(), optionsOf(r, ask)
	if argv := c.GetArgv(); len(argv) > 0 {
		return &skerryv1.HeldRequest{Request: &skerryv1.HeldRequest_Command{Command: &skerryv1.RunCommandRequest{Program: argv[0], Args: argv[1:], Options: o}}}
	}
	o.ShellMode = c.GetShellMode()
	shell := &skerryv1.RunShellRequest{Command: c.GetShell(), ScriptPath: c.GetScriptPath(), Arguments: c.GetArguments(), Options: o}
	return &skerryv1.HeldRequest{Request: &skerryv1.HeldRequest_Shell{Shell: shell}}
}

// optionsOf leaves out those that concern other commands of the workspace, which a fork does not have.
func optionsOf(r *skerryv1.Recipe, ask *skerryv1.RerunArtifactRequest) *skerryv1.RunOptions {
	c := r.GetCommand()
	o := &skerryv1.RunOptions{Background: true, IdempotencyKey: startKey, Cwd: c.GetCwd(), TimeoutS: c.GetTimeoutS(), Env: map[string]string{},
		Network: networkOf(r, ask), Image: cmp.Or(r.GetImageId(), c.GetImage()), EnvironmentId: r.GetEnvironment().GetEnvironmentId(),
		Cpus: c.GetCpus(), Memory: number(c.GetMemoryBytes(), ""), Shm: number(c.GetShmBytes(), ""), Grace: number(uint64(c.GetGraceS()), "s"),
		Volumes: c.GetVolumes(), Nodes: c.GetNodes(), RankTable: c.GetRankTable(), RequireTier: c.GetRequireTier(), SkillsArtifact: c.GetSkillsArtifact(),
		ReadOnlyVolumes: len(c.GetVolumes()) > 0 && !ask.GetWritableVolumes()}
	if o.Network == c.GetNetwork() {
		o.NetworkFilter = c.GetNetworkFilter()
	}
	if c.GetPersistentHome() { // an ordinary HOME may be too small for the command
		o.PersistentHome = new(true)
	}
	if r.GetEnvironmentByName() {
		o.EnvironmentId = r.GetEnvironment().GetName()
	}
	if devices := r.GetDevices(); len(devices) > 0 {
		o.Npu, o.NpuKind = uint32(len(devices)), devices[0].GetKind()
	}
	for name, value := range c.GetEnv() {
		o.Env[name] = value
		if _, replaced := ask.GetEnv()[name]; !replaced {
			o.RecordEnv = append(o.RecordEnv, name)
		}
	}
	slices.Sort(o.RecordEnv)
	maps.Copy(o.Env, ask.GetEnv())
	return o
}

func networkOf(r *skerryv1.Recipe, ask *skerryv1.RerunArtifactRequest) string {
	return cmp.Or(ask.GetNetwork(), r.GetCommand().GetNetwork(), skerryv1.NetworkNone)
}

// number returns "" for 0, which means the default.
func number(n uint64, unit string) string {
	if n == 0 {
		return ""
	}
	return strconv.FormatUint(n, 10) + unit
}
