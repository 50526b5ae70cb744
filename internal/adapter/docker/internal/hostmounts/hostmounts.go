// Package hostmounts asks runners to mount the sources of bind mounts, and decides when to copy them instead.
package hostmounts

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"

	"skerry.internal/internal/adapter/docker/internal/bindlinks"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/linux/hostbind"
	"skerry.internal/internal/linux/hostprobe"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Mode is the value of --binds.
type Mode string

// Auto mounts a source if the runner can, and otherwise copies it.
const (
	Auto  Mode = "auto"
	Mount Mode = "mount"
	Copy  Mode = "copy"
)

// ParseMode takes an empty text for Auto.
func ParseMode(text string) (Mode, error) {
	mode := cmp.Or(Mode(text), Auto)
	if !slices.Contains([]Mode{Auto, Mount, Copy}, mode) {
		return "", fmt.Errorf("--binds or SKERRY_DOCKER_BINDS: %.64q is not a mode; use auto, mount or copy", text)
	}
	return mode, nil
}

// Policy is one listener's. It is safe for concurrent use.
type Policy struct {
	Mode  Mode
	Agent string
	// Own are the listener's private paths.
	Own hostbind.Private
	Log *slog.Logger

	said sync.Map
}

// Private returns the paths that no container may get.
func (p *Policy) Private() (hostbind.Private, error) {
	paths, err := hostbind.PrivateOf(os.Getuid(), os.Getenv("HOME"))
	return slices.Concat(p.Own, paths), err
}

// GrantOf returns the name of a container's grant.
func GrantOf(container string) hostbind.Name { return hostbind.Name{UID: os.Getuid(), ID: container} }

// Refusal says why sources cannot be mounted.
type Refusal struct {
	// Mount is nil if it applies to all.
	Mount *skerryv1.InstanceMount
	Why   string
	// NoCopy says that a copy would fail too.
	NoCopy bool
}

func (r *Refusal) Error() string {
	if r.Mount == nil {
		return "bind mounts cannot be mounted: " + r.Why
	}
	return r.Mount.HostPath + " cannot be mounted: " + r.Why
}

// Allow writes a container's grant for the mounts that have a host path. Each start needs a new one.
func (p *Policy) Allow(container, key string, mounts []*skerryv1.InstanceMount) error {
	private, err := p.Private()
	if err != nil {
		return err
	}
	grant := hostbind.Grant{Agent: p.Agent, Key: key, Sources: map[string]hostbind.Source{}, Private: private}
	for _, m := range mounts {
		if m.HostPath == "" {
			continue
		}
		checked, err := bindlinks.Resolve(m.HostPath)
		if err != nil {
			return err
		}
		id, opened, err := identify(m.HostPath)
		if hostprobe.Inconclusive(err) {
			return fmt.Errorf("check the bind mount %s: %w", m.HostPath, err)
		}
		if err != nil {
			return &Refusal{Mount: m, Why: err.Error()}
		}
		if opened != checked.Path {
			return fmt.Errorf("the bind mount %s was changed during the start; try again", m.HostPath)
		}
		grant.Sources[m.HostPath] = hostbind.Source{Identity: id, Writable: !m.ReadOnly || grant.Sources[m.HostPath].Writable}
	}
	if err := GrantOf(container).Write(grant); err != nil {
		return fmt.Errorf("allow the bind mounts: %w; free some space there, or use skerry docker --binds copy", err)
	}
	return nil
}

func identify(name string) (_ hostbind.Identity, resolved string, _ error) {
	f, err := hostbind.Open(name)
	if err != nil {
		return hostbind.Identity{}, "", err
	}
	defer f.Close()
	return hostbind.Identify(f)
}

// RefusalOf returns nil unless a start with these mounts failed because one cannot be mounted there.
func RefusalOf(err error, mounts []*skerryv1.InstanceMount) *Refusal {
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		return refusal
	}
	p := problem.Of(err)
	if p == nil {
		return nil
	}
	unsupported, why := p.Reason == problem.Unsupported, strings.TrimPrefix(protocol.Message(err), p.Field+": ")
	for i, m := range mounts {
		switch field := fmt.Sprintf("spec.mounts[%d]", i); {
		case m.HostPath == "":
		case unsupported && p.Field == field+".hostPath":
			return &Refusal{Mount: m, Why: why}
		case unsupported && p.Field == "spec.bindGrant":
			return &Refusal{Why: why}
		case p.GetField() == field: // it found no source that it knows
			return &Refusal{Why: "the cluster is too old; ask its operator to upgrade it", NoCopy: true}
		}
	}
	return nil
}

// Say logs a decision once, with the first source that it applied to.
func (p *Policy) Say(decision, why, source string) {
	if _, again := p.said.LoadOrStore(decision+why, true); !again {
		p.Log.Info("bind mounts are "+decision, "because", why, "first", source)
	}
}
