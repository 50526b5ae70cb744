package profilespec

import (
	"reflect"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

func TestParse(t *testing.T) {
	got, err := Parse(&skerryv1.InstanceSpec{Image: "i", DropCapabilities: []string{"cap_net_raw", "MKNOD", "CHECKPOINT_RESTORE"},
		Ulimits: []*skerryv1.Ulimit{{Name: "stack", Soft: 5, Hard: -1}}})
	want := supervisor.Profile{DropCapabilities: 1<<unix.CAP_NET_RAW | 1<<unix.CAP_MKNOD | 1<<unix.CAP_CHECKPOINT_RESTORE,
		Ulimits: []supervisor.Ulimit{{Resource: unix.RLIMIT_STACK, Soft: 5, Hard: unix.RLIM_INFINITY}}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	for spec, field := range map[*skerryv1.InstanceSpec]string{
		{DockerDefaults: true}:                                                  "spec.dockerDefaults",
		{Image: "i", DropCapabilities: []string{"x"}}:                           "spec.dropCapabilities",
		{Image: "i", ExtraGroups: []string{""}}:                                 "spec.extraGroups",
		{Image: "i", Ulimits: []*skerryv1.Ulimit{{Name: "cpu"}, {Name: "cpu"}}}: "spec.ulimits",
	} {
		if _, err := Parse(spec); problem.Of(err).GetField() != field {
			t.Errorf("%v: got %v", spec, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("KILL", "locks", int64(1), int64(1))
	f.Add("cap_bpf", "nofile", int64(-1), int64(9))
	f.Fuzz(func(t *testing.T, name, limit string, soft, hard int64) {
		p, err := Parse(&skerryv1.InstanceSpec{Image: "i", DropCapabilities: []string{name}, ExtraGroups: []string{name},
			Ulimits: []*skerryv1.Ulimit{{Name: limit, Soft: soft, Hard: hard}}})
		if err != nil {
			return
		}
		if u := p.Ulimits[0]; u.Soft > u.Hard || u.Resource == unix.RLIMIT_LOCKS || p.DropCapabilities == 0 {
			t.Errorf("accepted %+v", p)
		}
	})
}
