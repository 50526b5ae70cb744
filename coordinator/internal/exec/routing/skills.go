package routing

import (
	"context"
	"net/http"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/format/skillpack"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// MountSkills prepares a project's published skills, or those in an artifact, on a
// runner. It returns the value of HeaderSkills, which is empty if there are none.
type MountSkills func(ctx context.Context, to Target, project, artifact string) (string, error)

// mountSkills sets HeaderSkills for a command, and for a read below /skills.
func (t Target) mountSkills(ctx context.Context, h http.Header, options proto.Message) error {
	needed, artifact := false, ""
	switch o := options.(type) {
	case *skerryv1.RunOptions:
		needed, artifact = true, o.GetSkillsArtifact()
	case *skerryv1.ReadFileRequest, *skerryv1.ListFilesRequest, *skerryv1.GrepFilesRequest, *skerryv1.GlobFilesRequest:
		_, needed = skillpack.CutDir(o.(interface{ GetPath() string }).GetPath())
	}
	if !needed || t.skills == nil {
		return nil
	}
	set, err := t.skills(ctx, t, t.project, artifact)
	if set != "" {
		h.Set(skerryv1.HeaderSkills, set)
	}
	return err
}
