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

// Mount implements routing.MountSkills. Most commands need no skill, so a published
// one that is unavailable is left out. A named artifact is required.
func (s *Skills) Mount(ctx context.Context, to routing.Target, project, artifact string) (string, error) {
	if to.Link.APILevel < skillLevel {
		return "", nil
	}
	if artifact != "" {
		_, v, err := s.Artifacts.findArtifact(ctx, &skerryv1.ArtifactSelector{Name: artifact})
		if err != nil {
			return "", err
		}
		if v.GetPreview() == skerryv1.PreviewDirectory {
			return "", problem.Invalid("options.skillsArtifact", "declare a skill package instead", "artifact %.64q is a directory", artifact)
		}
		return s.prepare(ctx, to, project, []*raftlogv1.ArtifactVersion{v}, func(err error) error { return err })
	}
	var versions []*raftlogv1.ArtifactVersion
	view := s.Artifacts.Store.Read()
	for _, a := range skillsOf(view, project, publishedSkills) {
		versions = append(versions, view.ArtifactVersion(a.GetLatest()))
	}
	return s.prepare(ctx, to, project, versions, func(err error) error {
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
