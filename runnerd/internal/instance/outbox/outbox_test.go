package outbox

import (
	"os"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func taken(o *Outbox, after *skerryv1.HistoryCursor) (names []string, next *skerryv1.HistoryCursor) {
	for {
		page := o.Take(after)
		for _, r := range page.Records {
			names = append(names, r.Id)
		}
		if after = page.Next; !page.More {
			return names, after
		}
	}
}

func deleted(t testing.TB, o *Outbox, agent, id string) {
	o.Put(&skerryv1.InstanceRecord{Id: id, Agent: agent})
	if err := o.Retire(id); err != nil {
		t.Fatal(err)
	}
}

func TestARecordStaysUntilItHasBeenTakenForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Open(t.TempDir() + "/outbox")
		want := func(after *skerryv1.HistoryCursor, names ...string) *skerryv1.HistoryCursor {
			t.Helper()
			got, next := taken(o, after)
			if !slices.Equal(got, names) {
				t.Fatalf("got %v, want %v", got, names)
			}
			return next
		}
		o.Put(&skerryv1.InstanceRecord{Id: "live"})
		deleted(t, o, "ann", "gone")
		want(want(nil, "live", "gone"))
		time.Sleep(time.Hour)
		cursor := want(&skerryv1.HistoryCursor{Log: "other", Position: 9}, "live", "gone")
		want(cursor)
		time.Sleep(2 * keepTaken)
		want(cursor)
		want(nil, "live")
	})
}

func TestDeletedInstancesSurviveARestart(t *testing.T) {
	path := t.TempDir() + "/outbox"
	o := Open(path)
	deleted(t, o, "bob", "erased")
	for n := range minAppends + 5 {
		deleted(t, o, "ann", strconv.Itoa(n))
	}
	if got, _ := taken(Open(path), nil); len(got) != minAppends+6 {
		t.Errorf("%d records", len(got))
	}
	if err := o.Erase("bob"); err != nil {
		t.Fatal(err)
	}
	if got, _ := taken(Open(path), nil); len(got) != minAppends+5 || slices.Contains(got, "erased") {
		t.Errorf("%d records after the erasure", len(got))
	}
}

func FuzzADamagedFileKeepsLaterRecords(f *testing.F) {
	f.Add([]byte("\x03\n\x01a\x09\n"))
	f.Add(make([]byte, 64))
	f.Fuzz(func(t *testing.T, data []byte) {
		path := t.TempDir() + "/outbox"
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		deleted(t, Open(path), "ann", "later")
		if got, _ := taken(Open(path), nil); !slices.Contains(got, "later") {
			t.Error(got)
		}
	})
}
