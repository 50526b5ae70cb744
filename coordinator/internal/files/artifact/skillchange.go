package artifact

import (
	"context"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxSkills limits a project's published skills, and separately its drafts.
const maxSkills = 200

// DraftSkill implements SkillServiceHandler.
func (s *Skills) DraftSkill(ctx context.Context, req *connect.Request[skerryv1.DraftSkillRequest]) (*connect.Response[skerryv1.DraftSkillResponse], error) {
	switch id := auth.Caller(ctx); {
	case id.Agent.GetParent() != "":
		return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "pass the proposal to your parent", "only a top-level agent can create a skill")
	case req.Msg.GetPublish() && id.Role != skerryv1.RoleAdmin:
		return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "add it as a draft", "only an admin can publish a skill")
	}
	project, unlock, err := s.lock(ctx, req.Msg.GetProject())
	if err != nil {
		return nil, err
	}
	defer unlock()
	to, err := s.Artifacts.Router.RouteSelector(ctx, nil)
	if err != nil {
		return nil, err
	}
	skill, err := s.add(ctx, to, project, skillPrefix(!req.Msg.GetPublish()), func(id string) (*raftlogv1.ArtifactVersion, error) {
		return keepPackage(ctx, to, id, req.Msg.GetPath())
	})
	return connect.NewResponse(&skerryv1.DraftSkillResponse{Skill: skill}), err
}

func keepPackage(ctx context.Context, to routing.Target, id, file string) (*raftlogv1.ArtifactVersion, error) {
	ws := to.Workspace
	res, err := routing.Forward(ctx, to, &skerryv1.KeepArtifactsRequest{Agent: ws.GetAgent(), Workspace: ws.GetId(), Epoch: ws.GetEpoch(),
		Files: []*skerryv1.ArtifactToKeep{{VersionId: id, Path: file}}}, to.Link.Artifacts.KeepArtifacts, routing.Repeatable)
	if err != nil {
		return nil, err
	}
	kept := res.Msg.GetFiles()
	if len(kept) != 1 || kept[0].GetProblem() != nil {
		return nil, problem.Missing("path", "%.200q is not a committed regular file", file)
	}
	return &raftlogv1.ArtifactVersion{Digest: kept[0].GetFile().GetDigest(), Size: kept[0].GetFile().GetSize(), Tree: kept[0].GetTree(), Agent: ws.GetAgent(), Workspace: ws.GetId(),
		Runner: state.HomeOf(ws)}, nil
}

// PublishSkill implements SkillServiceHandler.
func (s *Skills) PublishSkill(ctx context.Context, req *connect.Request[skerryv1.PublishSkillRequest]) (*connect.Response[skerryv1.PublishSkillResponse], error) {
	project, unlock, err := s.lock(ctx, req.Msg.GetProject())
	if err != nil {
		return nil, err
	}
	defer unlock()
	draft, v, err := s.find(ctx, &skerryv1.SkillSelector{Name: req.Msg.GetName(), Project: project, Draft: true})
	if err != nil {
		return nil, err
	}
	if !strings.HasPrefix(v.GetDigest(), "sha256:"+strings.TrimPrefix(req.Msg.GetDigest(), "sha256:")) {
		return nil, problem.New(connect.CodeAborted, problem.VersionConflict, "review it again", "the draft has changed; its digest is %s", v.GetDigest())
	}
	out := &skerryv1.PublishSkillResponse{}
	err = s.Artifacts.Copies.atCopies(ctx, v, func(at routing.Target) (err error) {
		out.Skill, err = s.add(ctx, at, project, publishedSkills, func(id string) (*raftlogv1.ArtifactVersion, error) {
			_, err := routing.Forward(ctx, at, &skerryv1.PullArtifactRequest{VersionId: id, Tree: v.GetTree(), Source: &skerryv1.PullSource{Runner: at.Link.Name}},
				at.Link.Artifacts.PullArtifact, routing.Repeatable)
			return proto.CloneOf(v), err
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	_, err = s.Artifacts.remove(ctx, draft.GetId(), "")
	return connect.NewResponse(out), err
}

// DeleteSkill implements SkillServiceHandler.
func (s *Skills) DeleteSkill(ctx context.Context, req *connect.Request[skerryv1.DeleteSkillRequest]) (*connect.Response[skerryv1.DeleteSkillResponse], error) {
	a, _, err := s.find(ctx, &skerryv1.SkillSelector{Name: req.Msg.GetName(), Project: req.Msg.GetProject(), Draft: req.Msg.GetDraft()})
	if err != nil {
		return nil, err
	}
	_, err = s.Artifacts.remove(ctx, a.GetId(), "")
	return connect.NewResponse(&skerryv1.DeleteSkillResponse{}), err
}

func (s *Skills) lock(ctx context.Context, named string) (project string, unlock func(), err error) {
	if project, err = skillProject(ctx, named); err == nil {
		unlock, err = s.changes.Lock(ctx, project)
	}
	return project, unlock, err
}

// add pins a package on a runner, validates it there and records it.
func (s *Skills) add(ctx context.Context, at routing.Target, project, prefix string, pin func(id string) (*raftlogv1.ArtifactVersion, error)) (_ *skerryv1.Skill, err error) {
	store, copies := s.Artifacts.Store, s.Artifacts.Copies
	id := ids.New(ids.ArtifactVersion, at.Link.Number, store.Now()).String()
	copies.declaring.begin(id)
	defer copies.declaring.end(id)
	var given *raftlogv1.ArtifactDeclared
	defer func() {
		if given.GetVersion().GetId() != id && !isUnknown(err) {
			copies.dropVersions(ctx, at.Link, id)
		}
	}()
	v, err := pin(id)
	if err != nil {
		return nil, err
	}
	content, err := readPackage(ctx, at, id, "")
	if err != nil {
		return nil, err
	}
	view, name := store.Read(), prefix+content.GetSkill().GetName()
	v.Id = id
	v.Runner = runnerToRecord(view, v.GetRunner(), at.Link.Name)
	v.Base = view.ArtifactNamed(project, name).GetLatest()
	if v.Base == "" && len(skillsOf(view, project, prefix)) >= maxSkills {
		return nil, problem.Limit("", "200 skills and 200 drafts per project", "ask an admin to remove some")
	}
	if v.Agent = accountable(view, project, v.Agent); v.Agent == "" {
		return nil, problem.Invalid("project", "check the name, or create one of its agents first", "project %.64q has no agents", project)
	}
	given, err = s.Artifacts.commitVersion(ctx, &raftlogv1.DeclareArtifact{ArtifactId: ids.New(ids.Artifact, 0, store.Now()).String(), Name: name,
		Description: content.GetSkill().GetDescription(), MostBytes: s.Artifacts.ProjectBytes.Load(), Version: v})
	if err == nil && prefix == draftSkills && v.Base != "" && given.GetVersion().GetId() == id {
		_, err = s.Artifacts.remove(ctx, given.GetArtifact().GetId(), v.Base)
	}
	return apiSkill(given.GetArtifact(), given.GetVersion()), err
}

// accountable returns an active agent of the project, preferably the author. A
// version is recorded in the project of its agent.
func accountable(view state.Reader, project, author string) string {
	for _, a := range append([]*raftlogv1.Agent{view.Agent(author)}, view.Agents()...) {
		if a != nil && a.GetProject() == project && a.GetArchived() == nil {
			return a.GetName()
		}
	}
	return ""
}
