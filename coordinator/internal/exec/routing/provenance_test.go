package routing

import (
	"testing"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestTransfersAreTracedToTheirSource(t *testing.T) {
	record := &raftlogv1.Transfer{Source: "ws_a", SourceRunner: "far", Target: "ws_b", Snapshot: "sha256:1", Mappings: []*raftlogv1.Mapping{
		{Source: "out/table.csv", Target: "in/t.csv"}, {Source: "data", Target: "in/data/"}}}
	for path, want := range map[string]string{"in/t.csv": "out/table.csv", "in/data/x/y": "data/x/y", "./in/data": "data", "in/t.csv2": "", "in": ""} {
		var got skerryv1.TransferOrigin
		traceTransfer(&got, record, "ws_b", path)
		if got.SourcePath != want || (got.SourceWorkspace != "") != (want != "") {
			t.Errorf("%s comes from %v, want %q", path, &got, want)
		}
	}
	var got skerryv1.TransferOrigin
	traceTransfer(&got, &raftlogv1.Transfer{Source: "ws_a", Target: "ws_b", Mappings: []*raftlogv1.Mapping{{Source: "d", Target: "."}}}, "ws_b", "x/y")
	if got.SourcePath != "d/x/y" {
		t.Errorf("from a whole workspace: %v", &got)
	}
	// Another workspace's transfer, or none that is known, tells nothing.
	for _, r := range []*raftlogv1.Transfer{record, nil} {
		var got skerryv1.TransferOrigin
		if traceTransfer(&got, r, "ws_c", "in/t.csv"); got.SourceWorkspace != "" {
			t.Errorf("got %v", &got)
		}
	}
}
