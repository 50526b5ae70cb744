package extras

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOnlyTheHostsACLsAreLeftSilently(t *testing.T) {
	naming := func(uid int) []byte {
		return acl{{1, 7}, {tagNamedUser, 6}, {4, 5}, {0x10, 7}, {0x20, 0}}.encode(Owner{UID: uid})
	}
	const hosts, agents = 4001, 4002
	parent := t.TempDir()
	if err := unix.Setxattr(parent, defaultACL, naming(hosts), 0); err != nil {
		t.Fatal(err)
	}
	tree := filepath.Join(parent, "tree")
	if err := os.MkdirAll(filepath.Join(tree, "data"), 0o755); err != nil {
		t.Fatal(err)
	}
	lacks := func() string {
		set, err := Read(t.Context(), Source{Dir: tree, Owner: Owner{os.Getuid(), os.Getgid()}})
		if err != nil {
			t.Fatal(err)
		}
		return set.Lacks
	}
	if got := lacks(); got != "" {
		t.Errorf("with an inherited ACL, it lacks %s", got)
	}
	if err := unix.Setxattr(filepath.Join(tree, "data"), accessACL, naming(agents), 0); err != nil {
		t.Fatal(err)
	}
	if got := lacks(); !strings.Contains(got, "data") || !strings.Contains(got, "names another user") {
		t.Errorf("with the agent's ACL, it lacks %q", got)
	}
}
