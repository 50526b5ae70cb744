package shim

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// maxHostPorts keeps init's configuration within one message. At further ports, a server in the instance comes first.
const maxHostPorts = 32

// configFor is the same however init and shim meet.
func configFor(s *wire.Spec) wire.InitConfig {
	c := wire.InitConfig{Drain: s.Drain, Limits: rlimits(s), Forward: s.Forward, Secrets: len(s.Secrets), Input: s.Input, Scope: s.ScopeSockets}
	if s.Join != "" {
		c.Forward = nil
	}
	if s.Link != nil {
		c.Link, c.Group = true, s.Link.Member.Number != 0
		for _, listed := range s.Link.Listed {
			if s.Serve && listed.Addr().IsLoopback() && len(c.HostPorts) < maxHostPorts {
				c.HostPorts = append(c.HostPorts, int(listed.Port()))
			}
		}
	}
	if s.SharedProcs > 0 {
		c.Threads = int(processLimit(s))
	}
	return c
}

// rlimits of the leader. Processes are limited here only where no cgroup
// does it, since that limit counts per user.
func rlimits(s *wire.Spec) []wire.Rlimit {
	limits := []wire.Rlimit{{Resource: unix.RLIMIT_CORE, Value: s.Limits.Core}}
	add := func(resource int, v uint64) {
		if v > 0 {
			limits = append(limits, wire.Rlimit{Resource: resource, Value: v})
		}
	}
	add(unix.RLIMIT_NOFILE, s.Limits.NoFile)
	add(unix.RLIMIT_FSIZE, s.Limits.FileSize)
	if !limitedByCgroup(s, "pids") {
		add(unix.RLIMIT_NPROC, max(processLimit(s), s.SharedProcs))
	}
	return limits
}

// processLimit is the lower of the sandbox's limit and its profile's.
func processLimit(s *wire.Spec) uint64 {
	if s.Command == nil || s.Command.Profile.MaxProcesses == 0 {
		return s.Limits.MaxProcs
	}
	own := s.Command.Profile.ProcessLimit()
	return min(own, cmp.Or(s.Limits.MaxProcs, own))
}

func limitedByCgroup(s *wire.Spec, controller string) bool {
	return slices.ContainsFunc(s.Cgroups, func(c wire.CgroupDir) bool { return slices.Contains(c.Controllers, controller) })
}

// sendSecrets reads all values and puts them into the control socket.
func sendSecrets(control int, secrets []wire.Secret) error {
	return eachSecret(secrets, func(s wire.Secret, value []byte) error { return wire.Send(control, wire.EncodeSecret(s, value)) })
}

func eachSecret(secrets []wire.Secret, use func(s wire.Secret, value []byte) error) error {
	total := 0
	for _, s := range secrets {
		value, err := readSecret(s)
		if err != nil {
			return fmt.Errorf("secret %s: %w", wire.SecretName(s), err)
		}
		if total += len(value); total > wire.MaxSecretsBytes {
			return fmt.Errorf("secret %s: all secrets together are over %d bytes", wire.SecretName(s), wire.MaxSecretsBytes)
		}
		if err := use(s, value); err != nil {
			return err
		}
	}
	return nil
}

// readSecret gives the value. Its errors are told to agents and have no host path.
func readSecret(s wire.Secret) ([]byte, error) {
	fd, err := unix.Open(s.Path, unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0) // a FIFO must not hang the launch
	if err != nil {
		return nil, fmt.Errorf("its value can't be read on the runner: %w", err)
	}
	f := os.NewFile(uintptr(fd), "secret")
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, errors.New("its value on the runner is not in a regular file")
	}
	value, err := io.ReadAll(io.LimitReader(f, wire.MaxSecretBytes+1))
	if err != nil {
		return nil, errors.New("its value can't be read on the runner")
	}
	if s.Env != "" {
		value = bytes.TrimSuffix(bytes.TrimSuffix(value, []byte("\n")), []byte("\r"))
	}
	switch {
	case len(value) > wire.MaxSecretBytes:
		return nil, fmt.Errorf("its value is over %d bytes", wire.MaxSecretBytes)
	case s.Env != "" && bytes.IndexByte(value, 0) >= 0:
		return nil, errors.New("its value has a NUL byte, which no variable can have")
	}
	return value, nil
}
