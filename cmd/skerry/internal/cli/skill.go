package cli

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/filecopy"
	"skerry.internal/internal/format/skillpack"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func skillCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "skill", Short: "Add, review and publish a project's skills", Example: "  skerry skill add ./plot-style\n  skerry skill list"}
	project := c.PersistentFlags().String("project", "", "for admins: another project than their own")
	return group(c, skillAdd(a, project), skillList(a, project), skillDiff(a, project), skillPublish(a, project), skillDelete(a, project))
}

func skillsAPI(c *client.Client) skerryv1connect.SkillServiceClient {
	return skerryv1connect.NewSkillServiceClient(c.Connection())
}

func (a *app) skillTable(skills ...*skerryv1.Skill) error {
	rows := [][]string{{"NAME", "REVISION", "DIGEST", "CREATED", "DESCRIPTION"}}
	for _, s := range skills {
		revision := "draft"
		if !s.Draft {
			revision = fmt.Sprint(s.Revision)
		}
		rows = append(rows, []string{s.Name, revision, short(s.Digest), display.Stamp(s.Created), display.Fit(display.OneLine(s.Description), 80)})
	}
	return a.table(rows)
}

func skillAdd(a *app, project *string) *cobra.Command {
	var draft bool
	c := &cobra.Command{
		Use: "add SOURCE", Short: "Publish a skill from a local directory or zip file", Example: "  skerry skill add ./plot-style --project lab", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			files, err := skillpack.Load(args[0])
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			archive, err := skillpack.Pack(files)
			if err != nil {
				return err
			}
			path := ".skill-" + rand.Text() + ".tar"
			if _, err := filecopy.Upload(cmd.Context(), c.Files, &skerryv1.UploadHeader{Path: path, Concurrent: new(true)}, bytes.NewReader(archive)); err != nil {
				return err
			}
			defer func() { // a leftover only takes space
				_, _ = c.Files.DeleteFile(context.WithoutCancel(cmd.Context()), connect.NewRequest(&skerryv1.DeleteFileRequest{Path: path, Concurrent: new(true)}))
			}()
			return call(cmd, a, skillsAPI(c).DraftSkill, &skerryv1.DraftSkillRequest{Path: path, Project: *project, Publish: !draft},
				func(res *skerryv1.DraftSkillResponse) error { return a.skillTable(res.Skill) })
		}),
	}
	c.Flags().BoolVar(&draft, "draft", false, "store it as an inactive draft, which needs no admin token")
	return c
}

func skillList(a *app, project *string) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List published skills and drafts", Example: "  skerry skill list --project lab", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, skillsAPI(c).ListSkills, &skerryv1.ListSkillsRequest{Project: *project},
				func(res *skerryv1.ListSkillsResponse) error { return a.skillTable(res.Skills...) })
		}),
	}
}

func skillPublish(a *app, project *string) *cobra.Command {
	var digest string
	c := &cobra.Command{
		Use: "publish SKILL", ValidArgsFunction: skillNames(a, project), Short: "Make a draft the skill's next revision", Example: "  skerry skill publish plot-style --digest 3f9c2a71b0de", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, skillsAPI(c).PublishSkill, &skerryv1.PublishSkillRequest{Name: args[0], Project: *project, Digest: digest},
				func(res *skerryv1.PublishSkillResponse) error { return a.skillTable(res.Skill) })
		}),
	}
	c.Flags().StringVar(&digest, "digest", "", "publish only if the draft still has this digest, which skill diff prints")
	return c
}

func skillDelete(a *app, project *string) *cobra.Command {
	var draft bool
	c := &cobra.Command{
		Use: "delete SKILL", ValidArgsFunction: skillNames(a, project), Short: "Delete all revisions of a skill, or its draft", Example: "  skerry skill delete plot-style --draft", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, skillsAPI(c).DeleteSkill, &skerryv1.DeleteSkillRequest{Name: args[0], Project: *project, Draft: draft},
				func(*skerryv1.DeleteSkillResponse) error { return a.println("deleted", args[0]) })
		}),
	}
	c.Flags().BoolVar(&draft, "draft", false, "delete only the draft")
	return c
}

// skillNames completes the skills of the project that --project selects.
func skillNames(a *app, project *string) cobra.CompletionFunc {
	names := func(ctx context.Context, c *client.Client, at completing) (words []cobra.Completion, err error) {
		res, err := skillsAPI(c).ListSkills(ctx, connect.NewRequest(&skerryv1.ListSkillsRequest{Project: *project}))
		if err != nil || len(at.args) > 0 {
			return nil, err
		}
		for _, s := range res.Msg.Skills {
			words = append(words, word(s.Name)...)
		}
		return words, nil
	}
	return func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return offer(a, names, completing{cmd, args, typed})
	}
}
