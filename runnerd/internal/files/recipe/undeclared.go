package recipe

import (
	"cmp"
	"context"
	"slices"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/arrival"
	"skerry.internal/runnerd/internal/files/filelist"
)

// maxEndangered limits the files that Endangered lists. The coordinator removes the declared ones.
const maxEndangered = 2000

// Endangered lists the files of a head that commands wrote, and whose recipes need more than the
// latest keep commits. It leaves out tools' own files and those that may hold credentials.
func Endangered(ctx context.Context, store *cas.Store, head cas.Head, keep int) (*skerryv1.UndeclaredResults, error) {
	log, err := store.Log(ctx, head.Commit, 0)
	log = arrival.Without(log)
	if err != nil || len(log) <= keep {
		return &skerryv1.UndeclaredResults{}, err
	}
	ages, err := endangeredContent(ctx, store, log, keep)
	if err != nil {
		return nil, err
	}
	var files []file
	err = eachWritten(ctx, store, log[0], true, func(f file) {
		if _, ok := ages[contentOf(f)]; ok && filelist.IsResult(f.path) {
			files = append(files, f)
		}
	})
	slices.SortStableFunc(files, func(a, b file) int { return cmp.Compare(ages[contentOf(a)], ages[contentOf(b)]) })
	out := &skerryv1.UndeclaredResults{Total: uint32(len(files))}
	for _, f := range files[:min(len(files), maxEndangered)] {
		out.Files = append(out.Files, &skerryv1.UndeclaredResult{Path: f.path, Digest: f.Digest.String()})
	}
	return out, err
}

// content identifies what a recipe follows: a file's bytes, or the path of an empty file.
type content struct {
	digest cas.Digest
	path   string
}

func contentOf(f file) content {
	if f.Size == 0 {
		return content{path: f.path}
	}
	return content{digest: f.Digest}
}

// endangeredContent returns what was written by executions that would lose their input, each with its commit's index.
func endangeredContent(ctx context.Context, store *cas.Store, log []cas.Commit, keep int) (map[content]int, error) {
	// needs is the index of the oldest commit that an execution's recipe reads.
	needs := map[string]int{}
	for i, c := range log {
		executions, _ := executionsOf(c)
		for _, id := range executions {
			needs[id] = i + 1
			if c.Parent.IsZero() {
				needs[id] = i
			}
		}
	}
	ages := map[content]int{}
	for i, c := range slices.Backward(log) {
		executions, _ := executionsOf(c)
		// An execution that needs more than the log has is already without a recipe.
		if !slices.ContainsFunc(executions, func(id string) bool { return needs[id] >= keep && needs[id] < len(log) }) {
			continue
		}
		if err := eachWritten(ctx, store, c, false, func(f file) { ages[contentOf(f)] = i }); err != nil {
			return nil, err
		}
	}
	return ages, nil
}
