package routing

import (
	"cmp"
	"context"
	"net/http"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/visit"
	"skerry.internal/internal/format/skillpack"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Skills supplies skills to runners.
type Skills interface {
	// Mount prepares what a request selects on a runner. It returns the value of HeaderSkills, which is empty if there are none,
	// and what that set has. mounted is nil if the runner is too old for skills.
	Mount(ctx context.Context, to Target, req SkillRequest) (set string, mounted *skerryv1.HeldSkills, err error)
}

// SkillRequest selects a project's published skills, or those in an artifact if one is named.
type SkillRequest struct {
	Project, Artifact string
	// Held, if set, is an earlier result of Mount. It replaces the current versions, and none of it may be missing.
	Held *skerryv1.HeldSkills
	// Lender, if set, is a runner that may have unpacked the same skills. It supplies them if one has no other source.
	Lender string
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
	lender := cmp.Or(t.skillsAt, t.Workspace.GetVisitHome())
	set, mounted, err := t.skills.Mount(ctx, t, SkillRequest{Project: t.project, Artifact: artifact, Held: t.heldSkills, Lender: lender})
	if run, _ := options.(*skerryv1.RunOptions); run.GetNodes() > 1 && mounted != nil {
		visit.WriteSkills(h, mounted)
	}
	if set != "" {
		h.Set(skerryv1.HeaderSkills, set)
	}
	return err
}
