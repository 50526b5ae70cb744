//go:build services

package slurm

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/sandboxtest"
)

// serviceSteps run in order, and share the variables in the file ids. $ON selects a pool.
var serviceSteps = []struct{ name, script, want string }{
	{"images", `for tag in postgres:16 redis:7 app:1; do skerry image build $ON --build-arg BASE=$BASE --target ${tag%:*} -t $tag $FILES; done`, `sha256:`},
	{"start", `db=$(skerry instance start $ON --image postgres:16 --group run42 --alias db --entrypoint --env POSTGRES_PASSWORD=x)
		app=$(skerry instance start $ON --image app:1 --group run42 --network mirror)
		declare -p db app >ids
		skerry instance show $app | grep "^root mode *$MODE"
		skerry instance wait --healthy $db`, `running\(healthy\)`},
	{"psql and Maven", `skerry sh --instance $app 'psql -h db -U postgres -c "select 1" && mvn package'`, `(?s)\(1 row\).*Downloaded.*https://repo.test/.*BUILD SUCCESS`},
	{"Java", `skerry sh --instance $app 'java Get.java http{,s}://repo.test/page'`, `^page\npage$`},
	{"Node", `skerry sh --instance $app 'node get.mjs http{,s}://repo.test/page'`, `^page\npage$`},
	{"aiohttp", `skerry sh --instance $app 'python3 get.py http{,s}://repo.test/page'`, `^page\npage$`},
	{"git over ssh", `skerry sh --instance $app 'set -e; git init -q /a; cd /a; head -c 3M /dev/urandom >f; git add f; git -c user.name=a -c user.email=a@git.test commit -qm pushed
		git push root@git.test:/repo HEAD:refs/heads/$HOSTNAME; git clone -b $HOSTNAME root@git.test:/repo /b; cmp f /b/f; git -C /b log --format=%s'`, `^pushed$`},
	{"a name outside the policy", `! skerry sh --instance $app 'node get.mjs http://denied.test/page' 2>&1`, `(?s)ENOTFOUND.*skerry: .*mirror`},
	{"an application", `start() { skerry instance start $ON --group run42 --health-interval 500ms --health-retries 240 --wait-healthy "$@" >&2; }
		start --image redis:7 --alias cache --health-cmd 'redis-cli ping' -- --protected-mode no --save ''
		start --image app:1 --alias web --health-cmd 'bash -c ": </dev/tcp/web/80"' -- python3 server.py
		skerry sh --instance $app 'node get.mjs http://web http://web'`, `^1\n3$`},
	{"the stop signal", `skerry instance stop --timeout 1m $db; skerry instance logs $db 2>&1`, `(?s)received fast shutdown request.*database system is shut down`},
	{"a resumed database", `skerry instance resume --wait-healthy $db >&2; skerry sh --instance $app 'python3 get.py http://web'`, `^6$`},
	{"a failed start", `! skerry instance start $ON --image postgres:16 --group run42 --entrypoint --wait-healthy 2>&1`, `(?s)exit code 1:.*POSTGRES_PASSWORD: is not set`},
	{"delete", `skerry instance delete --group run42 | wc -l; skerry instance list | wc -l`, `^5\n1$`},
}

// TestServices runs programs that ignore the proxy variables. The cases without Slurm are
// here too, because they share the servers, which need this package's private /etc/hosts and ports.
func TestServices(t *testing.T) {
	sandboxtest.Require(t, errMissing)
	outside := startServers(t)
	t.Run("root", func(t *testing.T) {
		h := newHost(t)
		outside.useFromDev(h, func(line string) *exec.Cmd {
			return h.rootCommand("export HOME=$PWD SUDO_UID=$(stat -c %u .); " + line)
		}, diskDir(h, 0))
	})
	t.Run("user", func(t *testing.T) {
		h := newHost(t)
		h.root(fmt.Sprintf("echo %d:1173741824:65536 >range; mount --bind range /etc/subuid; mount --bind range /etc/subgid", h.uid))
		outside.useFromDev(h, h.command, diskDir(h, h.uid))
	})
	t.Run("pilot", func(t *testing.T) {
		s := newSite(t, "")
		s.killStore()
		s.write(s.home+"/images.yaml", outside.registry.Config())
		s.run("cat images.yaml >>store.yaml")
		s.startStore()
		s.write(s.home+"/pilot.yaml", mirrorPolicy)
		s.configure(`cpus: 4, memory: 6G, time_limit: 240, idle_timeout: 1h`)
		s.provision()
		outside.use(s.host, s.command, "MODE=single ON=--runner=work")
	})
}

func diskDir(h *host, owner int) string {
	dir, err := os.MkdirTemp("/var/tmp", "skerry-services-")
	h.check(err)
	h.check(os.Chown(dir, owner, owner))
	h.t.Cleanup(func() { waittest.Until(h.t, "the removal of "+dir, func() bool { return os.RemoveAll(dir) == nil }) })
	return dir
}

func (s servers) useFromDev(h *host, shell func(string) *exec.Cmd, data string) {
	h.write(h.dir+"/runnerd.yaml", s.registry.Config()+mirrorPolicy)
	h.start("dev", shell(fmt.Sprintf("exec skerry dev --data %s --listen %s --runner-config %s/runnerd.yaml --ready-file ready", data, suitetest.FreeAddress(h.t), h.dir)))
	waittest.Until(h.t, "skerry dev", func() bool { return shell("test -e ready").Run() == nil })
	s.use(h, shell, "MODE=range ON=")
}

func (s servers) use(h *host, shell func(string) *exec.Cmd, variables string) {
	token := h.output(shell("touch ids; skerry token create --agent bob"))
	prelude := fmt.Sprintf(". ./ids; export SKERRY_TOKEN=%s BASE=%s FILES=%s/files %s\n", token, s.base, s.dir, variables)
	h.t.Cleanup(func() { h.output(shell(prelude + "skerry instance delete --group run42")) })
	for i, step := range serviceSteps {
		passed := h.t.Run(step.name, func(t *testing.T) {
			h := *h
			h.t = t
			if got := h.output(shell(prelude + step.script)); !regexp.MustCompile(step.want).MatchString(got) {
				t.Errorf("want %s in:\n%s", step.want, got)
			}
		})
		if !passed && i < 2 { // the others need the images and instances
			return
		}
	}
}
