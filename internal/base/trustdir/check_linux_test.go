package trustdir

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// stranger is another user's UID and GID.
const stranger = 54390

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func shell(t *testing.T, script string) {
	t.Helper()
	if out, err := exec.Command("sh", "-ec", "umask 022; "+script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// site makes a directory that all users can enter the current one. It has the caller's home.
func site(t *testing.T) string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root, to give files to another user")
	}
	dir := t.TempDir()
	must(t, os.Chmod(filepath.Dir(dir), 0o755))
	must(t, os.Chmod(dir, 0o755))
	t.Chdir(dir)
	t.Setenv("HOME", dir+"/home")
	t.Setenv("SUDO_UID", "")
	must(t, os.Mkdir("home", 0o755))
	return dir
}

func TestRule(t *testing.T) {
	for name, c := range map[string]struct{ script, path, refused string }{
		"own":                       {"mkdir -p a/b", "a/b", ""},
		"missing":                   {"", "a/b", ""},
		"foreign":                   {"mkdir a; chown $X a", "a", "a"},
		"missing in foreign":        {"mkdir a; chown $X a", "a/b/c", "a"},
		"writable":                  {"mkdir -m 757 a", "a", "a"},
		"project":                   {"mkdir -p a/b/c; chown $X:$X a a/b; chmod 2770 a/b", "a/b/c", "a/b"},
		"shared group":              {"mkdir -p a/b; chgrp $X a; chmod 775 a", "a/b", "a"},
		"private group":             {"umask 002; mkdir -p a/b", "a/b", ""},
		"below sticky":              {"mkdir -p a/b; chmod 1777 a", "a/b", ""},
		"sticky":                    {"mkdir -m 1777 a", "a", "a"},
		"foreign sticky":            {"mkdir -p a/b; chmod 1777 a; chown $X a", "a/b", "a"},
		"foreign link in sticky":    {"mkdir -m 1777 a; mkdir b; ln -s ../b a/l; chown -h $X a/l", "a/l", "a/l"},
		"link to foreign":           {"mkdir -p a/b; chown $X a; ln -s $PWD/a/b l", "l", "a"},
		"link through writable":     {"mkdir -m 777 a; mkdir b; ln -s ../b a/l; ln -s a/l l", "l", "a"},
		"parent of a link's target": {"mkdir -p a/b a/c; chown $X a/c; ln -s a/b l", "l/../c", "a/c"},
		"below closed":              {"mkdir -p a/b/c; chmod 700 a; chmod 777 a/b", "a/b/c", ""},
		"writable below closed":     {"mkdir -p a/b; chmod 700 a; chmod 777 a/b", "a/b", "a/b"},
		"link out of closed":        {"mkdir -p a b/c; chmod 700 a; chmod 777 b; ln -s ../b/c a/l", "a/l", "b"},
		"writable file":             {"touch f; chmod 666 f", "f", "f"},
		"linked home":               {"mkdir -p nfs/me/b; chown $X nfs; rmdir home; ln -s nfs/me home", "home/b", ""},
		"foreign in home":           {"mkdir home/b; chown $X home/b", "home/b", "home/b"},
		"loop":                      {"ln -s l l", "l", ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir := site(t)
			shell(t, fmt.Sprintf("X=%d; %s", stranger, c.script))
			err := Check(c.path)
			refusal, refused := errors.AsType[*Error](err)
			if refused != (c.refused != "") || refused && refusal.Path != filepath.Join(dir, c.refused) {
				t.Fatalf("got %v, want a refusal of %q", err, c.refused)
			}
			if !refused {
				return
			}
			shell(t, err.Error()[strings.Index(err.Error(), "mkdir -p"):])
			if err := Check(c.path); err != nil {
				t.Errorf("after the remedy: %v", err)
			}
		})
	}
}

func TestOthersCannotExtendTheList(t *testing.T) {
	site(t)
	shell(t, "mkdir -m 777 a; mkdir -p ~/.config/skerry; echo $PWD/a > ~/"+ListFile+"; chmod 666 ~/"+ListFile)
	if Check("a") == nil {
		t.Error("a list that all can write counts")
	}
}

func TestFurtherOwners(t *testing.T) {
	site(t)
	shell(t, fmt.Sprintf("mkdir a; mkdir -m 1777 tmp; touch a/f tmp/f; chown %d a a/f tmp/f", stranger))
	must(t, Check("a/f", stranger))
	if Check("tmp/f", stranger) == nil {
		t.Error("accepted a file that anybody could have created")
	}
	t.Setenv("SUDO_UID", fmt.Sprint(stranger))
	must(t, Check("a/f"))
}

func TestPrivateGroups(t *testing.T) {
	users := records([]byte("ann:x:1000:1000::/:\nbo:x:1001:100::/:\ncy:x:1002:1002::/:\nguest:x:1003:1002::/:\n"))
	for _, c := range []struct {
		group string
		user  int
		want  bool
	}{{"ann:x:1000:", 0, true}, {"ann:x:1000:ann", 0, true}, {"ann:x:1000:ann,bo", 0, false}, {"users:x:100:", 1, false}, {"bo:x:1001:", 1, false}, {"cy:x:1002:", 2, false}} {
		if got := isPrivate(records([]byte(c.group))[0], users[c.user], users); got != c.want {
			t.Errorf("%s: %t", c.group, got)
		}
	}
}

// allow gives the stranger permissions through an ACL.
func allow(t *testing.T, path string, mode, permissions uint32) {
	const owner, mask, other = 0x01, 0x10, 0x20
	acl := binary.LittleEndian.AppendUint32(nil, 2)
	for _, e := range [][2]uint32{{owner, 7}, {namedUser, permissions}, {owningGroup, mode >> 3 & 7}, {mask, 7}, {other, mode & 7}} {
		acl = binary.LittleEndian.AppendUint32(acl, e[0]|e[1]<<16)
		acl = binary.LittleEndian.AppendUint32(acl, stranger)
	}
	must(t, unix.Setxattr(path, aclAttribute, acl, 0))
}

// The kernel is the model: in an accepted tree, another user can neither add a file nor move a part of the path.
func TestAcceptedTreesResistAnotherUser(t *testing.T) {
	site(t)
	random := rand.New(rand.NewPCG(1, 2))
	modes := []uint32{0o755, 0o755, 0o711, 0o700, 0o750, 0o775, 0o2770, 0o777, 0o1777, 0o1770}
	var accepted, changed int
	for round := range 300 {
		path, script, tree := fmt.Sprint(round), "", ""
		must(t, os.Mkdir(path, 0o755))
		for range 3 {
			path += "/d"
			mode, uid, gid, acl := modes[random.IntN(len(modes))], stranger*(random.IntN(12)/11), stranger*random.IntN(2), random.IntN(8)
			must(t, os.Mkdir(path, 0o700))
			must(t, os.Chown(path, uid, gid))
			must(t, unix.Chmod(path, mode))
			if acl < 2 {
				allow(t, path, mode, []uint32{5, 7}[acl])
			}
			script += fmt.Sprintf("mv %s %[1]s2 || ", path)
			tree += fmt.Sprintf(" %o %d:%d acl %d;", mode, uid, gid, acl)
		}
		err := Check(path)
		change := exec.Command("sh", "-c", script+"touch "+path+"/runner.yaml")
		change.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: stranger, Gid: stranger}}
		succeeded := change.Run() == nil
		if succeeded && err == nil {
			t.Errorf("another user changed the accepted tree%s", tree)
		}
		if succeeded {
			changed++
		}
		if err == nil {
			accepted++
		}
	}
	if accepted < 30 || changed < 30 {
		t.Errorf("only %d trees were accepted, and %d changed", accepted, changed)
	}
}
