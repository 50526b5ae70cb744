package workspace

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestAChangeOfOwnerKeepsSetIDBits(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root changes owners")
	}
	w := newBed(t).workspace(t)
	path := w.Tree() + "/program"
	if err := errors.Join(os.WriteFile(path, nil, 0o755), unix.Chmod(path, 0o6755), w.SetOwner(t.Context(), 4242, 4243)); err != nil {
		t.Fatal(err)
	}
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil || st.Uid != 4242 || st.Mode&0o7777 != 0o6755 {
		t.Errorf("owner %d, mode %o: %v", st.Uid, st.Mode, err)
	}
}
