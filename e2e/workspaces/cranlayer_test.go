package workspaces

import (
	"fmt"
	"path/filepath"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/envmgr/envmgrtest"
	"skerry.internal/internal/testkit/rtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

//skerry:test needs=r,rattler
func TestF40CRANLayerIsShipped(t *testing.T) {
	t.Parallel()
	rtest.Require(t)
	envmgrtest.RequireRattler(t)
	channel, cran := envmgrtest.NewChannel(t), rtest.New(t)
	channel.Add(envmgrtest.Package{Name: "r-base", Version: "4.2.2", Binary: true, Files: rtest.CondaFiles(t)})
	cran.Add("plain", "1.0", "", nil)
	cran.Index()
	a := devtest.NewApart(t, "")
	a.More = map[string]string{"two": "environments: {r: /usr/bin/no-r}\n",
		"one": fmt.Sprintf("environments: {rattler: %q, allow_channels: [%q], cran: %q}\nsandbox: {read_only: [%q]}\n", envmgrtest.RattlerDir, channel.URL, cran.Serve(), filepath.Dir(envmgrtest.RattlerDir))}
	for _, name := range []string{"one", "two"} {
		a.Node(name)
		a.Up(name)
	}
	ada := a.Keeper("ada")
	made, err := ada.Env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Runner: "one", Name: "stats", Manager: "conda", Channels: []string{channel.URL},
		File: "renv.lock", FileContents: map[string]string{"renv.lock": `{"Packages": {"plain": {"Version": "1.0", "Source": "CRAN"}}}`}}))
	if err != nil {
		t.Fatal(err)
	}
	first := ada.Ended(made.Msg.GetRevision())
	shipped, err := ada.Env.ShipEnvironment(t.Context(), connect.NewRequest(&skerryv1.ShipEnvironmentRequest{EnvironmentId: made.Msg.GetEnvironment().GetId(), Runner: "two"}))
	if err != nil {
		t.Fatal(err)
	}
	if rev := ada.Ended(shipped.Msg.GetRevision()); len(rev.GetPackages()) != 2 || rev.GetPackages()[1].GetSha256() != first.GetPackages()[1].GetSha256() {
		t.Errorf("shipped %v of %v", rev, first)
	}
	e := ada.Wait(t, ada.Start(t, `R -s -e 'library(plain); cat(path.package("plain"))'`, &skerryv1.RunOptions{EnvironmentId: shipped.Msg.GetEnvironment().GetId()}).Id)
	if ada.PlacedOn(t, e) != "two" || e.GetStdout().GetText() != "/opt/env/lib/R/site-library/plain" {
		t.Errorf("%v", e)
	}
}
