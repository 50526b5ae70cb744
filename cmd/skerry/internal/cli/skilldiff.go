package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"connectrpc.com/connect"
	"github.com/rogpeppe/go-internal/diff"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func skillDiff(a *app, project *string) *cobra.Command {
	var from, to uint32
	c := &cobra.Command{
		Use: "diff SKILL", ValidArgsFunction: skillNames(a, project), Short: "Compare a draft with the published skill, or two revisions", Args: cobra.ExactArgs(1),
		Example: "  skerry skill diff plot-style\n  skerry skill diff plot-style --from 1 --to 2",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			after, err := openSkill(cmd.Context(), c, &skerryv1.SkillSelector{Name: args[0], Project: *project, Revision: to, Draft: to == 0})
			if err != nil {
				return err
			}
			before, err := openSkill(cmd.Context(), c, &skerryv1.SkillSelector{Name: args[0], Project: *project, Revision: from})
			if err != nil && (from != 0 || problem.Of(err).GetReason() != problem.NotFound) {
				return err
			}
			text, err := diffSkills(cmd.Context(), before, after)
			if err != nil {
				return err
			}
			return a.report(map[string]string{"digest": after.digest, "diff": text}, "digest %s\n%s", after.digest, revealed(text))
		}),
	}
	c.Flags().Uint32Var(&from, "from", 0, "older revision (default: the latest)")
	c.Flags().Uint32Var(&to, "to", 0, "newer revision (default: the draft)")
	return c
}

// revealed escapes the characters with which a draft could hide text in a terminal.
func revealed(text string) string {
	var out strings.Builder
	for _, r := range strings.ReplaceAll(text, "\r\n", "\n") {
		if unicode.IsGraphic(r) || r == '\n' || r == '\t' {
			out.WriteRune(r)
		} else {
			fmt.Fprintf(&out, "<%U>", r)
		}
	}
	return out.String()
}

// skillSide is one of the compared packages.
type skillSide struct {
	api      *client.Client
	selector *skerryv1.SkillSelector
	digest   string
	files    map[string]*skerryv1.FileInfo
}

func openSkill(ctx context.Context, c *client.Client, selector *skerryv1.SkillSelector) (skillSide, error) {
	res, err := skillsAPI(c).ReadSkill(ctx, connect.NewRequest(&skerryv1.ReadSkillRequest{Skill: selector}))
	if err != nil {
		return skillSide{}, err
	}
	s := skillSide{c, selector, res.Msg.Skill.GetDigest(), map[string]*skerryv1.FileInfo{}}
	for _, f := range res.Msg.Files {
		s.files[f.Path] = f
	}
	return s, nil
}

// text returns a summary in place of a file that is binary or too large.
func (s skillSide) text(ctx context.Context, path string) ([]byte, error) {
	f := s.files[path]
	if f == nil {
		return nil, nil
	}
	res, err := skillsAPI(s.api).ReadSkill(ctx, connect.NewRequest(&skerryv1.ReadSkillRequest{Skill: s.selector, Path: path}))
	switch {
	case problem.Of(err).GetField() == "path":
		return fmt.Appendf(nil, "[not shown: %d bytes, %s]\n", f.Size, f.Digest), nil
	case err != nil:
		return nil, err
	case res.Msg.Skill.GetDigest() != s.digest:
		return nil, errors.New("the skill changed during the comparison; repeat the command")
	}
	return []byte(res.Msg.Text), nil
}

func diffSkills(ctx context.Context, before, after skillSide) (string, error) {
	var out strings.Builder
	all := maps.Clone(after.files)
	maps.Copy(all, before.files)
	for _, path := range slices.Sorted(maps.Keys(all)) {
		a, b := before.files[path], after.files[path]
		if a.GetMode() != b.GetMode() {
			fmt.Fprintf(&out, "mode %03o -> %03o %s\n", a.GetMode(), b.GetMode(), path)
		}
		if a.GetDigest() == b.GetDigest() {
			continue
		}
		old, errOld := before.text(ctx, path)
		text, err := after.text(ctx, path)
		if err := cmp.Or(errOld, err); err != nil {
			return "", err
		}
		out.Write(diff.Diff("a/"+path, old, "b/"+path, text))
	}
	return out.String(), nil
}
