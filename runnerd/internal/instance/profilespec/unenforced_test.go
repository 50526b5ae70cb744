package profilespec

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"skerry.internal/internal/api/rootmode"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

func TestUnenforcedNamesOnlyWhatWasAskedFor(t *testing.T) {
	all := &skerryv1.InstanceSpec{Memory: "1G", Cpus: 1, MaxProcesses: 9, NoNewPrivileges: true}
	for _, tc := range []struct {
		has        Cgroups
		spec       *skerryv1.InstanceSpec
		mode, want string
	}{
		{Cgroups{}, all, rootmode.Single, "cpus maxProcesses memory noNewPrivileges"},
		{Cgroups{Memory: true, Pids: true}, all, "range", "cpus"},
		{Cgroups{Memory: true, CPU: true, Pids: true}, all, "range", ""},
		{Cgroups{}, &skerryv1.InstanceSpec{}, rootmode.Single, ""},
	} {
		got := tc.has.Unenforced(&skerryv1.Instance{Spec: tc.spec, RootMode: tc.mode})
		if names := strings.Join(slices.Sorted(maps.Keys(got)), " "); names != tc.want {
			t.Errorf("%+v: got %q", tc, names)
		}
	}
}

func TestWhoIsProcessOne(t *testing.T) {
	main := &skerryv1.MainProcess{}
	for spec, want := range map[*skerryv1.InstanceSpec]string{
		{Image: "i", Init: new(true)}:                                    "",
		{Image: "i", Main: main}:                                         supervisor.OneIsMain,
		{Image: "i", Main: main, Init: new(true)}:                        supervisor.OneIsReaper,
		{Image: "i", Main: main, DockerDefaults: true}:                   "",
		{Image: "i", Main: main, DockerDefaults: true, Init: new(false)}: supervisor.OneIsMain,
		{Main: main}: "",
	} {
		if got, err := Parse(spec); err != nil || got.ProcessOne != want {
			t.Errorf("%v: got %q, %v", spec, got.ProcessOne, err)
		}
	}
}
