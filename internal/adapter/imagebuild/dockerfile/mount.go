package dockerfile

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"unicode/utf8"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"

	"skerry.internal/internal/adapter/imagebuild"
)

var errSSH = errors.New("RUN --mount is not supported with type=ssh; pass a key with type=secret")

// sourcesOf returns the stages and images that an instruction reads.
func sourcesOf(command instructions.Command) (names []string) {
	if c, ok := command.(*instructions.CopyCommand); ok && c.From != "" {
		names = append(names, c.From)
	}
	if c, ok := command.(*instructions.RunCommand); ok {
		for _, m := range instructions.GetMounts(c) {
			if m.From != "" {
				names = append(names, m.From)
			}
		}
	}
	return names
}

// hasCacheMount reports whether an instruction seems to have one. It reads the text, because
// the parser knows a mount's type only after the instruction's variables are expanded.
func hasCacheMount(command instructions.Command) bool {
	c, ok := command.(*instructions.RunCommand)
	return ok && len(instructions.GetMounts(c)) > 0 && strings.Contains(strings.ToLower(c.String()), "type=cache")
}

func (s *stage) run(ctx context.Context, c *instructions.RunCommand) error {
	command := s.command(c)
	command.SecretEnv = map[string]string{}
	for _, m := range instructions.GetMounts(c) {
		if err := s.addMount(ctx, &command, m); err != nil {
			return err
		}
	}
	return s.Run(ctx, command)
}

func (s *stage) addMount(ctx context.Context, to *imagebuild.Command, m *instructions.Mount) (err error) {
	out, source := imagebuild.Mount{Target: m.Target, ReadOnly: m.ReadOnly}, path.Join("/", m.Source)
	switch m.Type {
	case instructions.MountTypeSecret:
		return s.addSecret(to, m)
	case instructions.MountTypeSSH:
		return errSSH
	case instructions.MountTypeTmpfs:
		out.Content = imagebuild.Empty(imagebuild.Permissions{Mode: 0o1777})
		if m.SizeLimit != 0 {
			s.build.builder.Report("warning: the size of a tmpfs mount has no effect")
		}
	case instructions.MountTypeCache:
		out.Cache = s.build.Args["BUILDKIT_CACHE_MOUNT_NS"] + "/" + cmp.Or(m.CacheID, path.Clean(m.Target)) + "\x00" + source
		out.Exclusive = m.CacheSharing == instructions.MountSharingLocked || m.CacheSharing == instructions.MountSharingPrivate
		out.Content = imagebuild.Empty(permissions(m, 0o755))
		if m.From != "" && (source != "/" || cmp.Or(m.UID, m.GID, m.Mode) == nil) {
			out.Content, err = s.content(ctx, m.From, source)
		}
	case instructions.MountTypeBind:
		out.Content, err = s.content(ctx, m.From, source)
	}
	to.Mounts = append(to.Mounts, out)
	return err
}

// content finds an absolute path in a stage or an image, or else in a context.
func (s *stage) content(ctx context.Context, from, name string) (imagebuild.Content, error) {
	dir := s.build.directory(from)
	if dir == nil {
		other, err := s.other(ctx, from)
		if err != nil {
			return imagebuild.Content{}, err
		}
		return other.Content(ctx, name)
	}
	source, err := dir.source(path.Join(".", name), false)
	if err != nil {
		return imagebuild.Content{}, fmt.Errorf("--mount: %s: %w", name, err)
	}
	return imagebuild.Local(ctx, source)
}

func permissions(m *instructions.Mount, mode uint64) imagebuild.Permissions {
	var root uint64
	return imagebuild.Permissions{UID: int(*cmp.Or(m.UID, &root)), GID: int(*cmp.Or(m.GID, &root)), Mode: int64(*cmp.Or(m.Mode, &mode) & 0o7777)}
}

func (s *stage) addSecret(to *imagebuild.Command, m *instructions.Mount) error {
	id := cmp.Or(m.Source, m.CacheID, path.Base(m.Target))
	value, given := s.build.Secrets[id]
	if !given && m.Required {
		return fmt.Errorf("secret %s: not found; pass it with --secret id=%[1]s,src=FILE", id)
	}
	to.SecretIDs = append(to.SecretIDs, id)
	if m.Env != nil {
		if !utf8.Valid(value) || bytes.ContainsRune(value, 0) {
			return fmt.Errorf("secret %s is not text, so it cannot be a variable; mount it as a file", id)
		}
		to.SecretEnv[cmp.Or(*m.Env, id)] = string(value)
	}
	if given && (m.Env == nil || m.Target != "") {
		to.Mounts = append(to.Mounts, imagebuild.Mount{Target: cmp.Or(m.Target, "/run/secrets/"+path.Base(id)), Content: imagebuild.Secret(id, value, permissions(m, 0o400))})
	}
	return nil
}
