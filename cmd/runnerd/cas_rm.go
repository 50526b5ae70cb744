package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"skerry.internal/cas"
)

// removedLine is what `cas rm --json` prints: what was let go of.
type removedLine struct {
	Head   string     `json:"head,omitempty"`
	Pin    string     `json:"pin,omitempty"`
	Lease  string     `json:"lease,omitempty"`
	Digest cas.Digest `json:"digest"` // of the tree that it kept
}

func casRemove(f *casFlags) *cobra.Command {
	var r removedLine
	c := &cobra.Command{
		Use: "rm (--head NAME | --pin NAME | --lease NAME)", Short: "Remove a head, pin or lease",
		Long: "Remove a head, pin or lease. The next garbage collection deletes the objects that nothing else references.\n" +
			"After permanent data loss, remove the references that runnerd cas verify reports, so that garbage collection can run again.",
		Example: "  runnerd cas rm --head cli:/home/me/project --store S\n  runnerd cas rm --pin project --store S --json", Args: cobra.NoArgs,
		RunE: f.onStore(false, func(cmd *cobra.Command, _ []string, s *cas.Store) error {
			if err := r.remove(cmd.Context(), s); err != nil {
				if errors.Is(err, cas.ErrNotFound) {
					err = fmt.Errorf("%w; `runnerd cas ls` lists heads, pins and leases", err)
				}
				return err
			}
			return f.printf(cmd.OutOrStdout(), r, "removed %s %q, which kept %s\n", r.kind(), cmp.Or(r.Head, r.Pin, r.Lease), r.Digest)
		}),
	}
	c.Flags().StringVar(&r.Head, "head", "", "head to remove")
	c.Flags().StringVar(&r.Pin, "pin", "", "pin to remove")
	c.Flags().StringVar(&r.Lease, "lease", "", "lease to remove")
	c.MarkFlagsOneRequired("head", "pin", "lease")
	c.MarkFlagsMutuallyExclusive("head", "pin", "lease")
	return c
}

func (r *removedLine) remove(ctx context.Context, s *cas.Store) (err error) {
	switch {
	case r.Head != "":
		h, err := s.Head(ctx, r.Head)
		if r.Digest = h.Tree; err != nil {
			return err
		}
		return s.DeleteHead(ctx, r.Head)
	case r.Pin != "":
		if r.Digest, err = s.PinnedTree(ctx, r.Pin); err != nil {
			return err
		}
		return s.Unpin(ctx, r.Pin)
	case r.Lease != "":
		if r.Digest, err = s.LeasedTree(ctx, r.Lease); err != nil {
			return err
		}
		return s.EndLease(ctx, r.Lease)
	}
	return errors.New("the name is empty: give the name of a head, a pin or a lease")
}

func (r *removedLine) kind() string {
	switch {
	case r.Pin != "":
		return "pin"
	case r.Lease != "":
		return "lease"
	}
	return "head"
}
