package cluster

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// gangSaves has a real DataLoader on two ranks, of which one uses torchrun. The third rank fails.
func gangSaves(_ *gangbed, u user) { savesWith(u, torchPrefix+"/bin", 0) }

func savesWith(u user, bin string, saving time.Duration) {
	u.put("checkpoint.py")
	id := u.startGang(3, fmt.Sprintf(`PATH=%s:$PATH; case $SKERRY_NODE_RANK in
0) cd . && python3 checkpoint.py /data/shared/save 2>&1 | tee log;;
1) torchrun --nnodes 1 --node-rank 0 --master-addr 127.0.0.1 checkpoint.py /data/shared/save;;
2) %s; exit 7;;
esac`, bin, waitFor("crash")), "--grace", "10m")
	u.awaitLine(id, 2, "training")
	u.release("crash")
	u.awaitLine(id, 2, "stopping")
	time.Sleep(saving)
	u.release("save")
	if v := u.await(id, skerryv1.StateFailed).Verdict; v.GetRank() != 2 {
		u.t.Errorf("verdict %v", v)
	}
	u.wantAll(u.log(id), "[rank 0] saved\n", "[rank 1] saved\n")
}

func gangIsKilled(_ *gangbed, u user) {
	id := u.startGang(2, "trap 'echo term' TERM; echo up; while :; do read -t 0.1 <> <(:) || true; done", "--grace", "10m")
	u.awaitLine(id, 2, "up")
	_, _ = u.command.run("exec", "cancel", "--wait", "0", id) // it still runs
	u.awaitLine(id, 2, "term")
	u.skerry("exec", "cancel", "--kill", "--wait", "5m", id)
	u.await(id, skerryv1.StateCancelled)
}

func gangVariables(g *gangbed, u user) {
	tokens := func() (id string, tokens []string) {
		id = u.startGang(2, `echo "threads $OMP_NUM_THREADS $RAY_AUTH_MODE"; echo "token $(rev <<<$RAY_AUTH_TOKEN)"`, "--npu", "2", "--cpus", "2")
		u.await(id, skerryv1.StateCompleted)
		log := u.log(id)
		u.wantAll(log, "[rank 0] threads 1 token\n", "[rank 1] threads 1 token\n")
		for _, match := range regexp.MustCompile(`token (\w{20,})`).FindAllStringSubmatch(log, -1) {
			token := []byte(match[1])
			slices.Reverse(token)
			tokens = append(tokens, string(token))
		}
		if len(tokens) != 2 || tokens[0] != tokens[1] {
			u.t.Fatalf("the ranks have no common token: %s", log)
		}
		return id, tokens
	}
	id, first := tokens()
	if _, second := tokens(); first[0] == second[0] {
		u.t.Error("two gangs have the same token")
	}
	admin := g.asAdmin(u.t)
	for _, text := range []string{u.skerry("--json", "exec", "status", id), admin.skerry("--json", "exec", "list", "--everybody"), u.console("executions/" + id)} {
		if strings.Contains(text, first[0]) {
			u.t.Errorf("the token is in %s", text)
		}
	}
}

// gangLacksAConnection gives r2 a default route on an interface that leads nowhere.
func gangLacksAConnection(g *gangbed, u user) {
	ip := func(args string) {
		for _, n := range g.Nodes {
			if n.Name != "r2" {
				continue
			}
			if out, err := exec.Command("ip", strings.Fields("-n "+n.Namespace+" "+args)...).CombinedOutput(); err != nil {
				u.t.Fatalf("ip %s: %v: %s", args, err, out)
			}
		}
	}
	ip("link add mgmt0 type veth peer name mgmt1")
	defer ip("link del mgmt0")
	for _, args := range []string{"addr add 192.0.2.2/24 dev mgmt0", "link set mgmt0 up", "link set mgmt1 up", "route add default dev mgmt0"} {
		ip(args)
	}
	e := u.await(u.startGang(3, "echo ran", "--npu", "1"), skerryv1.StateFailed)
	if e.Verdict.Kind != skerryv1.VerdictStartFailed || e.Stdout.GetText() != "" {
		u.t.Errorf("%v", e)
	}
	u.wantAll(e.Verdict.Detail, "(r2, 192.0.2.2 on mgmt0) cannot connect", "network.policies.fabric.interface")
}
