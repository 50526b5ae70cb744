package binds

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/hostbind"
	"skerry.internal/sandbox"
)

func TestI7AGrantGivesOnlyAGroupOfItsUser(t *testing.T) {
	if !isRoot() {
		t.Skip("needs root")
	}
	const uid, own, other, foreign = 54998, 54990, 54991, 54992
	for name, c := range map[string]struct {
		mode        uint32
		fileGroup   int
		has, listed []int
		want        int
	}{
		"a member without an account":             {mode: 0o2610, fileGroup: own, has: []int{own}, want: own},
		"a non-member":                            {mode: 0o2610, fileGroup: foreign, listed: []int{own}, want: -1},
		"an earlier release":                      {mode: 0o2600, fileGroup: other, has: []int{other}, listed: []int{own, other}, want: other},
		"a non-member with the earlier mode":      {mode: 0o2600, fileGroup: foreign, listed: []int{own}, want: own},
		"the earlier mode, and no account either": {mode: 0o2600, fileGroup: foreign, want: noGroup},
	} {
		t.Run(name, func(t *testing.T) {
			writer := user{BindUser: sandbox.BindUser{UID: uid, GID: noGroup, Groups: c.has}}
			reader := user{sandbox.BindUser{UID: uid, GID: noGroup, Groups: c.listed}, setGIDHome(t, uid, c.fileGroup)}
			file := hostbind.Dirs(uid, reader.home)[1] + "/a.grant"
			must(t, writer.do(func() error {
				umask := unix.Umask(0)
				defer unix.Umask(umask)
				return unix.Mknod(file, unix.S_IFREG|c.mode, 0)
			}))
			// Root writes the content, because some kernels remove the bit at the user's write.
			must(t, os.WriteFile(file, []byte(`{"Agent":"ann","Key":"k"}`), 0))
			_, err := reader.readGrant(Settings{}, hostbind.Name{UID: uid, ID: "a"}, Request{Agent: "ann", Key: "k"})
			if (err != nil) != (c.want < 0) || err == nil && reader.GID != c.want {
				t.Errorf("group %d, %v; want %d", reader.GID, err, c.want)
			}
		})
	}
}

// setGIDHome returns a home whose directory of grants gives its files a group.
func setGIDHome(t *testing.T, uid, gid int) string {
	home, err := os.MkdirTemp("/tmp", "home")
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(home)) })
	must(t, os.Chmod(home, 0o755))
	dir := hostbind.Dirs(uid, home)[1]
	must(t, os.MkdirAll(dir, 0o755))
	must(t, os.Chown(dir, uid, gid))
	must(t, unix.Chmod(dir, 0o2700))
	return home
}
