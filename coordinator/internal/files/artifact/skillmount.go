package artifact

import (
	"cmp"
	"context"
	"errors"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// skillLevel is the API level of runners that have skills.
const skillLevel = 3

// Mount implements routing.Skills. Most commands need no skill, so a published one that is unavailable is left out.
// A named artifact is required, and so is every held skill. An error that a restart can cause is retryable.
func (s *Skills) Mount(ctx context.Context, to routing.Target, req routing.SkillRequest) (set string, mounted *skerryv1.HeldSkills, err error) {
	if to.Link.APILevel < skillLevel {
		return "", nil, nil
	}
	wanted := skillSet{project: req.Project, skills: req.Held.GetSkills()}
	if req.Held == nil {
		if wanted.skills, err = s.current(ctx, req); err != nil {
			return "", nil, err
		}
	}
	if set, mounted, err := wanted.prepare(ctx, to); set != "" || len(wanted.skills) == 0 || err != nil {
		return set, mounted, err
	}
	available, missing := s.withSources(ctx, wanted, to.Link.Name)
	if missing == nil {
		if set, mounted, missing = available.prepare(ctx, to); missing == nil || isCutOff(missing) {
			return set, mounted, missing
		}
		available = skillSet{}
	}
	lent, err := s.borrow(ctx, wanted, req.Lender, to.Link.Name)
	if len(lent.skills) > 0 {
		if set, mounted, err = lent.prepare(ctx, to); err == nil || isCutOff(err) {
			return set, mounted, err
		}
		missing = err
	}
	if req.Held != nil && problem.Of(err).GetRetryable() {
		return "", nil, problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "repeat the call",
			"runner %q cannot get the command's skills from runner %q now: %v", to.Link.Name, req.Lender, err).Retry()
	}
	return s.mountPart(ctx, to, req, available, missing)
}

// mountPart is the end of Mount if a skill is missing.
func (s *Skills) mountPart(ctx context.Context, to routing.Target, req routing.SkillRequest, available skillSet, missing error) (string, *skerryv1.HeldSkills, error) {
	switch {
	case req.Artifact != "":
		return "", nil, missing
	case req.Held != nil:
		return "", nil, problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "submit the command again",
			"runner %q cannot get the project's skills that the command was submitted with: %v", to.Link.Name, missing)
	}
	set, mounted, err := available.prepare(ctx, to)
	if isCutOff(err) {
		return "", nil, err
	}
	s.Artifacts.Copies.Logger.WarnContext(ctx, "a skill is not mounted", "project", req.Project, "runner", to.Link.Name, "error", errors.Join(missing, err))
	return set, cmp.Or(mounted, &skerryv1.HeldSkills{}), nil
}

// current returns the latest versions of what a request selects.
func (s *Skills) current(ctx context.Context, req routing.SkillRequest) (skills []*skerryv1.HeldSkill, err error) {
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

// withSources returns the skills that a runner can pull, and why the first of the others is missing.
func (s *Skills) withSources(ctx context.Context, wanted skillSet, runner string) (available skillSet, missing error) {
	available.project = wanted.project
	for _, skill := range wanted.skills {
		source, err := s.source(ctx, wanted.project, skill, runner)
		if err != nil {
			missing = cmp.Or(missing, err)
			continue
		}
		available.add(skill, source)
	}
	return available, missing
}

// source finds a skill's files. It checks the project again, because a held skill comes from a runner.
func (s *Skills) source(ctx context.Context, project string, skill *skerryv1.HeldSkill, runner string) (*skerryv1.PullSource, error) {
	v := s.Artifacts.Store.Read().ArtifactVersion(skill.GetVersionId())
	if v == nil || v.GetProject() != project || v.GetTree() != skill.GetTree() {
		return nil, problem.Missing("", "the skill's version %.64q is no longer in the project", skill.GetVersionId())
	}
	return s.Artifacts.Copies.artifactSource(ctx, v, runner)
}

// borrow has a lender pack the skills again, if it has unpacked exactly those. The new archives have no versions.
// Their digests name the borrower's directory, so a lender cannot change the skills of other commands there.
// lent is empty if there is no lender, or if it lacks them.
func (s *Skills) borrow(ctx context.Context, wanted skillSet, lender, borrower string) (lent skillSet, err error) {
	if lender == borrower || s.Artifacts.Store.Read().Runner(lender) == nil {
		return skillSet{}, nil
	}
	l := s.Artifacts.Copies.Links.Get(lender)
	if l == nil {
		return skillSet{}, rpcerr.Unreachable(lender)
	}
	if l.APILevel < skillLevel {
		return skillSet{}, nil
	}
	req := wanted.request()
	req.Lend = true
	res, err := skillControl(l).PrepareSkills(ctx, connect.NewRequest(req))
	if err != nil {
		s.Artifacts.Copies.Logger.WarnContext(ctx, "skills are not lent", "project", wanted.project, "runner", lender, "error", err)
		return skillSet{}, skillFailure(ctx, lender, err)
	}
	lent.project = wanted.project
	for _, tree := range res.Msg.GetLentTrees() {
		grant, err := s.Artifacts.Copies.Grants.SignGrant(tree, lender, borrower)
		if err != nil {
			return skillSet{}, err
		}
		lent.add(&skerryv1.HeldSkill{Tree: tree}, &skerryv1.PullSource{Runner: lender, Peer: res.Msg.GetPeer(), Grant: grant})
	}
	return lent, nil
}

// skillSet is what a runner unpacks into one directory. It has a source for each skill, or for none.
type skillSet struct {
	project string
	skills  []*skerryv1.HeldSkill
	sources []*skerryv1.PullSource
}

func (s *skillSet) add(skill *skerryv1.HeldSkill, source *skerryv1.PullSource) {
	s.skills = append(s.skills, skill)
	s.sources = append(s.sources, source)
}

func (s *skillSet) request() *skerryv1.PrepareSkillsRequest {
	req := &skerryv1.PrepareSkillsRequest{Project: s.project, Sources: s.sources}
	for _, skill := range s.skills {
		req.Trees = append(req.Trees, skill.GetTree())
	}
	return req
}

// prepare has a runner unpack the set, unless it has done so. name is empty if there are no skills, or if sources are needed.
func (s *skillSet) prepare(ctx context.Context, to routing.Target) (name string, mounted *skerryv1.HeldSkills, err error) {
	if len(s.skills) > 0 {
		res, err := skillControl(to.Link).PrepareSkills(ctx, connect.NewRequest(s.request()))
		if err != nil {
			return "", nil, skillFailure(ctx, to.Link.Name, err)
		}
		name = res.Msg.GetSet()
	}
	return name, &skerryv1.HeldSkills{Skills: s.skills}, nil
}

// cutOffError reports that a runner's daemon or link ended during a call. It says nothing about the skills.
type cutOffError struct{ error }

func (e cutOffError) Unwrap() error { return e.error }

func isCutOff(err error) bool {
	_, ok := errors.AsType[cutOffError](err)
	return ok
}

// skillFailure classifies an error of PrepareSkills. A daemon that stops cancels its pulls.
func skillFailure(ctx context.Context, runner string, err error) error {
	isStopping := connect.CodeOf(err) == connect.CodeCanceled || problem.Of(err).GetReason() == problem.ShuttingDown
	if connect.IsWireError(err) && !isStopping {
		return err
	}
	if ctx.Err() != nil {
		return cutOffError{ctx.Err()}
	}
	return cutOffError{rpcerr.Unreachable(runner).Because(errors.New(err.Error()))}
}
