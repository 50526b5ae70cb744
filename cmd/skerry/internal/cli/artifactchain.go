package cli

import (
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/chain"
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
	if f.request.Skip, err = chain.ParseSteps(f.skip, res.Msg.Chain); err != nil {
		return fmt.Errorf("--skip: %w", err)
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
