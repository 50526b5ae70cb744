package top

import (
	"testing"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestARankOpensItsGang(t *testing.T) {
	p := executionPart([]*skerryv1.Execution{{Id: "ex_2", RankOf: &skerryv1.RankOf{Gang: "ex_1", Rank: 3}}, {Id: "ex_1"}}, time.Now())
	if rows := p.sorted("rank 3 of ex_1", -1, false); len(rows) != 1 || rows[0].execution != "ex_1" {
		t.Errorf("%+v", rows)
	}
	gang := &skerryv1.Execution{Ranks: []*skerryv1.Rank{{Runner: "a", State: "running"}, {Rank: 1, Runner: "b", State: "queued"}}}
	if got := runnersOf(gang); got != "a (rank 0 running), b (rank 1 queued)" {
		t.Error(got)
	}
}
