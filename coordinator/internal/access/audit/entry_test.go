package audit

import (
	"maps"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestOutcomeNamesDaemonsThatDidNotReload(t *testing.T) {
	res := &skerryv1.ReloadDaemonsResponse{Daemons: []*skerryv1.Daemon{
		{Kind: "coordinator", Name: "head", LastReload: &skerryv1.Reload{}},
		{Kind: "runner", Name: "r1", LastReload: &skerryv1.Reload{Error: "unknown key"}},
		{Kind: "runner", Name: "r2", Problem: "not connected"},
	}}
	if got, want := outcome(res.ProtoReflect()), map[string]string{"notReloaded": "runner/r1 runner/r2"}; !maps.Equal(got, want) {
		t.Errorf("details %v, want %v", got, want)
	}
}
