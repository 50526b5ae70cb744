package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// confirmChain shows the steps of a rerun from the sources, and asks a person whether to run them.
func (f *rerunFlags) confirmChain(ctx context.Context, a *app, recipes skerryv1connect.RecipeServiceClient, name string) error {
	res, err := recipes.GetRecipe(ctx, connect.NewRequest(&skerryv1.GetRecipeRequest{Artifact: artifactNamed(name, f.version)}))
	switch {
	case err != nil:
		return err
	case res.Msg.NoChain != "":
		return errors.New("--from-sources: " + display.OneLine(res.Msg.NoChain))
	case res.Msg.Chain == nil:
		return errors.New("--from-sources: the coordinators are too old, and would run only the last step; upgrade them")
	}
	f.version = res.Msg.GetArtifact().GetVersion()
	if f.request.Skip, err = parseSteps(f.skip, uint32(len(res.Msg.Chain.Steps))); err != nil {
		return err
	}
	if err := display.Table(a.stderr, chainRows(res.Msg.Chain, f.request.Skip)); err != nil {
		return err
	}
	if f.yes || !isTerminal(a.stdin) || !isTerminal(a.stderr) {
		return nil
	}
	_, _ = fmt.Fprint(a.stderr, "Run these steps? [y/N] ")
	if !a.readYes(ctx) {
		return errors.New("nothing was run; leave steps out with --skip")
	}
	return nil
}

// parseSteps reads numbers and ranges of a chain's steps, such as "3" and "5-7".
func parseSteps(items []string, steps uint32) (numbers []uint32, _ error) {
	for _, item := range items {
		first, last, isRange := strings.Cut(item, "-")
		if !isRange {
			last = first
		}
		from, errFrom := strconv.ParseUint(strings.TrimSpace(first), 10, 32)
		to, errTo := strconv.ParseUint(strings.TrimSpace(last), 10, 32)
		if cmp.Or(errFrom, errTo) != nil || from == 0 || from > to || to > uint64(steps) {
			return nil, fmt.Errorf("--skip: %q is not a step or a range of steps; use numbers from 1 to %d, as in 3,5-7", item, steps)
		}
		for n := from; n <= to; n++ {
			numbers = append(numbers, uint32(n))
		}
	}
	return numbers, nil
}
