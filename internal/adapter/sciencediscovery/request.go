package sciencediscovery

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/skillpack"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	maxCode   = 1 << 20
	maxOutput = 1 << 30
)

var idPattern = lazyre.New(`^[A-Za-z0-9_:.-]{1,160}$`)

var interpreters = map[string][]string{
	"shell":  {"/bin/bash", "--noprofile", "--norc", "-euo", "pipefail", "-s"},
	"python": {"python3", "-I", "-"},
	"r":      {"R", "--vanilla", "--slave"},
}

// request is the body of the three execution routes.
type request struct {
	ExecutionID, AgentID, RunnerWorkspaceKey                string
	Code, Language, KernelMode, Cwd                         string
	EnvironmentID, EnvironmentRevisionID, SkillPackagesRoot string
	ExecutionTimeoutMs, MaxOutputBytes, MaxWorkspaceBytes   uint64
	NPUDevices                                              []uint
	PermissionEpoch                                         epoch
}

type epoch struct {
	SessionID, EnvironmentRevisionID, NetworkPolicy string
	Mounts                                          []mount
	NetworkAccess                                   struct {
		Mode, Revision      string
		AllowedDomains      []string
		AllowPrivateNetwork bool
	}
}

type mount struct{ Source, Mode string }

func (e epoch) networkMode() string {
	if e.NetworkPolicy == "" || e.NetworkAccess.Mode != e.NetworkPolicy {
		return "none"
	}
	return e.NetworkPolicy
}

func (c Config) networkModes() []string {
	if c.Network == "" {
		return []string{"none"}
	}
	return []string{"none", "domain-allowlist", "open"}
}

func (r request) check(cfg Config) error {
	switch e := r.PermissionEpoch; {
	case r.KernelMode != "" && r.KernelMode != "ephemeral":
		return errors.New("kernelMode: persistent runtimes are no longer supported")
	case !idPattern.MatchString(r.ExecutionID):
		return errors.New("executionId: must have 1 to 160 of A-Z a-z 0-9 _ : . -")
	case r.AgentID == "" || e.SessionID == "":
		return errors.New("agentId and permissionEpoch.sessionId are required")
	case strings.TrimSpace(r.Code) == "":
		return errors.New("code: is blank")
	case len(r.Code) > maxCode:
		return errors.New("code: exceeds 1 MiB; upload it as a file")
	case interpreters[r.Language] == nil:
		return errors.New("language: must be python or r")
	case r.Cwd != "" && (path.IsAbs(r.Cwd) || slices.Contains(strings.Split(r.Cwd, "/"), "..")):
		return errors.New("cwd: must be a relative directory in the workspace")
	case !slices.Equal(e.Mounts, []mount{{"workspace", "read-write"}}):
		return errors.New("permissionEpoch.mounts: must be exactly one read-write workspace")
	case !slices.Contains(cfg.networkModes(), e.networkMode()):
		return fmt.Errorf("permissionEpoch.networkPolicy: %.64q is not available; see the listener's --network", e.NetworkPolicy)
	}
	return checkKey(r.RunnerWorkspaceKey)
}

// command translates the request, except for its environment.
func (r request) command(cfg Config) *skerryv1.RunCommandRequest {
	timeout := uint64(cfg.Timeout.Milliseconds())
	timeout = min(timeout, cmp.Or(r.ExecutionTimeoutMs, timeout))
	o := &skerryv1.RunOptions{Background: true, KillOnExit: true, IdempotencyKey: rand.Text(), Cwd: r.Cwd, Stdin: []byte(r.Code), Env: r.variables(), Network: skerryv1.NetworkNone,
		TimeoutS: uint32((timeout + 999) / 1000), SkillsArtifact: r.SkillPackagesRoot, Npu: uint32(len(slices.Compact(slices.Sorted(slices.Values(r.NPUDevices)))))}
	switch access := r.PermissionEpoch.NetworkAccess; r.PermissionEpoch.networkMode() {
	case "domain-allowlist":
		o.Network, o.NetworkFilter = cfg.Network, &skerryv1.NetworkFilter{Hosts: access.AllowedDomains, Addresses: access.AllowPrivateNetwork}
	case "open":
		o.Network = cfg.Network
	}
	argv := interpreters[r.Language]
	return &skerryv1.RunCommandRequest{Program: argv[0], Args: argv[1:], Options: o}
}

func (r request) variables() map[string]string {
	env := map[string]string{"HOME": "/tmp"}
	if r.SkillPackagesRoot != "" {
		env[skillpack.DirVariable] = skillpack.Dir
	}
	return env
}
