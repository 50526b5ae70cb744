package hostports

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/tooltest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ssh finds its files by the user's account, and not by HOME.
const sshSetUp = `mkdir -p -m 700 ~/.ssh project; echo notes >notes.txt; echo main >project/main.py; head -c 5000000 /dev/urandom >project/data
ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519
own="-F $HOME/.ssh/config -i $HOME/.ssh/id_ed25519 -o UserKnownHostsFile=$HOME/.ssh/known_hosts -o BatchMode=yes"
ssh() { command ssh $own "$@"; }; scp() { command scp $own "$@"; }; export RSYNC_RSH="ssh $own"
`

//skerry:test needs=docker,sshd
func TestTheSSHGuide(t *testing.T) {
	t.Parallel()
	tooltest.Require(t, "sshd")
	page, err := os.ReadFile("../../docs/guides/ssh.md")
	if err != nil {
		t.Fatal(err)
	}
	var guide string
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		guide += block[1]
	}
	image := imagetest.Bash(t).With(t, imagetest.Symlink("usr/sbin/sshd", "/bin/usr/sbin/sshd"))
	for _, program := range []string{"/usr/sbin/sshd", "ssh-keygen", "rsync"} {
		image = image.With(t, imagetest.Program(t, program)...)
	}
	for name, start := range map[string]func(*testing.T) *devtest.Dev{
		"root":   func(t *testing.T) *devtest.Dev { return devtest.New(t) },
		"one id": func(t *testing.T) *devtest.Dev { return devtest.NewSingleIDDev(t, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			d := start(t)
			m := d.Machines(t, d.Ready.Token)
			m.Load("ssh", image)
			for user, spec := range map[string]*skerryv1.InstanceSpec{"app": {Image: "ssh"}, "added": {Image: "ssh", SudoUser: "added"}, "agent": {}} {
				shell := dockertest.WithoutListener(t, "SKERRY_ENDPOINT="+d.Ready.Endpoint, "SKERRY_TOKEN="+m.Token, "id="+m.Start(spec).ID)
				shell.Expect(sshSetUp+strings.ReplaceAll(guide, "ser app", "ser "+user)+`ssh $id id -un; ssh -tt $id tty
					scp $id:project/data back; cmp back project/data; ssh $id wc -c <back; fails ssh $id exit 7
					fails skerry port-forward --stdio $id 22`, "notes\nmain\n"+user+"\n/dev/pts/", "5000000\n7", "nothing listens on port 22")
			}
		})
	}
}
