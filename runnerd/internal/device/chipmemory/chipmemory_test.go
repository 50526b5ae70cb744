package chipmemory

import (
	"context"
	"maps"
	"testing"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

type meta map[string]string

func (m meta) Meta(_ context.Context, key string) (string, error) { return m[key], nil }

func (m meta) SetMeta(_ context.Context, values map[string]string) error {
	maps.Copy(m, values)
	return nil
}

func TestChipsAreMissedForAWeekAcrossRestarts(t *testing.T) {
	type chips = map[string]uint32
	journal, start := meta{}, time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, step := range []struct {
		day              int
		present, missing chips
	}{
		{0, chips{"910": 4}, chips{}},
		{1, chips{}, chips{"910": 4}},
		{2, chips{"910": 3, "310": 1}, chips{"910": 1}},
		{6, chips{"910": 4}, chips{"310": 1}},
		{12, chips{"910": 2}, chips{"910": 2}},
		{14, chips{}, chips{"910": 2}},
		{20, chips{}, chips{}},
		{21, chips{"910": 1}, chips{}},
	} {
		var present []*skerryv1.ChipGroup
		for model, count := range step.present {
			present = append(present, &skerryv1.ChipGroup{Kind: "ascend", Model: model, Count: count})
		}
		got := chips{}
		for _, g := range (&Memory{Journal: journal}).Missing(t.Context(), start.AddDate(0, 0, step.day), present) {
			got[g.GetModel()] = g.GetCount()
		}
		if !maps.Equal(got, step.missing) {
			t.Errorf("day %d: missing %v, want %v", step.day, got, step.missing)
		}
	}
	if err := Forget(t.Context(), journal); err != nil {
		t.Fatal(err)
	}
	if got := (&Memory{Journal: journal}).Missing(t.Context(), start.AddDate(0, 0, 22), nil); len(got) > 0 {
		t.Errorf("after Forget: %v", got)
	}
}
