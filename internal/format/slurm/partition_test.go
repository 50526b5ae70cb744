package slurm

import (
	"reflect"
	"testing"
	"time"
)

const sinfoOutput = "a site's greeting\ncpu*|infinite|64|256000|16|(null)|up|c[1-4]\nnpu|1-00:00:00|192|1500000|UNLIMITED|npu:910b:6(S:0,1),npu:310p:2,tmp:100G|inactive|n1\n"

func TestSinfoRowsAreParsed(t *testing.T) {
	want := []Nodes{
		{Partition: "cpu", State: "up", Names: "c[1-4]", Default: true, CPUs: 16, Mebibytes: 64000, GRES: map[string]int{}},
		{Partition: "npu", State: "inactive", Names: "n1", MaxTime: 24 * time.Hour, CPUs: 192, Mebibytes: 1500000, GRES: map[string]int{"npu": 8, "npu:910b": 6, "npu:310p": 2, "tmp": 1, "tmp:100G": 1}},
	}
	if got := parseNodes(sinfoOutput); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got)
	}
}

func TestGRESOfEachSlurmRelease(t *testing.T) {
	for text, want := range map[string]int{"npu": 1, "npu:2": 2, "gres:npu:2": 2, "gres/npu:2": 2, "gres/npu=2": 2, "gres/npu:910:4": 4, "N/A": 0, "": 0} {
		if got := ParseGRES(text); got["npu"] != want || want == 0 && len(got) > 0 {
			t.Errorf("%q: %v, want %d", text, got, want)
		}
	}
}

func FuzzParseNodes(f *testing.F) {
	f.Add(sinfoOutput)
	f.Fuzz(func(t *testing.T, out string) {
		for _, n := range parseNodes(out) {
			if n.Partition == "" || n.CPUs <= 0 || n.Mebibytes < 0 {
				t.Errorf("%+v", n)
			}
		}
	})
}
