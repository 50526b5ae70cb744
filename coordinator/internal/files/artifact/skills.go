package artifact

import (
	"context"
	"path"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/proto/wire"
)

// A skill is an artifact under one of these prefixes. Callers cannot declare a name
// that starts with a slash, and ArtifactService does not show one.
const (
	publishedSkills = "/skills/"
	draftSkills     = "/skill-drafts/"
)

func isSkill(a *raftlogv1.Artifact) bool { return strings.HasPrefix(a.GetName(), "/") }

func skillPrefix(draft bool) string {
	if draft {
		return draftSkills
	}
	return publishedSkills
}

// Skills implements skerry.v1.SkillService.
type Skills struct {
	Artifacts *Service
	changes   task.KeyLock // by project
}

func skillControl(l *links.Link) rpc.SkillControlServiceClient {
	return rpc.NewSkillControlServiceClient(l.Conn, link.BaseURL, wire.ClientOptions()...)
}

func skillProject(ctx context.Context, named string) (string, error) {
	id := auth.Caller(ctx)
	if named == "" || named == id.Agent.GetProject() {
		return id.Agent.GetProject(), nil
	}
	if id.Role != skerryv1.RoleAdmin {
		return "", problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "omit project", "an agent can use only its own project's skills")
	}
	return named, nil
}

func skillsOf(view state.Reader, project, prefix string) (list []*raftlogv1.Artifact) {
	view.ArtifactsOfProject(project, prefix, func(a *raftlogv1.Artifact) bool {
		within := strings.HasPrefix(a.GetName(), prefix)
		if within {
			list = append(list, a)
		}
		return within
	})
	return list
}

func apiSkill(a *raftlogv1.Artifact, v *raftlogv1.ArtifactVersion) *skerryv1.Skill {
	s := &skerryv1.Skill{Name: path.Base(a.GetName()), Description: a.GetDescription(), Draft: strings.HasPrefix(a.GetName(), draftSkills), Digest: v.GetDigest(), Created: v.GetCreated()}
	if !s.Draft {
		s.Revision = v.GetNumber()
	}
	return s
}

func (s *Skills) find(ctx context.Context, sel *skerryv1.SkillSelector) (*raftlogv1.Artifact, *raftlogv1.ArtifactVersion, error) {
	project, err := skillProject(ctx, sel.GetProject())
	if err != nil {
		return nil, nil, err
	}
	view := s.Artifacts.Store.Read()
	a := view.ArtifactNamed(project, skillPrefix(sel.GetDraft())+sel.GetName())
	switch {
	case a == nil && sel.GetDraft():
		return nil, nil, problem.Missing("name", "the project has no draft %.64q", sel.GetName())
	case a == nil:
		return nil, nil, problem.Missing("name", "the project has no published skill %.64q", sel.GetName())
	case sel.GetRevision() == 0 || sel.GetDraft():
		return a, view.ArtifactVersion(a.GetLatest()), nil
	}
	v := view.ArtifactNumber(a.GetId(), sel.GetRevision())
	if v == nil {
		return nil, nil, problem.Missing("revision", "the skill has revisions 1 to %d", a.GetNumber())
	}
	return a, v, nil
}

// ListSkills implements SkillServiceHandler.
func (s *Skills) ListSkills(ctx context.Context, req *connect.Request[skerryv1.ListSkillsRequest]) (*connect.Response[skerryv1.ListSkillsResponse], error) {
	project, err := skillProject(ctx, req.Msg.GetProject())
	if err != nil {
		return nil, err
	}
	view, out := s.Artifacts.Store.Read(), &skerryv1.ListSkillsResponse{}
	for _, a := range append(skillsOf(view, project, publishedSkills), skillsOf(view, project, draftSkills)...) {
		out.Skills = append(out.Skills, apiSkill(a, view.ArtifactVersion(a.GetLatest())))
	}
	return connect.NewResponse(out), nil
}

// ReadSkill implements SkillServiceHandler.
func (s *Skills) ReadSkill(ctx context.Context, req *connect.Request[skerryv1.ReadSkillRequest]) (*connect.Response[skerryv1.ReadSkillResponse], error) {
	a, v, err := s.find(ctx, req.Msg.GetSkill())
	if err != nil {
		return nil, err
	}
	var out *skerryv1.ReadSkillResponse
	file := req.Msg.GetPath()
	err = s.Artifacts.Copies.atCopies(ctx, v, func(at routing.Target) (err error) {
		out, err = readPackage(ctx, at, v.GetId(), file)
		return err
	})
	if err != nil {
		return nil, err
	}
	if file != "" && !slices.ContainsFunc(out.GetFiles(), func(f *skerryv1.FileInfo) bool { return f.GetPath() == file }) {
		return nil, problem.Missing("path", "the skill has no file %.200q", file)
	}
	skill := apiSkill(a, v)
	skill.Description = out.GetSkill().GetDescription()
	return connect.NewResponse(&skerryv1.ReadSkillResponse{Skill: skill, Files: out.GetFiles(), Text: out.GetText()}), nil
}

func readPackage(ctx context.Context, at routing.Target, version, file string) (*skerryv1.ReadSkillResponse, error) {
	res, err := routing.Forward(ctx, at, &skerryv1.ReadSkillPackageRequest{VersionId: version, Path: file}, skillControl(at.Link).ReadSkillPackage, routing.Reads)
	if err != nil && at.Link.APILevel < skillLevel {
		return nil, routing.TooOld(at.Link, "", "skills")
	}
	if err != nil {
		return nil, err
	}
	return res.Msg.GetContent(), nil
}
