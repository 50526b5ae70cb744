package artifact

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// skillLevel is the API level of runners that have skills.
const skillLevel = 3

// Mount implements routing.Skills. Most commands need no skill, so a published one that is
// unavailable is left out, unless the request needs all. A named artifact is required.
func (s *Skills) Mount(ctx context.Context, to routing.Target, req routing.SkillRequest) (set string, mounted *skerryv1.HeldSkills, err error) {
	if to.Link.APILevel < skillLevel {
		return "", nil, nil
	}
	wanted := req.Held.GetSkills()
	if req.Held == nil {
		if wanted, err = s.Current(ctx, req); err != nil {
			return "", nil, err
		}
	}
	set, wanted, err = s.prepare(ctx, to, req.Project, wanted, func(err error) error {
		if req.Artifact != "" {
			return err
		}
		if req.Held != nil && req.NeedsAll {
			return routing.MissingSkillError{Err: problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "submit the command again",
				"runner %q cannot get the project's skills that the command was submitted with: %v", to.Link.Name, err)}
		}
		s.Artifacts.Copies.Logger.WarnContext(ctx, "a skill is not mounted", "project", req.Project, "runner", to.Link.Name, "error", err)
		return nil
	})
	return set, &skerryv1.HeldSkills{Skills: wanted}, err
}

// Current implements routing.Skills.
func (s *Skills) Current(ctx context.Context, req routing.SkillRequest) (skills []*skerryv1.HeldSkill, err error) {
	if req.Artifact == "" {
		view := s.Artifacts.Store.Read()
		for _, a := range skillsOf(view, req.Project, publishedSkills) {
			skills = append(skills, &skerryv1.HeldSkill{VersionId: a.GetLatest(), Tree: view.ArtifactVersion(a.GetLatest()).GetTree()})
		}
		return skills, nil
	}
	_, v, err := s.Artifacts.findArtifact(ctx, &skerryv1.ArtifactSelector{Name: req.Artifact})
	if err != nil {
		return nil, err
	}
	if v.GetPreview() == skerryv1.PreviewDirectory {
		return nil, problem.Invalid("options.skillsArtifact", "declare a skill package instead", "artifact %.64q is a directory", req.Artifact)
	}
	return []*skerryv1.HeldSkill{{VersionId: v.GetId(), Tree: v.GetTree()}}, nil
}

// prepare has the runner unpack skills, unless it has done so. failed decides
// whether the call continues without those that it cannot get.
func (s *Skills) prepare(ctx context.Context, to routing.Target, project string, wanted []*skerryv1.HeldSkill, failed func(error) error) (set string, mounted []*skerryv1.HeldSkill, err error) {
	req := &skerryv1.PrepareSkillsRequest{Project: project}
	for _, skill := range wanted {
		req.Trees = append(req.Trees, skill.GetTree())
	}
	if set, err := prepareSet(ctx, to, req); set != "" || err != nil {
		return set, wanted, err
	}
	req.Trees = nil
	for _, skill := range wanted {
		source, err := s.source(ctx, project, skill, to.Link.Name)
		if err == nil {
			req.Trees, req.Sources = append(req.Trees, skill.GetTree()), append(req.Sources, source)
			mounted = append(mounted, skill)
		} else if err := failed(err); err != nil {
			return "", nil, err
		}
	}
	if set, err = prepareSet(ctx, to, req); err != nil {
		return "", nil, failed(err)
	}
	return set, mounted, nil
}

// source finds a skill's files. It checks the project again, because a held skill comes from a runner.
func (s *Skills) source(ctx context.Context, project string, skill *skerryv1.HeldSkill, runner string) (*skerryv1.PullSource, error) {
	v := s.Artifacts.Store.Read().ArtifactVersion(skill.GetVersionId())
	if v == nil || v.GetProject() != project || v.GetTree() != skill.GetTree() {
		return nil, problem.Missing("", "the skill's version %.64q is no longer in the project", skill.GetVersionId())
	}
	return s.Artifacts.Copies.artifactSource(ctx, v, runner)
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
