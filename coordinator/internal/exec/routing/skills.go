package routing

import (
	"context"
	"net/http"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/format/skillpack"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Skills supplies a project's published skills, or those in an artifact if one is named.
type Skills interface {
	// Select returns those that a command would get now.
	Select(ctx context.Context, project, artifact string) (*skerryv1.HeldSkills, error)
	// Mount prepares them on a runner. It returns the value of HeaderSkills, which is empty if there are none.
	// selected is an earlier result of Select, or nil.
	Mount(ctx context.Context, to Target, project, artifact string, selected *skerryv1.HeldSkills) (string, error)
}

// selectSkills returns nil for a launch that gets no skills.
func (t Target) selectSkills(ctx context.Context, l launch) (*skerryv1.HeldSkills, error) {
	if l.body.GetJob() != nil || t.skills == nil {
		return nil, nil
	}
	return t.skills.Select(ctx, t.project, l.options().GetSkillsArtifact())
}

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
	set, err := t.skills.Mount(ctx, t, t.project, artifact, t.heldSkills)
	if set != "" {
		h.Set(skerryv1.HeaderSkills, set)
	}
	return err
}
