package admin

import (
	"net"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
)

//skerry:test quick
func TestInitAndJoinGiveAWorkingCluster(t *testing.T) {
	t.Parallel()
	s, api := devtest.NewSetupShell(t), suitetest.FreeAddress(t)
	s.Run(`echo '{"endpoint": "https://earlier.invalid", "token": "kept"}' >context.json`)
	join := s.Run("coordinator init --runners 2 --advertise " + api + devtest.HostFlags("head"))
	s.Run("grep kept context.json.previous")
	s.Refused("coordinator init"+devtest.HostFlags("head"), "is not empty")
	s.Daemon("coordinator --config etc/head.yaml")
	s.Await("skerry --ca-file etc/cluster-ca.crt runner list")

	s.Run("echo 'slots: 3 # site policy' >etc/n1.yaml")
	s.Run(join + devtest.HostFlags("n1"))
	s.Run("grep -x 'slots: 3 # site policy' etc/n1.yaml")
	s.Daemon("runnerd --config etc/n1.yaml")
	s.Await("skerry sh 'echo $((6 * 7))' | grep -x 42")

	s.Run(join + devtest.HostFlags("n2"))
	s.Run(join + devtest.HostFlags("n2"))
	s.Refused(join+devtest.HostFlags("n2")+" --name other", `belongs to "n2"`)
	s.Refused(join+devtest.HostFlags("n3"), "all its 2 uses are spent")
	s.Run("test ! -e etc/n3.yaml")

	s.Run(`printf '\357\273\277' >token; skerry cluster join-token --runner --uses 5 --name-pattern 'n[3-12]' --expires 2d >>token`)
	join = "runnerd join --token-file token " + api
	s.Refused(join+devtest.HostFlags("n13"), "does not match")
	s.Run(join + devtest.HostFlags("n3"))
	s.Run("skerry cluster join-token list | grep 'used 1 of 5'")
}

func TestInitAndJoinAddACoordinator(t *testing.T) {
	t.Parallel()
	s, first, second := devtest.NewSetupShell(t), suitetest.FreeAddress(t), suitetest.FreeAddress(t)
	s.Run("coordinator init --advertise " + first + " --cluster-listen " + suitetest.FreeAddress(t) + devtest.HostFlags("c1"))
	s.Daemon("coordinator --config etc/c1.yaml")
	s.Await("skerry cluster join-token --coordinator >token")
	s.Run("coordinator join " + first + " --token-file token --advertise " + second + " --cluster-listen " + suitetest.FreeAddress(t) + devtest.HostFlags("c2"))
	s.Daemon("coordinator --config etc/c2.yaml")
	s.Await("SKERRY_TOKEN=$(cat c1/admin.token) skerry --ca-file etc/cluster-ca.crt --endpoint " + second + " cluster members | grep -w c2")
}

func TestInitReportsAReplacedContext(t *testing.T) {
	t.Parallel()
	s, flags := devtest.NewSetupShell(t), " --advertise "+suitetest.FreeAddress(t)
	if out := s.Run("coordinator init" + flags + devtest.HostFlags("first") + " 2>&1; cp context.json first.json"); strings.Contains(out, "replaced") {
		t.Errorf("there was no context to replace:\n%s", out)
	}
	_, back, _ := strings.Cut(s.Run("coordinator init"+flags+devtest.HostFlags("second")+" 2>&1"), "To switch back:")
	back, _, _ = strings.Cut(back, "\n")
	s.Run(back + "\ncmp first.json $SKERRY_CONTEXT")
}

func TestATakenMetricsPortHasARemedy(t *testing.T) {
	t.Parallel()
	s, api := devtest.NewSetupShell(t), suitetest.FreeAddress(t)
	s.Run("coordinator init --advertise " + api + devtest.HostFlags("head"))
	s.Refused("coordinator --config etc/head.yaml --metrics-listen "+api, "set metrics_listen in the configuration file")
}

func TestInitCanBeRepeatedAfterAFailure(t *testing.T) {
	t.Parallel()
	s := devtest.NewSetupShell(t)
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	line := "coordinator init" + devtest.HostFlags("head") + " --listen "
	s.Refused(line+busy.Addr().String(), "choose another --listen")
	s.Refused("touch file; SKERRY_CONTEXT=file/context.json "+line+suitetest.FreeAddress(t), "write context")
	s.Run(line + suitetest.FreeAddress(t))
}
