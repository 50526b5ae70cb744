package devtest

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

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func CPUPool() *skerryv1.PoolSpec {
	return &skerryv1.PoolSpec{Name: "cpu", Slots: 1, MaxPilots: 2, MaxTimeoutS: 3600, Labels: map[string]string{"kind": "plain"}}
}

const storeName = "store"

// PoolSite is a coordinator with the storage runner "store". The test is the
// provisioner, and its pilots are plain runnerd processes.
type PoolSite struct {
	*Apart
	Pools rpc.PoolServiceClient
}

func NewPoolSite(t *testing.T, specs ...*skerryv1.PoolSpec) *PoolSite {
	t.Helper()
	s := &PoolSite{Apart: startCoordinator(t, "tls: {cluster: true}\n")}
	// Pilots join over TLS. The test's clients reach it through a plain proxy.
	roots := x509.NewCertPool()
	s.Eventually("the CA", func() bool {
		pem, _ := os.ReadFile(s.Dir + "/head/tls/identity.pem")
		return roots.AppendCertsFromPEM(pem)
	})
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: s.api})
	proxy.Transport, proxy.FlushInterval, proxy.ErrorLog = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}, -1, log.New(io.Discard, "", 0)
	plain := httptest.NewServer(proxy)
	t.Cleanup(func() { plain.CloseClientConnections(); plain.Close() })
	s.Ready.Endpoint = plain.URL
	s.applyCondition()
	admin := &http.Client{Transport: Bearer(s.Ready.Token)}
	s.CA, s.Pools = s.Admin(), rpc.NewPoolServiceClient(admin, s.Ready.Endpoint)
	s.Eventually("the coordinator responds", func() bool {
		res, err := rpc.NewJoinServiceClient(admin, s.Ready.Endpoint).CreateJoinToken(t.Context(), connect.NewRequest(&skerryv1.CreateJoinTokenRequest{Role: "runner", Name: "store"}))
		if err == nil {
			s.Join(storeName, res.Msg.Secret, "storage_only: true\nsandbox: {bwrap: /nonexistent/bwrap}\n")
		}
		return err == nil
	})
	s.Up(storeName)
	for _, spec := range specs {
		s.Update(&skerryv1.UpdatePoolRequest{Spec: spec})
	}
	return s
}

func (s *PoolSite) Join(name, token, more string) {
	coordinator := s.api
	if name == storeName {
		coordinator = s.gatedApart.routeOfStore(s.api)
	}
	s.Nodes[name] = &Process{T: s.T, Name: "runnerd", Args: []string{"--config", WriteFile(s.T, s.Dir+"/"+name+".yaml",
		fmt.Sprintf("data_dir: %[1]s/%[2]s\nname: %[2]s\ncoordinators: [https://%[3]s]\njoin_token_file: %[4]s\nmetrics_listen: \"\"\n%[5]s", s.Dir, name, coordinator,
			WriteFile(s.T, s.Dir+"/"+name+".token", token), more))}}
	s.gatedApart.adoptInPool(name, s.Nodes[name])
	s.Nodes[name].Start()
}

func (s *PoolSite) Update(req *skerryv1.UpdatePoolRequest) {
	s.T.Helper()
	if _, err := s.Pools.UpdatePool(s.T.Context(), connect.NewRequest(req)); err != nil {
		s.T.Fatal(err)
	}
}

// Pool returns nil while the coordinator does not respond.
func (s *PoolSite) Pool(name string) *skerryv1.Pool {
	if res, err := s.Pools.ListPools(s.T.Context(), connect.NewRequest(&skerryv1.ListPoolsRequest{})); err == nil {
		for _, p := range res.Msg.Pools {
			if p.Spec.Name == name {
				return p
			}
		}
	}
	return nil
}

func (s *PoolSite) AwaitDemand(pool string, waiting, demand uint32) {
	s.T.Helper()
	waittest.For(s.T, fmt.Sprintf("%d wait for %d pilots of %s", waiting, demand, pool), func() error {
		if p := s.Pool(pool); p == nil || p.Waiting != waiting || p.Demand != demand {
			return fmt.Errorf("the pool is %v", p)
		}
		return nil
	})
}

func (s *PoolSite) Create(pool string) *skerryv1.CreatePilotResponse {
	s.T.Helper()
	res, err := s.Pools.CreatePilot(s.T.Context(), connect.NewRequest(&skerryv1.CreatePilotRequest{Pool: pool}))
	if err != nil {
		s.T.Fatal(err)
	}
	return res.Msg
}

// Pilot starts one and returns its name.
func (s *PoolSite) Pilot(pool, config string) string {
	s.T.Helper()
	created := s.Create(pool)
	s.Join(created.Pilot.Name, created.JoinToken, config)
	s.Up(created.Pilot.Name)
	return created.Pilot.Name
}

func (s *PoolSite) EndPilot(name, reason string, gone bool) {
	s.T.Helper()
	if _, err := s.Pools.EndPilot(s.T.Context(), connect.NewRequest(&skerryv1.EndPilotRequest{Pilot: name, Reason: &skerryv1.PoolProblem{Reason: reason}, Gone: gone})); err != nil {
		s.T.Fatal(err)
	}
}

// AwaitEnd waits until a pilot is deregistered for a reason, and has exited with 0
// unless the test killed it. Then it removes its data.
func (s *PoolSite) AwaitEnd(name, reason string) {
	s.T.Helper()
	pool, _, _ := strings.Cut(name, "-pilot-")
	s.Eventually(name+" ends as "+reason, func() bool {
		return slices.ContainsFunc(s.Pool(pool).GetEnded(), func(p *skerryv1.Pilot) bool { return p.Name == name && p.End.Reason == reason })
	})
	if p := s.Nodes[name]; p.Cmd.ProcessState == nil {
		if err := p.Cmd.Wait(); err != nil {
			s.T.Errorf("%s exited with %v", name, err)
		}
	}
	s.RemoveData(s.Dir + "/" + name)
}

func (s *PoolSite) Retire(name string) {
	s.T.Helper()
	s.EndPilot(name, "IDLE", false)
	s.AwaitEnd(name, "IDLE")
}
