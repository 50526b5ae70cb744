package owner

import (
	"testing"

	"skerry.internal/runnerd/journal"
)

func TestAnotherLoginNodeHasNoCopy(t *testing.T) {
	j, err := journal.OpenWith(t.Context(), t.TempDir(), "&vfs=unix-excl")
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	if err := (Owner{Host: "login1", Boot: "1", Inode: 7, Born: 5, Portable: true}).Record(t.Context(), j); err != nil {
		t.Fatal(err)
	}
	for next, want := range map[Owner]bool{
		{Inode: 7, Born: 5, Portable: true}: false,
		{Inode: 7, Portable: true}:          false,
		{Inode: 7, Born: 6, Portable: true}: true,
		{Inode: 8, Born: 5, Portable: true}: true,
		{Inode: 7, Born: 5}:                 true,
	} {
		next.Host, next.Boot = "login2", "2"
		if copied, err := next.Check(t.Context(), j); err != nil || copied != want {
			t.Errorf("%#v: copied is %v, %v", next, copied, err)
		}
	}
}
