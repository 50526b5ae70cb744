package state

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

func TestRecords(t *testing.T) {
	l := newLog(t)
	put := func(name, value string, expires int64, ifVersion *uint64) string {
		r := &raftlogv1.Record{Scope: "s", Kind: "k", Name: name, Agent: "ann", Value: []byte(value), Expires: &timestamppb.Timestamp{Seconds: expires}}
		a := l.apply(&raftlogv1.Command{Op: &raftlogv1.Command_PutRecord{PutRecord: &raftlogv1.PutRecord{Record: r, IfVersion: ifVersion}}})
		return cmp.Or(a.GetFailure().GetReason(), fmt.Sprint(a.GetCounted().GetChanged()))
	}
	absent := new(uint64(0))
	got := []string{put("a", "1", 3, absent), put("a", "2", 99, absent), put("a", "3", 99, absent), put("a", "4", 99, nil),
		put("b", "5", 99, nil), put("b", "", 99, nil), put("\x00", "6", 99, nil)}
	if want := "1 VERSION_CONFLICT 1 2 1 0 INVALID_ARGUMENT"; strings.Join(got, " ") != want {
		t.Errorf("got %v, want %s", got, want)
	}
	var saved bytes.Buffer
	restored := New()
	if _, err := l.s.Snapshot().WriteTo(&saved); err != nil || restored.Restore(&saved) != nil {
		t.Fatal("the snapshot was not restored", err)
	}
	view := restored.Read()
	if all := view.Records("s", "k", "", nil); len(all) != 1 || string(all[0].Value) != "4" || view.FamilyBytes("ann") == 0 {
		t.Error(all)
	}
	if expired := view.Records("s", "k", "a", &timestamppb.Timestamp{Seconds: 99}); len(expired) > 0 {
		t.Error(expired)
	}
}
