package instances

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/tooltest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// rootProbe is something that tasks do as root. It needs the packages, and with realUsers a range of ids.
type rootProbe struct {
	name, packages, script string
	realUsers              bool
}

const soon = "soon() { for i in $(seq 600); do \"$@\" && return; sleep 0.1; done; false; }; "

var rootProbes = []rootProbe{
	{"redis", "redis-server", "redis-server --daemonize yes", false},
	{"redis stays", "redis-server", "soon redis-cli ping", false},
	{"useradd", "", "useradd -m app && mkdir /srv/d && touch /srv/d/f && chown -R app /srv/d", false},
	{"sudo", "sudo", "sudo true && sudo env | grep ^https_proxy=", false},
	{"the proxy after su", "", "su - app -c 'echo $https_proxy' | grep 3128", false},
	{"tmux", "tmux", "tmux new-session -d -s main", false},
	{"tmux stays", "tmux", "tmux send-keys -t main 'echo $((6*7))' Enter && soon sh -c 'tmux capture-pane -p -t main | grep ^42'", false},
	{"git", "git", "git init -q /srv/repo", false},
	{"cron", "cron", "cron", false},
	{"nginx on port 80", "nginx-light", "nginx && soon bash -c 'exec 3<>/dev/tcp/127.0.0.1/80 && echo GET / >&3 && grep nginx <&3'", false},
	{"su", "", `[ "$(su app -c 'id -un')" = app ]`, false},
	{"a user's sudo", "sudo", `echo 'app ALL=NOPASSWD: ALL' >/etc/sudoers.d/app && chmod 440 /etc/sudoers.d/app && visudo -c && [ "$(su app -c 'sudo id -u')" = 0 ]`, false},
	{"the sudo user's sudo", "sudo", `su ann -c 'sudo mkdir /opt/ann && sudo env' | grep ^https_proxy=`, false},
	{"is the image's", "sudo", `su ann -c 'sudo -V && /usr/bin/sudo -n true' | grep Sudoers`, true},
	{"a user's crontab", "cron", `su app -c 'echo "@daily true" | crontab - && crontab -l' | grep daily`, false},
	{"a cluster by hand", "postgresql", `su - postgres -c 'cd /usr/lib/postgresql/*/bin && ./initdb -N /tmp/db && ./pg_ctl -D /tmp/db -o "-p 5555" -l /tmp/log start && psql -p 5555 -c "select 1"'`, false},
	{"owners", "", `[ "$(stat -c %U /srv/d/f)" = app ]`, true},
	{"sshd", "openssh-server openssh-client", `mkdir -p /run/sshd && /usr/sbin/sshd && su app -c 'ssh-keygen -qN "" -f ~/.ssh/id_rsa -t rsa -b 2048 && cp ~/.ssh/id_rsa.pub ~/.ssh/authorized_keys' &&
		soon su app -c 'ssh -tt -o StrictHostKeyChecking=no localhost true'`, true},
	{"PostgreSQL", "postgresql", `service postgresql start && soon su postgres -c 'psql -c "select 1"'`, true},
	{"renaming a directory of the image", "", `perl -e 'rename "/usr/share/doc", "/usr/share/moved" or die $!'`, true},
}

// The quick size installs only Redis and sudo.
//
//skerry:test needs=debian
func TestAptInAnInstance(t *testing.T) {
	t.Parallel()
	tooltest.Require(t, "debian")
	listener, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		t.Fatal(err)
	}
	mirror := &http.Server{Handler: http.FileServer(http.Dir(devtest.DebianMirror))}
	go func() { _ = mirror.Serve(listener) }()
	t.Cleanup(func() { _ = mirror.Close() })
	registry := imagetest.StartRegistry(t, false)
	image := registry.Push(t, "debian:12", imagetest.Debian(t).With(t, imagetest.Text("etc/apt/sources.list", 0o644, fmt.Sprintf("deb [trusted=yes] http://%s ./\n", listener.Addr()))))
	for _, ids := range []string{"auto", "single"} {
		t.Run(ids, func(t *testing.T) {
			t.Parallel()
			config := devtest.WriteFile(t, t.TempDir()+"/runnerd.yaml", fmt.Sprintf("%s\nnetwork: {policies: {mirror: {allow: [%q]}}}\n", registry.Config(), listener.Addr()))
			d := devtest.NewWith(t, []string{"--runner-config", config}, "SKERRY_RUNNERD_IMAGES_IDS="+ids)
			probeRoot(d.Machines(t, d.Ready.Token).Start(&skerryv1.InstanceSpec{Image: image, Network: "mirror", SudoUser: "ann", Env: map[string]string{"DEBIAN_FRONTEND": "noninteractive"}}))
		})
	}
}

func probeRoot(x devtest.Machine) {
	run := func(name, script string) {
		if e := x.Client().Wait(x.T, x.Client().Start(x.T, soon+script, x.Options()).Id); e.State != skerryv1.StateCompleted {
			x.T.Errorf("%s: %v\n%s%s", name, e.Verdict, e.Stdout.GetText(), e.Stderr.GetText())
		}
	}
	probes := slices.DeleteFunc(slices.Clone(rootProbes), func(p rootProbe) bool {
		return suitetest.Size(0, 1) == 0 && !slices.Contains([]string{"", "redis-server", "sudo"}, p.packages)
	})
	var packages []string
	for _, p := range probes {
		packages = append(packages, p.packages)
	}
	run("apt-get", "apt-get update && apt-get install -y -o Dpkg::Options::=--force-unsafe-io "+strings.Join(packages, " "))
	// Only a root daemon's overlay can rename a directory of the image.
	realUsers := x.Get().RootMode == "range" && os.Getuid() == 0
	for _, p := range probes {
		if realUsers || !p.realUsers {
			run(p.name, p.script)
		}
	}
}
