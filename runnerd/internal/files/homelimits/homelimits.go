// Package homelimits records the limits that a visiting workspace has brought from its home runner,
// and how much of them it uses there.
//
// The record is in the journal, so that a garbage collection finds it before the daemon has opened the workspace.
package homelimits

import (
	"context"

	"skerry.internal/internal/api/visit"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Journal stores text by key. It returns "" for a key that was never set.
type Journal interface {
	Meta(ctx context.Context, key string) (string, error)
	SetMeta(ctx context.Context, values map[string]string) error
}

// Key returns the journal's key for a workspace.
func Key(workspace string) string { return "home-limits:" + workspace }

// Read returns nil for a workspace that is not on a visit.
func Read(ctx context.Context, j Journal, workspace string) (limits *skerryv1.WorkspaceLimits, err error) {
	text, err := j.Meta(ctx, Key(workspace))
	if text != "" {
		limits = &skerryv1.WorkspaceLimits{}
		err = visit.Decode(text, limits)
	}
	return limits, err
}

// Write takes nil for a workspace that is no longer on a visit.
func Write(ctx context.Context, j Journal, workspace string, limits *skerryv1.WorkspaceLimits) error {
	return j.SetMeta(ctx, map[string]string{Key(workspace): visit.Encode(limits)})
}
