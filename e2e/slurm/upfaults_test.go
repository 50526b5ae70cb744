//go:build long

package slurm

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
)

// onOtherNode returns a root command that runs a line as the user, on a login node named 127.0.0.2.
func (h *host) onOtherNode(line string) *exec.Cmd {
	cmd := h.rootCommand(fmt.Sprintf(`exec unshare --uts sh -c 'hostname 127.0.0.2 && exec setpriv --reuid %[1]d --regid %[1]d --clear-groups bash -ec "$LINE"'`, h.uid))
	cmd.Dir, cmd.Env = h.home, append(cmd.Env, "HOME="+h.home, "LINE="+line)
	return cmd
}

func TestUpResumesOnAnotherLoginNode(t *testing.T) {
	t.Parallel()
	h := newCluster(t, "").withUp()
	h.run(h.upLine())
	id := h.background("echo started; until [ -e go ]; do sleep 0.1; done; echo done >note")
	job := h.run("squeue --noheader --format=%i")
	if out := h.output(h.onOtherNode("skerry up; skerry status")); !strings.Contains(out, "up on localhost") || !strings.Contains(out, id) {
		t.Fatalf("the second node does not use the first one's cluster:\n%s", out)
	}
	if out, err := h.onOtherNode("skerry down").CombinedOutput(); err == nil || !strings.Contains(string(out), "runs on localhost; repeat the command there") {
		t.Fatalf("without ssh: %v: %s", err, out)
	}
	allowSSH(h, h)
	if out := h.output(h.onOtherNode("skerry up --registry registry.invalid")); !strings.Contains(out, "up on localhost") || !strings.Contains(out, "registry.invalid/*") {
		t.Fatalf("the change did not reach the first node:\n%s", out)
	}

	h.killDaemons()
	taken, err := net.Listen("tcp", "127.0.0.2:"+h.run(`grep -o '[0-9]*"]' `+upDir+`/coordinators.json | tr -d '"]'`))
	h.check(err)
	defer taken.Close()
	h.output(h.onOtherNode("skerry up"))
	h.await("skerry sh --concurrent 'touch go'")
	h.run("skerry exec logs --follow " + id)
	h.want("squeue --noheader --format=%i", job)

	// The handover needs the daemons, so skerry down starts them.
	h.background("echo later >>note; echo started; sleep 1000")
	h.killDaemons()
	h.want("skerry down >&2; squeue --noheader", "")
	h.want("skerry up >&2; skerry file cat note; skerry down >&2", "done\nlater")
}

func TestUpShowsAndCancelsAQueuedJob(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	h := c.withUp()
	other := c.occupy("--exclusive")
	h.run(h.upLine())
	id := h.run("skerry sh --background 'echo ran >note'")
	h.await("skerry status | grep '" + id + ".*PENDING (Resources)'")
	h.want("skerry down >&2; squeue --noheader --format=%i", other)
	h.run("scancel " + other + "; skerry up; skerry exec logs --follow " + id)
	h.want("skerry file cat note", "ran")

	page := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "page") }))
	defer page.Close()
	h.contains("skerry up --allow-host "+page.Listener.Addr().String()+" 2>&1", "has the old settings")
	h.want("HTTPS_PROXY=http://127.0.0.1:1 skerry sh 'curl -s --noproxy \"\" "+page.URL+"'", "page")

	h.run("echo '# mine' >>" + upDir + "/pools.yaml; cat " + upDir + "/*.yaml >before")
	h.refused("skerry up --registry registry.invalid --cpus 99", "--cpus")
	h.refused("skerry up --advertise none.invalid", "an address of this host")
	h.refused("skerry up --cpus 1 --runner-key slotts=1", "slotts")
	h.run("cat " + upDir + "/*.yaml | cmp - before; skerry up --cpus 1; grep '# mine' " + upDir + "/pools.yaml")
	h.run("skerry down --force")
	h.await(`test -z "$(squeue --noheader)"`)
}

func TestUpInAnAllocation(t *testing.T) {
	t.Parallel()
	c, _ := newNodeCluster(t, 2, "")
	h := c.withUp()
	h.refused("skerry up --slurm -- true", "needs an allocation")
	up := h.upLine() + `--advertise "$(hostname -I | tr -d ' ')" `
	batch := func(options, line string) string {
		h.write(h.home+"/job.sh", "#!/bin/bash\n"+line+"\necho exit $?\n")
		// A slow start or handover adds progress lines anywhere in the output.
		return "sbatch --quiet --wait --output=out --time=20 " + options + " job.sh; sed '/^skerry: waiting for /d' out"
	}
	h.want(batch("--nodes=2 --ntasks-per-node=2 --gres=npu:2", up+`--runner-key network.policies.fabric.host=true -- sh -c '
		skerry sh --nodes 2 --npu 2 --network fabric "echo \$SKERRY_NODES >note" 2>/dev/null; skerry runner list | grep -c "pilot.* up"; exit 7'`), "2\nexit 7")
	h.want("squeue --noheader --states=all | wc -l; ls -A scratch; ls .config/skerry/context.json 2>/dev/null || true", "1")
	h.nothingRuns()

	// The data stays for the next job. A command that cannot fit is refused, and the pilots stay.
	h.contains(batch("--nodes=1", up+`-- sh -c 'skerry sh --timeout 1h true; skerry sh --memory 900G true; skerry sh "ls note"'`), "LIMIT_EXCEEDED", "NO_RUNNER", "note\nexit 0")
	h.want("salloc --quiet --time=20 "+h.upLine()+"--advertise "+c.address+" -- skerry sh 'ls note'", "note")
	h.want("srun --quiet --time=20 --nodelist=node1 --gres=npu:1 "+h.upLine()+"--advertise 127.0.0.1 -- skerry sh --npu 1 'ls note'", "note")

	h.contains(batch("--mem=0", up+`-- sh -c 'skerry sh --memory 900G true; skerry sh "ls note"'`), "NO_RUNNER", "note\nexit 0")
	h.contains(batch("--array=3", up+`-- sh -c 'kill -9 $(skerry status | awk "/^coordinator/ {print \$4}"); until skerry sh "ls note"; do sleep 1; done'`), "started again", "note\nexit 0")

	// Lost pilots fail the job, although its command succeeds.
	h.contains(batch("", up+`-- sh -c 'scancel --signal=KILL $SLURM_JOB_ID.0; until skerry slurm status | grep -q "no pools"; do sleep 0.2; done'`), "pilots ended early", "exit 125")
	h.contains(batch("", up+"--pool-key 'setup=echo no module; false' -- echo ran"), "START_FAILED", "no module", "exit 125")

	h.run(h.upLine() + "--advertise " + c.address)
	h.contains(batch("--gres=npu:2", `skerry up --slurm --advertise 127.0.0.1 -- skerry sh --npu 2 'ls | wc -l'`), "is in use, so this job gets a new one", "0\nexit 0")
	h.want("skerry sh 'ls note'; skerry down >&2", "note")
	h.nothingRuns()
}

func TestUpInstallsAnArchiveOnALoginNode(t *testing.T) {
	t.Parallel()
	login, laptop := newCluster(t, "").withUp(), newHost(t).withUp()
	allowSSH(laptop, login)
	laptop.run("mkdir bin; cp /run/bin/skerry bin; tar -C / -c run/bin | gzip -1 >release.tar.gz; head -c 30000000 release.tar.gz >cut.tar.gz")
	up := login.upLine() + "--ssh login "
	laptop.refused(up, "add --archive")
	laptop.refused(up+"--archive cut.tar.gz", "cut.tar.gz: unexpected EOF")
	login.want("ls -A .local/share/skerry/programs", "")
	laptop.refused(up+"--archive release.tar.gz --partition none", "add --partition")
	laptop.run(up + `--archive release.tar.gz --pool-key "labels.a=it's \$HOME\\!"`)
	login.contains("cat "+upDir+"/pools.yaml", `it's $HOME\!`)
	laptop.want("skerry sh 'echo kept >note'; skerry down >&2; skerry up --ssh login >&2; skerry file cat note; skerry down >&2", "kept")
	login.want("squeue --noheader", "")
}

func TestUpResumesWithExpiredCertificates(t *testing.T) {
	t.Parallel()
	h := newCluster(t, "").withUp()
	h.run(h.upLine() + "; skerry down; cd " + upDir + "; rm -r coordinator storage agent.json; echo -720h >~/clock")
	kill := h.start("coordinator", h.command("SKERRY_TEST_CLOCK=clock exec coordinator --config "+upDir+"/coordinator.yaml"))
	h.await("grep serving " + h.dir + "/coordinator.log")
	kill()
	h.refused("openssl x509 -checkend 0 -in "+upDir+"/coordinator/tls/identity.pem", "will expire")
	h.run("skerry up; skerry sh 'echo kept >note'; skerry down; touch -d '30 days ago' " + upDir + "/storage/tls/identity.pem; mv " + upDir + " moved")
	h.want("skerry up --dir moved >&2; skerry sh 'cat note'; skerry down >&2", "kept")
}

func TestUpRunsContainersInShortJobs(t *testing.T) {
	t.Parallel()
	h, registry := newCluster(t, "").withUp(), imagetest.StartRegistry(t, false)
	image := registry.Push(t, "bash:1", imagetest.Bash(t))
	run := "skerry docker -- " + dockertest.Programs + "/docker run --rm " + image + " bash -c 'echo ran'"
	h.run(h.upLine() + "--time 10 --registry " + registry.Host)
	h.refused(run, "skerry up --registry http://"+registry.Host)
	h.want("skerry up --registry http://"+registry.Host+" >&2; "+run, "ran")

	// A pilot that is already leaving would wait for its instance.
	id := h.run("skerry instance start")
	h.run("skerry sh --instance " + id + " 'echo kept >/tmp/note'; skerry up --allow-host example.org")
	h.await("skerry status | grep leaving")
	h.run("timeout 200 skerry down")
	h.want("skerry up >&2; skerry instance resume "+id+" >&2; skerry sh --instance "+id+" 'cat /tmp/note'; skerry down >&2", "kept")
	h.want("salloc --quiet --time=5 skerry up --slurm -- "+run, "ran")
}

func TestUpOnNodesWithoutNetworkNamespaces(t *testing.T) {
	t.Parallel()
	h := newCluster(t, "").withUp()
	h.write(h.home+"/bin/hardened", `#!/bin/sh
exec unshare --map-current-user --keep-caps sh -c 'echo 0 >/proc/sys/user/max_net_namespaces && exec setpriv --inh-caps=-all --ambient-caps=-all /run/bin/runnerd "$@"' sh "$@"`)
	h.run(h.upLine() + "--pool-key runnerd=" + h.home + "/bin/hardened")
	id := h.run("skerry sh --background 'echo ran'")
	h.await("skerry status 2>&1 | grep -e --without-net-namespaces")
	h.contains("skerry up --without-net-namespaces deny-sockets", "no sockets")
	h.want("skerry exec logs --follow "+id, "ran")
	h.contains("skerry exec status --json "+id+"; skerry down", "+no-sockets")
}
