package mcp

import (
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestDecodeLaunchOptions(t *testing.T) {
	for raw, want := range map[string]*skerryv1.RunOptions{
		`{"persistent_home": null}`: {}, `{"persistent_home": false}`: {PersistentHome: new(false)},
		`{"cpus": 0.5}`: {Cpus: 0.5}, `{"cpus": "2"}`: {Cpus: 2},
		`{"cpus": "NaN"}`: nil, `{"cpus": 1e999}`: nil, `{"cpus": true}`: nil,
	} {
		got := &optionArgs[skerryv1.RunOptions]{}
		_, err := decode([]byte(raw), paramsOf(reflect.TypeOf(*got)), reflect.ValueOf(got).Elem())
		if (want == nil && problem.Of(err).GetField() != "cpus") || (want != nil && (err != nil || !proto.Equal(got.Options, want))) {
			t.Errorf("%s: %+v, %v", raw, got, err)
		}
	}
}

func TestOverlapIsReportedWithinTheLimits(t *testing.T) {
	s := &skerryv1.Snapshot{Digest: "sha256:c", UnstableCount: 70, Unstable: strings.Fields(strings.Repeat(strings.Repeat("p", 4000)+" ", 50))}
	b, err := boundExecution(t.Context(), &skerryv1.Execution{Snapshot: s, Checkpoint: s, Overlapping: []string{"ex_2"}, Verdict: &skerryv1.Verdict{LeftoverProcesses: 3}})
	if err != nil || len(b.json) > maxJSON {
		t.Fatal(len(b.json), err)
	}
	for _, want := range []string{"checkpoint sha256:c", "ex_2", "and 62 more", "processes killed: 3"} {
		if !strings.Contains(b.text, want) {
			t.Errorf("no %q in %s", want, b.text)
		}
	}
}
