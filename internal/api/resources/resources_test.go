package resources

import (
	"math"
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestErrorsNameFieldAndLimit(t *testing.T) {
	capacity := &skerryv1.Capacity{MaxCpus: 4, MaxMemory: 3 << 29, MaxShm: 64 << 20}
	for want, o := range map[string]*skerryv1.RunOptions{
		"cpus: is -1":                      {Cpus: -1},
		"cpus: is NaN":                     {Cpus: math.NaN()},
		"cpus: is +Inf":                    {Cpus: math.Inf(1)},
		"at least 0.01":                    {Cpus: 0.001},
		"cpus: over the limit of 4 CPUs":   {Cpus: 4.5},
		"memory: is 512 bytes":             {Memory: "512"},
		"memory: ":                         {Memory: "-1G"},
		"memory: over the limit of 1.5GiB": {Cpus: 4, Memory: "2g"},
		"shm: over the limit of 64MiB":     {Memory: "1.5GiB", Shm: "65M"},
	} {
		r, err := Parse("", o)
		if err == nil {
			err = r.Check("", capacity)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q", o, err, want)
		}
	}
}
