package recipes

import (
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI12OutcomeOfARerun(t *testing.T) {
	exited := func(code int32) *skerryv1.Verdict {
		return &skerryv1.Verdict{Kind: "exited", ExitCode: &code, Owner: "task"}
	}
	for name, c := range map[string]struct {
		original     int32
		state        string
		verdict      *skerryv1.Verdict
		digest, want string
	}{
		"equal":                     {0, "completed", exited(0), "a", "same"},
		"unequal":                   {0, "completed", exited(0), "b", "different"},
		"not written":               {0, "completed", exited(0), "", "missing"},
		"failed after writing":      {0, "failed", exited(1), "a", "failed"},
		"failed like the original":  {1, "failed", exited(1), "a", "same"},
		"timed out after writing":   {0, "failed", &skerryv1.Verdict{Kind: "timed_out", Owner: "limit"}, "a", "failed"},
		"cancelled after writing":   {0, "cancelled", &skerryv1.Verdict{Kind: "cancelled", Owner: "caller"}, "a", "inconclusive"},
		"a device fault, with exit": {0, "failed", &skerryv1.Verdict{Kind: "exited", ExitCode: new(int32(0)), Owner: "cluster"}, "b", "inconclusive"},
		"lost":                      {0, "unknown", &skerryv1.Verdict{Kind: "lost"}, "", "inconclusive"},
		"not started":               {0, "failed", &skerryv1.Verdict{Kind: "start_failed"}, "", "inconclusive"},
	} {
		got, detail := judge(&raftlogv1.Rerun{Digest: "a", ExitCode: &c.original}, &skerryv1.Execution{State: c.state, Verdict: c.verdict}, c.digest)
		if got != c.want || strings.HasSuffix(detail, ": ") {
			t.Errorf("%s: %s (%s), want %s", name, got, detail, c.want)
		}
	}
}

// A new field of Command must change the request or what is not fixed, or be listed here.
func TestEveryRecordedOptionReachesTheRerun(t *testing.T) {
	ignored := []protoreflect.Name{"concurrent", "checkpoint_every_s", "instance", "user"}
	plain := &skerryv1.Recipe{Command: &skerryv1.Command{Network: "net"}}
	fields := plain.Command.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f, r := fields.Get(i), proto.CloneOf(plain)
		switch c := r.Command.ProtoReflect(); {
		case f.IsMap():
			c.Mutable(f).Map().Set(protoreflect.ValueOfString("k").MapKey(), protoreflect.ValueOfString("v"))
		case f.IsList():
			c.Mutable(f).List().Append(protoreflect.ValueOfString("x"))
		case f.Kind() == protoreflect.MessageKind:
			c.Mutable(f)
		default:
			c.Set(f, protoreflect.ValueOf(map[protoreflect.Kind]any{protoreflect.StringKind: "x", protoreflect.BoolKind: true,
				protoreflect.Uint32Kind: uint32(2), protoreflect.Uint64Kind: uint64(2), protoreflect.DoubleKind: 2.0}[f.Kind()]))
		}
		same := proto.Equal(requestOf(r, nil), requestOf(plain, nil)) && maps.Equal(unfixedOf(r, nil, true), unfixedOf(plain, nil, true))
		if same != slices.Contains(ignored, f.Name()) {
			t.Errorf("%s: has no effect: %v", f.Name(), same)
		}
	}
}

func TestUnfixedNamesWhatIsOutsideTheRecipe(t *testing.T) {
	r := &skerryv1.Recipe{Runner: "one", Devices: []*skerryv1.DeviceUse{{Kind: "ascend", Model: "910B"}, {Kind: "ascend"}}, Verdict: &skerryv1.Verdict{Kind: "timed_out"},
		Command: &skerryv1.Command{Complete: true, Shell: "/skills/fit/run", Network: "pypi", Volumes: []string{"atlas"}, EnvNames: []string{"KEY", "SEED", "TOKEN"}, Env: map[string]string{"SEED": "1"}}}
	ask := &skerryv1.RerunArtifactRequest{Env: map[string]string{"SEED": "2", "KEY": "hunter2"}}
	got := unfixedOf(r, ask, true)
	for kind, text := range map[string]string{"devices": "2 x ascend 910B", "network": "pypi", "volumes": "atlas", "host": "ran on one", "skills": "/skills", "stopped": "timed_out",
		"variables": "not recorded: TOKEN; variables with the caller's values: KEY, SEED"} {
		if !strings.Contains(got[kind], text) {
			t.Errorf("%s: %q lacks %q", kind, got[kind], text)
		}
		delete(got, kind)
	}
	if len(got) > 0 {
		t.Errorf("also: %v", got)
	}
	if o := optionsOf(r, ask); o.Env["SEED"] != "2" || len(o.RecordEnv) > 0 || o.Npu != 2 || o.NpuKind != "ascend" || !o.ReadOnlyVolumes {
		t.Errorf("the caller's values must be used, and not recorded: %v", o)
	}
}

func TestForksExpireADayAfterTheirEnd(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Unix(1e9, 0)
	ended := func(ago time.Duration) *skerryv1.Execution {
		return &skerryv1.Execution{State: skerryv1.StateCompleted, Times: &skerryv1.Times{Ended: timestamppb.New(now.Add(-ago))}}
	}
	for name, c := range map[string]struct {
		age  time.Duration
		e    *skerryv1.Execution
		err  error
		want bool
	}{
		"never started":           {2 * day, nil, nil, true},
		"still running":           {40 * day, &skerryv1.Execution{State: skerryv1.StateRunning}, nil, false},
		"ended an hour ago":       {3 * day, ended(time.Hour), nil, false},
		"ended two days ago":      {3 * day, ended(2 * day), nil, true},
		"files lost":              {2 * day, nil, problem.Missing("executionId", "no such execution"), true},
		"runner down":             {3 * day, nil, io.EOF, false},
		"runner down for a month": {31 * day, nil, io.EOF, true},
	} {
		if got := outlived(c.age, c.e, c.err, now); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
