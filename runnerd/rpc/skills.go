package rpc

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/format/skillpack"
	"skerry.internal/internal/format/textfile"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	keeper "skerry.internal/runnerd/artifacts"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/tools/skillsets"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/transfer"
)

const maxSkillText = 1 << 20

// skills is SkillControlService.
type skills struct {
	kept      *keeper.Keeper
	store     *cas.Store
	transfers *transfer.Manager
	skillSets skillsets.Cache
	journal   *journal.Journal
	queries   *execution.Queries
}

func badPackage(field string, err error) error {
	return problem.Invalid(field, "correct the package", "is not a valid skill package: %v", err)
}

// ReadSkillPackage implements SkillControlService.
func (s *skills) ReadSkillPackage(ctx context.Context, req *connect.Request[skerryv1.ReadSkillPackageRequest]) (*connect.Response[skerryv1.ReadSkillPackageResponse], error) {
	archive, _, err := s.kept.Open(ctx, req.Msg.VersionId)
	if err != nil {
		return nil, err
	}
	defer archive.Close()
	leave, err := unpacking.Enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	files, err := skillpack.Unpack(archive)
	if err != nil {
		return nil, badPackage("path", err)
	}
	m, err := skillpack.Check(files)
	if err != nil {
		return nil, badPackage("path", err)
	}
	out := &skerryv1.ReadSkillResponse{Skill: &skerryv1.Skill{Name: m.Name, Description: m.Description}, Text: m.Instructions}
	for _, f := range files {
		name := strings.TrimPrefix(f.Path, m.Name+"/")
		out.Files = append(out.Files, &skerryv1.FileInfo{Path: name, Type: "file", Size: uint64(len(f.Data)), Mode: uint32(f.Mode()), Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(f.Data))})
		if name == req.Msg.Path {
			out.Text, err = skillText(f)
		}
	}
	return answer(&skerryv1.ReadSkillPackageResponse{Content: out}, err)
}

func skillText(f skillpack.File) (string, error) {
	remedy := "use " + skillpack.Dir + "/" + f.Path + " in a command"
	if len(f.Data) > maxSkillText {
		return "", problem.Limit("path", "1 MiB", remedy)
	}
	text, err := textfile.Decode(f.Data)
	if err != nil || !utf8.Valid(text) || strings.ContainsRune(string(text), 0) {
		return "", problem.Invalid("path", remedy, "is not UTF-8 text")
	}
	return string(text), nil
}

// PrepareSkills implements SkillControlService.
func (s *skills) PrepareSkills(ctx context.Context, req *connect.Request[skerryv1.PrepareSkillsRequest]) (*connect.Response[skerryv1.PrepareSkillsResponse], error) {
	ready := &skerryv1.PrepareSkillsResponse{Set: skillsets.Name(req.Msg.Project, req.Msg.Trees)}
	if _, ok := s.skillSets.Use(ready.Set); ok {
		if req.Msg.GetLend() {
			return answer(ready, s.lend(decodelimit.WithCaller(ctx, req.Msg.Project), ready))
		}
		return connect.NewResponse(ready), nil
	}
	if len(req.Msg.Sources) != len(req.Msg.Trees) {
		return connect.NewResponse(&skerryv1.PrepareSkillsResponse{}), nil
	}
	var trees []cas.Digest
	for i, text := range req.Msg.Trees {
		tree, err := cas.ParseDigest(text)
		if err != nil {
			return nil, problem.Invalid("trees", "call through a coordinator", "is not a digest")
		}
		lease := "skill-in:" + rand.Text()
		if err := s.transfers.Bring(ctx, lease, tree, req.Msg.Sources[i]); err != nil {
			return nil, err
		}
		defer func() { _ = s.store.EndLease(context.WithoutCancel(ctx), lease) }() // otherwise it expires
		trees = append(trees, tree)
	}
	return answer(ready, s.build(decodelimit.WithCaller(ctx, req.Msg.Project), ready.Set, trees))
}

func (s *skills) build(ctx context.Context, set string, trees []cas.Digest) error {
	leave, err := unpacking.Enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	if _, ok := s.skillSets.Use(set); ok {
		return nil
	}
	if err := s.skillSets.Build(set, len(trees), func(i int) ([]skillpack.File, error) { return s.unpack(ctx, trees[i]) }); err != nil {
		return err
	}
	held, err := s.journal.Held(ctx, "", journal.MaxHeld)
	if err != nil {
		return err
	}
	return s.skillSets.Trim(set, func(set string) bool {
		return s.queries.Uses(set) || slices.ContainsFunc(held, func(h *skerryv1.Held) bool { return h.GetSkillSet() == set })
	})
}

func (s *skills) unpack(ctx context.Context, tree cas.Digest) ([]skillpack.File, error) {
	entry, err := s.kept.Entry(ctx, tree)
	if err != nil {
		return nil, err
	}
	archive, err := s.store.OpenFile(ctx, entry)
	if err != nil {
		return nil, err
	}
	defer archive.Close()
	files, err := skillpack.Unpack(archive)
	if err != nil {
		return nil, badPackage("options.skillsArtifact", err)
	}
	return files, nil
}
