package artifact

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// skillLevel is the API level of runners that have skills.
const skillLevel = 3

// Select implements routing.Skills.
func (s *Skills) Select(ctx context.Context, project, artifact string) (*skerryv1.HeldSkills, error) {
	selected := &skerryv1.HeldSkills{}
	if artifact == "" {
		for _, a := range skillsOf(s.Artifacts.Store.Read(), project, publishedSkills) {
			selected.Versions = append(selected.Versions, a.GetLatest())
		}
		return selected, nil
	}
	_, v, err := s.Artifacts.findArtifact(ctx, &skerryv1.ArtifactSelector{Name: artifact})
	if err != nil {
		return nil, err
	}
	if v.GetPreview() == skerryv1.PreviewDirectory {
		return nil, problem.Invalid("options.skillsArtifact", "declare a skill package instead", "artifact %.64q is a directory", artifact)
	}
	selected.Versions = []string{v.GetId()}
	return selected, nil
}

// Mount implements routing.Skills. A named artifact is required. Most commands need no skill, so a published
// one that is unavailable is left out. That is not done on a visit, because the home may have it.
func (s *Skills) Mount(ctx context.Context, to routing.Target, project, artifact string, selected *skerryv1.HeldSkills) (_ string, err error) {
	if to.Link.APILevel < skillLevel {
		return "", nil
	}
	visiting := selected != nil && to.Workspace.GetVisitHome() != ""
	if selected == nil {
		if selected, err = s.Select(ctx, project, artifact); err != nil {
			return "", err
		}
	}
	var versions []*raftlogv1.ArtifactVersion
	view := s.Artifacts.Store.Read()
	for _, id := range selected.GetVersions() {
		if v := view.ArtifactVersion(id); v != nil && v.GetProject() == project {
			versions = append(versions, v)
		}
	}
	if artifact != "" && len(versions) == 0 {
		return "", problem.Missing("options.skillsArtifact", "the version of artifact %.64q that the command was submitted with is no longer in the project", artifact)
	}
	return s.prepare(ctx, to, project, versions, func(err error) error {
		if artifact != "" {
			return err
		}
		if visiting {
			return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "ask an admin to start a runner that has the skill, or to delete the skill",
				"runner %q cannot get the project's skills: %v", to.Link.Name, err)
		}
		s.Artifacts.Copies.Logger.WarnContext(ctx, "a skill is not mounted", "project", project, "runner", to.Link.Name, "error", err)
		return nil
	})
}

// prepare has the runner unpack versions, unless it has done so. failed decides
// whether the call continues without those that it cannot get.
func (s *Skills) prepare(ctx context.Context, to routing.Target, project string, versions []*raftlogv1.ArtifactVersion, failed func(error) error) (string, error) {
	req := &skerryv1.PrepareSkillsRequest{Project: project}
	for _, v := range versions {
		req.Trees = append(req.Trees, v.GetTree())
	}
	if set, err := prepareSet(ctx, to, req); set != "" || err != nil {
		return set, err
	}
	req.Trees = nil
	for _, v := range versions {
		source, err := s.Artifacts.Copies.artifactSource(ctx, v, to.Link.Name)
		if err == nil {
			req.Trees, req.Sources = append(req.Trees, v.GetTree()), append(req.Sources, source)
		} else if err := failed(err); err != nil {
			return "", err
		}
	}
	set, err := prepareSet(ctx, to, req)
	if err != nil {
		return "", failed(err)
	}
	return set, nil
}

func prepareSet(ctx context.Context, to routing.Target, req *skerryv1.PrepareSkillsRequest) (string, error) {
	if len(req.Trees) == 0 {
		return "", nil
	}
	res, err := skillControl(to.Link).PrepareSkills(ctx, connect.NewRequest(req))
	if err != nil {
		return "", to.Failure(ctx, err, routing.Reads)
	}
	return res.Msg.GetSet(), nil
}
