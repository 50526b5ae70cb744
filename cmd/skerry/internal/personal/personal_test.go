package personal

import (
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"skerry.internal/client"
	"skerry.internal/internal/base/clientfile"
	"skerry.internal/internal/base/rendezvous"
	"skerry.internal/internal/format/slurm"
)

func TestDefaultsFollowSinfo(t *testing.T) {
	site := []slurm.Nodes{
		{Partition: "ascend", CPUs: 192, Mebibytes: 1000 << 10, GRES: map[string]int{"npu": 8}},
		{Partition: "cpu", Default: true, MaxTime: 90 * time.Minute, CPUs: 64, Mebibytes: 2000 << 10},
		{Partition: "cpu", Default: true, MaxTime: 90 * time.Minute, CPUs: 64, Mebibytes: 160 << 10},
		{Partition: "old", CPUs: 4, Mebibytes: 1, GRES: map[string]int{"gpu": 8}},
	}
	for _, c := range []struct{ given, first, last keys }{
		{keys{}, keys{"partition": "cpu", "cpus": 8, "memory": "18GiB", "time_limit": "90m"}, keys{"partition": "cpu", "time_limit": "1h"}},
		{keys{"gres": "npu:2"}, keys{"partition": "ascend", "cpus": 48, "memory": "225GiB", "time_limit": "4h"}, keys{"partition": "ascend", "time_limit": "1h"}},
		{keys{"gres": "gpu", "time_limit": "9h"}, keys{"partition": "old", "cpus": 1}, keys{"partition": "old"}},
		{keys{"cpus": 32, "time_limit": "9"}, keys{"partition": "cpu", "memory": "72GiB"}, keys{"partition": "cpu"}},
		{keys{"gres": "npu:9"}, keys{"time_limit": "1h"}, keys{"time_limit": "1h"}},
	} {
		got := suggest(site, c.given)
		if !maps.Equal(got[0], merge(c.first, c.given)) || !maps.Equal(got[len(got)-1], merge(c.last, c.given)) {
			t.Errorf("%v: got %v", c.given, got)
		}
	}
}

func TestADirectoryWithOtherFilesIsRefused(t *testing.T) {
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, poolsFile), []byte("mine"), 0o600)
	c, _ := Open(dir, io.Discard)
	_, err := c.Up(t.Context(), Options{Local: true})
	if entries, _ := os.ReadDir(dir); err == nil || !strings.Contains(err.Error(), "has other files") || len(entries) != 1 {
		t.Errorf("%v, with %v", err, entries)
	}
}

func TestAnotherClustersContextSurvivesRepeatedStarts(t *testing.T) {
	file := filepath.Join(t.TempDir(), "context.json")
	client.Config{Endpoint: "https://site.invalid", Token: "only copy", ContextFile: file}.Save()
	for _, host := range []string{"", "a", "b"} {
		a := Access{Summary: Summary{Dir: "/up", Endpoint: "https://login" + host + ".invalid"}, AdminToken: "admin", AgentToken: "agent"}
		agent, err := a.Save(file, host)
		if err != nil || PlaceOf(file) != (rendezvous.Place{Dir: "/up", Host: host}) || host != "" && readContext(agent).Token != "agent" {
			t.Errorf("host %q: %v, %v, %v", host, err, readContext(file), readContext(agent))
		}
	}
	if got := readContext(file + clientfile.PreviousSuffix); got.Token != "only copy" {
		t.Errorf("the earlier context is %v", got)
	}
}
