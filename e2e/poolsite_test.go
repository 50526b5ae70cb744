package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// poolSite is a coordinator with the storage runner "store". The test is the
// provisioner, and its pilots are plain runnerd processes.
type poolSite struct {
	*apart
	pools rpc.PoolServiceClient
}

func newPoolSite(t *testing.T, specs ...*skerryv1.PoolSpec) *poolSite {
	t.Helper()
	s := &poolSite{apart: newApart(t, "tls: {cluster: true}\n")}
	// Pilots join over TLS. The test's clients reach it through a plain proxy.
	roots := x509.NewCertPool()
	s.eventually("the CA", func() bool {
		pem, _ := os.ReadFile(s.dir + "/head/tls/identity.pem")
		return roots.AppendCertsFromPEM(pem)
	})
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: s.api})
	proxy.Transport, proxy.FlushInterval, proxy.ErrorLog = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}, -1, log.New(io.Discard, "", 0)
	plain := httptest.NewServer(proxy)
	t.Cleanup(func() { plain.CloseClientConnections(); plain.Close() })
	s.ready.Endpoint = plain.URL
	admin := &http.Client{Transport: bearer(s.ready.Token)}
	s.ca, s.pools = s.admin(), rpc.NewPoolServiceClient(admin, plain.URL)
	s.eventually("the coordinator responds", func() bool {
		res, err := rpc.NewJoinServiceClient(admin, plain.URL).CreateJoinToken(t.Context(), connect.NewRequest(&skerryv1.CreateJoinTokenRequest{Role: "runner", Name: "store"}))
		if err == nil {
			s.join("store", res.Msg.Secret, "storage_only: true\nsandbox: {bwrap: /nonexistent/bwrap}\n")
		}
		return err == nil
	})
	s.up("store")
	for _, spec := range specs {
		s.update(&skerryv1.UpdatePoolRequest{Spec: spec})
	}
	return s
}

func (s *poolSite) join(name, token, more string) {
	s.nodes[name] = &process{t: s.t, name: "runnerd", args: []string{"--config", writeFile(s.t, s.dir+"/"+name+".yaml",
		fmt.Sprintf("data_dir: %[1]s/%[2]s\nname: %[2]s\ncoordinators: [https://%[3]s]\njoin_token_file: %[4]s\nmetrics_listen: \"\"\n%[5]s", s.dir, name, s.api,
			writeFile(s.t, s.dir+"/"+name+".token", token), more))}}
	s.nodes[name].start()
}

func (s *poolSite) update(req *skerryv1.UpdatePoolRequest) {
	s.t.Helper()
	if _, err := s.pools.UpdatePool(s.t.Context(), connect.NewRequest(req)); err != nil {
		s.t.Fatal(err)
	}
}

// pool returns nil while the coordinator does not respond.
func (s *poolSite) pool(name string) *skerryv1.Pool {
	if res, err := s.pools.ListPools(s.t.Context(), connect.NewRequest(&skerryv1.ListPoolsRequest{})); err == nil {
		for _, p := range res.Msg.Pools {
			if p.Spec.Name == name {
				return p
			}
		}
	}
	return nil
}

func (s *poolSite) awaitDemand(pool string, waiting, demand uint32) {
	s.t.Helper()
	s.eventually(fmt.Sprintf("%d wait for %d pilots of %s", waiting, demand, pool), func() bool {
		p := s.pool(pool)
		return p != nil && p.Waiting == waiting && p.Demand == demand
	})
}

func (s *poolSite) create(pool string) *skerryv1.CreatePilotResponse {
	s.t.Helper()
	res, err := s.pools.CreatePilot(s.t.Context(), connect.NewRequest(&skerryv1.CreatePilotRequest{Pool: pool}))
	if err != nil {
		s.t.Fatal(err)
	}
	return res.Msg
}

// pilot starts one and returns its name.
func (s *poolSite) pilot(pool, config string) string {
	s.t.Helper()
	created := s.create(pool)
	s.join(created.Pilot.Name, created.JoinToken, config)
	s.up(created.Pilot.Name)
	return created.Pilot.Name
}

func (s *poolSite) endPilot(name, reason string, gone bool) {
	s.t.Helper()
	if _, err := s.pools.EndPilot(s.t.Context(), connect.NewRequest(&skerryv1.EndPilotRequest{Pilot: name, Reason: &skerryv1.PoolProblem{Reason: reason}, Gone: gone})); err != nil {
		s.t.Fatal(err)
	}
}

// awaitEnd waits until a pilot is deregistered for a reason, and has exited with 0
// unless the test killed it. Then it removes its data.
func (s *poolSite) awaitEnd(name, reason string) {
	s.t.Helper()
	pool, _, _ := strings.Cut(name, "-pilot-")
	s.eventually(name+" ends as "+reason, func() bool {
		return slices.ContainsFunc(s.pool(pool).GetEnded(), func(p *skerryv1.Pilot) bool { return p.Name == name && p.End.Reason == reason })
	})
	if p := s.nodes[name]; p.cmd.ProcessState == nil {
		if err := p.cmd.Wait(); err != nil {
			s.t.Errorf("%s exited with %v", name, err)
		}
	}
	s.removeData(s.dir + "/" + name)
}

func (s *poolSite) retire(name string) {
	s.t.Helper()
	s.endPilot(name, "IDLE", false)
	s.awaitEnd(name, "IDLE")
}
