package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"skerry.internal/cmd/skerry-kube/internal/secrets"
)

// oneSecret fails without data, like an API server that is down.
type oneSecret struct {
	secrets.Store
	data map[string][]byte
}

func (s oneSecret) Secret(context.Context, string) (*corev1.Secret, error) {
	if s.data == nil {
		return nil, errors.New("no API")
	}
	return &corev1.Secret{Data: s.data}, nil
}

func TestOnlyANewReleaseCreatesACluster(t *testing.T) {
	peer, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()
	running := []string{peer.Addr().String()}
	empty, filled := map[string][]byte{}, map[string][]byte{secrets.ClusterKey: []byte("cl_1"), secrets.TokenKey: []byte("t")}
	for name, c := range map[string]struct {
		pod, file string
		secret    map[string][]byte
		peers     []string
		want      string
	}{
		"a new release":            {"c-0", "other", empty, nil, "BOOTSTRAP=true"},
		"its second pod":           {"c-1", "other", empty, nil, "it waits"},
		"that pod later":           {"c-1", "other", filled, running, "CLUSTER_JOIN="},
		"the founder's restart":    {"c-0", founderFile, nil, nil, "BOOTSTRAP=true"},
		"a member's restart":       {"c-0", "tls/identity.pem", nil, nil, "CLUSTER_JOIN="},
		"a lost volume":            {"c-0", "other", filled, running, "CLUSTER_JOIN="},
		"the only volume":          {"c-0", "other", filled, nil, "has the cluster cl_1"},
		"a lost volume and Secret": {"c-0", "other", empty, running, "it waits"},
		"an unreadable Secret":     {"c-0", "other", nil, nil, "no API"},
	} {
		p := &Pod{Name: c.pod, DataDir: t.TempDir(), Peers: c.peers, Secrets: oneSecret{data: c.secret}}
		if err := errors.Join(os.Mkdir(p.DataDir+"/tls", 0o700), os.WriteFile(filepath.Join(p.DataDir, c.file), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprint(p.entry(t.Context()))
		if !strings.Contains(got, c.want) || exists(filepath.Join(p.DataDir, founderFile)) != strings.Contains(got, "BOOTSTRAP") {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
