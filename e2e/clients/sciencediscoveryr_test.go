package clients

import (
	"fmt"
	"path/filepath"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	sd "skerry.internal/e2e/internal/sciencetest"
	"skerry.internal/envmgr/envmgrtest"
	"skerry.internal/internal/testkit/rtest"
)

// ScienceDiscovery's R environments start from a base that conda made.
//
//skerry:test alone needs=r,rattler
func TestREnvironmentOfScienceDiscovery(t *testing.T) {
	t.Parallel()
	rtest.Require(t)
	envmgrtest.RequireRattler(t)
	channel, cran, mirror := envmgrtest.NewChannel(t), rtest.New(t), rtest.New(t)
	channel.Add(envmgrtest.Package{Name: "r-base", Version: "4.2.2", Binary: true, Files: rtest.CondaFiles(t)})
	cran.Add("plain", "1.0", "", nil)
	cran.Index()
	workflows := mirror.Below("packages/" + rtest.Bioconductor(t) + "/workflows")
	workflows.Add("flow", "1.0", "", nil)
	workflows.Index()
	config := fmt.Sprintf("environments: {rattler: %q, allow_channels: [%q], cran: %q, bioconductor: %q}\nsandbox: {read_only: [%q]}\n",
		envmgrtest.RattlerDir, channel.URL, cran.Serve(), mirror.Serve(), filepath.Dir(envmgrtest.RattlerDir))
	d := devtest.NewWith(t, []string{"--runner-config", devtest.WriteFile(t, t.TempDir()+"/runnerd.yaml", config)})
	d.CommandAs(d.Ready.Token, "env", "create", "--name", "r-base", "--shared", "--language", "r", "--manager", "conda", "--channel", channel.URL)

	l := scienceListener(t, d)
	id := l.Call("POST /environments", sd.Object{"name": "stats", "language": "r"}).Want(201).Field("id")
	l.Call("POST /environments/"+id+"/install", sd.Object{"packages": []string{"plain"}, "manager": "cran"}).Want(201, "plain=1.0", "r-base=4.2.2")
	l.Call("POST /environments/"+id+"/install", sd.Object{"packages": []string{"flow"}, "manager": "bioconductor"}).Want(201, "flow=1.0", "plain=1.0")
	l.Call("POST /environments/"+id+"/uninstall", sd.Object{"packages": []string{"plain"}}).Want(201, `["r-base=4.2.2","flow=1.0"]`)
	l.Shell(`R -s -e 'library(flow)'`, sd.Object{"environmentId": id}).Want(200, `"exitCode":0`)

	_, token := d.Agent("ann")
	s := d.MCPAt(t, token, "?profile=sciencediscovery")
	s.Good("environment_create", devtest.ToolArgs{"name": "mine", "language": "r", "baseEnvironmentId": "r-base"})
	s.Good("environment_install", devtest.ToolArgs{"environmentId": "mine", "packages": []string{"flow"}, "manager": "bioconductor"})
	d.AwaitText(s, "environment_history", devtest.ToolArgs{"environmentId": "mine"}, "ready  install  2 packages")
}
