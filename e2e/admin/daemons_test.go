package admin

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// The two daemons as an admin installs them: separate processes, files of
// configuration, TLS, tokens made with the first admin token; each is killed in
// the middle of an execution.
func TestDaemonsApart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cert, key := devtest.Certificate(t, dir)
	api := devtest.FreePort(t)
	head := &devtest.Process{T: t, Name: "coordinator", Args: []string{"--config", devtest.WriteFile(t, dir+"/coordinator.yaml",
		fmt.Sprintf("data_dir: %s/head\nlisten: %s\nmetrics_listen: \"\"\ntls: {cert_file: %s, key_file: %s}\n", dir, api, cert, key))}}
	node := &devtest.Process{T: t, Name: "runnerd", Args: []string{"--config", devtest.WriteFile(t, dir+"/runnerd.yaml",
		fmt.Sprintf("data_dir: %s/node\nname: node1\nlabels: {rack: a}\ncoordinators: [https://%s]\ntoken_file: %s/node.token\ntls: {ca_file: %s}\nmetrics_listen: \"\"\n", dir, api, dir, cert))}}
	t.Cleanup(func() {
		for _, p := range []*devtest.Process{head, node} {
			if p.Cmd != nil {
				p.Kill()
			}
			if t.Failed() {
				t.Logf("%s said:\n%s", p.Name, p.Log.String())
			}
		}
	})
	d := &devtest.Dev{T: t}
	d.Ready.Endpoint = "https://" + api
	head.Start()
	d.Eventually("the admin token", func() bool {
		b, err := os.ReadFile(dir + "/head/admin.token")
		d.Ready.Token = strings.TrimSpace(string(b))
		return err == nil
	})
	pool := x509.NewCertPool()
	pemBytes, _ := os.ReadFile(cert)
	pool.AppendCertsFromPEM(pemBytes)
	client := func(token string) *devtest.Client {
		h := &http.Client{Transport: devtest.TLSBearer{Token: token, Next: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}, ForceAttemptHTTP2: true}}}
		return &devtest.Client{Executions: rpc.NewExecutionServiceClient(h, d.Ready.Endpoint, connect.WithGRPC()), Files: rpc.NewFileServiceClient(h, d.Ready.Endpoint),
			Tokens: rpc.NewTokenServiceClient(h, d.Ready.Endpoint), Runners: rpc.NewRunnerServiceClient(h, d.Ready.Endpoint)}
	}
	admin := client(d.Ready.Token)
	var res *connect.Response[skerryv1.CreateTokenResponse]
	d.Eventually("the coordinator answers", func() (ok bool) {
		var err error
		res, err = admin.Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Role: "runner", Subject: "node1"}))
		return err == nil
	})
	devtest.WriteFile(t, dir+"/node.token", res.Msg.Secret+"\n")
	node.Start()
	up := func() bool {
		list, err := admin.Runners.ListRunners(t.Context(), connect.NewRequest(&skerryv1.ListRunnersRequest{}))
		return err == nil && len(list.Msg.Runners) == 1 && list.Msg.Runners[0].State == "up" && list.Msg.Runners[0].Labels["rack"] == "a"
	}
	d.Eventually("the runner is up", up)
	alice, err := admin.Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "alice"}))
	if err != nil {
		t.Fatal(err)
	}
	c := client(alice.Msg.Secret)
	devtest.WantState(t, c.Sh(t, "echo hi > f"), "completed", "exited")
	long := c.Start(t, "sleep 3; cat f; exit 5", nil)
	head.Kill()
	head.Start()
	node.Kill()
	node.Start()
	d.Eventually("the runner is up again", up)
	d.Eventually("calls reach it", func() bool { // its state is from before the crash at first
		_, err := c.Executions.GetExecution(t.Context(), connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: long.Id}))
		return err == nil
	})
	e := c.Wait(t, long.Id)
	devtest.WantState(t, e, "failed", "exited")
	if e.Verdict.GetExitCode() != 5 || e.Stdout.Text != "hi\n" || e.Runner != "node1" || e.Agent != "alice" {
		t.Fatalf("record %v", e)
	}
}
