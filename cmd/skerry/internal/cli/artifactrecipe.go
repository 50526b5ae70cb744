package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/chain"
	"skerry.internal/internal/api/outcome"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func artifactRecipe(a *app) *cobra.Command {
	var version uint32
	var share, withChain, unshare, release bool
	c := &cobra.Command{
		Use: "recipe NAME", Short: "Show, share or release the command and inputs that made an artifact",
		Long: "Show the recipe of a version: its command, input files, environment and image, and the steps that lead to it from the sources.\n" +
			"A shared recipe gives the whole project the command and all input files, except those with sensitive names such as .env. The earlier steps stay private without --with-chain.",
		Example: "  skerry artifact recipe fit.png\n  skerry artifact recipe fit.png --share\n  skerry artifact recipe fit.png --version 1 --release", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			recipes, sel := skerryv1connect.NewRecipeServiceClient(c.Connection()), artifactNamed(args[0], version)
			switch {
			case share, unshare, withChain:
				return call(cmd, a, recipes.ShareRecipe, &skerryv1.ShareRecipeRequest{Artifact: sel, Shared: share, WithChain: withChain}, func(res *skerryv1.ShareRecipeResponse) error {
					return showRecipeStatus(a, res.Artifact, res.Status)
				})
			case release:
				return call(cmd, a, recipes.ReleaseRecipe, &skerryv1.ReleaseRecipeRequest{Artifact: sel}, func(res *skerryv1.ReleaseRecipeResponse) error {
					return showRecipeStatus(a, res.Artifact, res.Status)
				})
			}
			return call(cmd, a, recipes.GetRecipe, &skerryv1.GetRecipeRequest{Artifact: sel}, func(res *skerryv1.GetRecipeResponse) error { return showRecipe(a, res) })
		}),
	}
	versionFlag(c, &version, "version number (default: the latest)")
	c.Flags().BoolVar(&share, "share", false, "let all agents of the project read and rerun it")
	c.Flags().BoolVar(&withChain, "with-chain", false, "with --share: also share the earlier commands, and the files as they were then")
	c.Flags().BoolVar(&unshare, "unshare", false, "make it private again")
	c.Flags().BoolVar(&release, "release", false, "delete it to free its space; the version stays")
	c.MarkFlagsMutuallyExclusive("share", "unshare", "release")
	c.MarkFlagsMutuallyExclusive("with-chain", "unshare", "release")
	return c
}

func showRecipeStatus(a *app, v *skerryv1.ArtifactReference, status *skerryv1.RecipeStatus) error {
	return a.printf("recipe of %s, version %d: %s\n", display.OneLine(v.GetName()), v.GetVersion(), display.OneLine(outcome.Recipe(status)))
}

func showRecipe(a *app, res *skerryv1.GetRecipeResponse) error {
	if err := showRecipeStatus(a, res.Artifact, res.Status); err != nil {
		return err
	}
	const whole = 1 << 20
	rows := [][]string{{"command", display.CommandStart(res.GetRecipe().GetCommand(), whole)}}
	for _, fact := range outcome.RecipeFacts(res.Recipe) {
		rows = append(rows, []string{fact.Label, fact.Value})
	}
	for _, u := range res.Unfixed {
		rows = append(rows, []string{"not fixed", u.Detail})
	}
	if res.NoChain != "" {
		rows = append(rows, []string{"steps", res.NoChain})
	}
	if err := a.table(rows); err != nil || res.Chain == nil {
		return err
	}
	if err := a.printf("\n"); err != nil {
		return err
	}
	return a.table(chainRows(res.Chain, nil))
}

// chainRows is the table of a chain's steps, some of which may be left out.
func chainRows(c *skerryv1.Chain, skip []uint32) [][]string {
	const shownTitle, shownFiles = 60, 3
	rows := [][]string{{"STEP", "KIND", "STARTED", "TOOK", "CHIPS", "WHAT", "FILES", "NOTE"}}
	for _, step := range c.GetSteps() {
		chips, note := "-", chain.Note(step)
		if n := chain.Chips(step); n > 0 {
			chips = fmt.Sprint(n)
		}
		if slices.Contains(skip, step.Number) {
			note = "left out, so its original files are used"
		}
		rows = append(rows, []string{fmt.Sprint(step.Number), step.Kind, display.Stamp(step.Started), display.OrDash(chain.Took(step)), chips,
			chain.Title(step, shownTitle), display.OrDash(chain.Files(step.Files, shownFiles)), display.OrDash(note)})
	}
	return rows
}

// showAuthors prints the command of each declared file, or the candidates for it.
func showAuthors(a *app, res *skerryv1.DeclareArtifactsResponse) error {
	var out strings.Builder
	for _, d := range res.Results {
		name, declared := display.OneLine(d.Path), d.GetArtifact().GetLatest().GetOrigin().GetPath()
		if d.Author != nil {
			fmt.Fprintf(&out, "%s was made by %s\n", name, display.OneLine(outcome.Author(d.Author, declared)))
		}
		if d.RewrittenBy != nil {
			fmt.Fprintf(&out, "%s was later written again with the same bytes; to record that command, release the recipe and declare it with:\n  --execution %s\n",
				name, display.OneLine(outcome.Author(d.RewrittenBy, declared)))
		}
		if len(d.LeftOut) > 0 {
			fmt.Fprintf(&out, "%s is declared without its sensitive paths, such as %s\n", name, display.OneLine(strings.Join(d.LeftOut, ", ")))
		}
		if len(d.Candidates) > 0 {
			fmt.Fprintf(&out, "%s has no recipe yet; repeat this command for that file with one of:\n", name)
		}
		for _, c := range d.Candidates {
			fmt.Fprintf(&out, "  --execution %s\n", display.OneLine(outcome.Author(c, declared)))
		}
	}
	return a.printf("%s", out.String())
}

// warnUnrecorded names the variables that the recipes of a declaration lack, once for each command.
// It also reports a missing chain, unless the caller asked for none.
func warnUnrecorded(ctx context.Context, a *app, c *client.Client, declared *skerryv1.DeclareArtifactsResponse, noChain bool) {
	recipes, seen := skerryv1connect.NewRecipeServiceClient(c.Connection()), map[string]bool{}
	for _, d := range declared.Results {
		v := d.GetArtifact().GetLatest()
		if v.GetRecipe().GetState() != skerryv1.ArtifactAvailable {
			continue
		}
		res, err := recipes.GetRecipe(ctx, connect.NewRequest(&skerryv1.GetRecipeRequest{Artifact: artifactNamed(d.Artifact.Id, v.Number)}))
		if err != nil { // it is another agent's
			continue
		}
		r := res.Msg.GetRecipe()
		if r.NoChain != "" && !noChain {
			_, _ = fmt.Fprintf(a.stderr, "skerry: note: the recipe of %s has only its last step, and no chain: %s\n", display.OneLine(d.Path), display.OneLine(r.NoChain))
		}
		names := slices.DeleteFunc(r.GetCommand().GetEnvNames(), func(name string) bool { _, ok := r.Command.Env[name]; return ok })
		if len(names) > 0 && !seen[r.ExecutionId] {
			seen[r.ExecutionId] = true
			_, _ = fmt.Fprintf(a.stderr, "skerry: note: the recipe of %s lacks the values of %s, so a rerun needs --env; to keep values that are not secret, release the recipe, "+
				"delete the file in a separate command, run the command with --record-env, and declare it again\n", display.OneLine(d.Path), strings.Join(names, ", "))
		}
	}
}
