package homelimits

import (
	"context"
	"encoding/json"
)

// Usage is the part of a workspace's quota that its persistent home uses. That directory stays on the home runner.
type Usage struct {
	Bytes   int64 `json:"bytes"`
	Entries int64 `json:"entries"`
}

// UsageKey returns the journal's key for a workspace's Usage.
func UsageKey(workspace string) string { return "home-usage:" + workspace }

// ReadUsage returns zero amounts if none are recorded.
func ReadUsage(ctx context.Context, j Journal, workspace string) (u Usage, err error) {
	text, err := j.Meta(ctx, UsageKey(workspace))
	if text != "" {
		err = json.Unmarshal([]byte(text), &u)
	}
	return u, err
}

// WriteUsage replaces the recorded amounts.
func WriteUsage(ctx context.Context, j Journal, workspace string, u Usage) error {
	text, _ := json.Marshal(u) // it has only numbers
	return j.SetMeta(ctx, map[string]string{UsageKey(workspace): string(text)})
}
