package imagebuild

import (
	"context"
	"fmt"
	"path"
	"strings"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxLinks is Linux's limit.
const maxLinks = 40

// FollowLinks returns the absolute path that name leads to, which need not exist. readLink
// gets absolute paths, and returns "" for one that is missing or is not a symlink.
func FollowLinks(name string, readLink func(string) (string, error)) (string, error) {
	done, rest := "/", name
	for links := 0; rest != ""; {
		var part string
		part, rest, _ = strings.Cut(strings.TrimLeft(rest, "/"), "/")
		next := path.Join(done, part)
		target, err := readLink(next)
		if err != nil {
			return "", err
		}
		if target == "" {
			done = next
			continue
		}
		links++
		if links > maxLinks {
			return "", fmt.Errorf("%s has too many levels of symbolic links; remove the loop", name)
		}
		if path.IsAbs(target) {
			done = "/"
		}
		rest = target + "/" + rest
	}
	return done, nil
}

func (m machine) followLinks(ctx context.Context, name string) (string, error) {
	return FollowLinks(name, func(name string) (string, error) {
		res, err := m.API.ListInstanceFiles(ctx, connect.NewRequest(&skerryv1.ListInstanceFilesRequest{InstanceId: m.Instance, Path: name, OnlyPath: true}))
		if connect.CodeOf(err) == connect.CodeNotFound {
			return "", nil
		} else if err != nil {
			return "", err
		}
		return res.Msg.File.GetTarget(), nil
	})
}
