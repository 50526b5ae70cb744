package member

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"skerry.internal/cmd/skerry-kube/internal/secrets"
	"skerry.internal/internal/base/endpoint"
)

// letters name volumes in tests: absent, unmounted, silent, empty and used.
const letters = "-m?eU"

func situationOf(ordinal, wanted int, cluster, volumes string) situation {
	s := situation{ordinal: ordinal, wanted: wanted, cluster: cluster}
	for _, letter := range volumes {
		s.volumes = append(s.volumes, volume(strings.IndexRune(letters, letter)))
	}
	return s
}

func TestEntry(t *testing.T) {
	for name, c := range map[string]struct {
		situation
		want entry
		why  string
	}{
		"a new release of one":                  {situationOf(0, 1, "", "e--"), entryCreate, ""},
		"a new release of three":                {situationOf(0, 3, "", "eee"), entryCreate, ""},
		"its second pod":                        {situationOf(1, 3, "", "eee"), entryWait, "coordinator 0 to create"},
		"that pod later":                        {situationOf(1, 3, "cl_1", "Uee"), entryJoin, ""},
		"one lost volume":                       {situationOf(0, 3, "cl_1", "eUU"), entryJoin, ""},
		"that, and lost Secrets":                {situationOf(0, 3, "", "eUU"), entryJoin, ""},
		"that, before the others have started":  {situationOf(0, 3, "", "e??"), entryWait, "waits for coordinator 1"},
		"two lost volumes, and a slow third":    {situationOf(0, 3, "", "ee?"), entryWait, "waits for coordinator 2"},
		"a reinstall of one over two others":    {situationOf(0, 1, "", "emm"), entryWait, "set coordinators.replicas=3"},
		"all volumes lost":                      {situationOf(0, 3, "cl_1", "eee"), entryWait, "has the cluster cl_1"},
		"the only volume lost":                  {situationOf(0, 1, "cl_1", "e--"), entryWait, "has the cluster cl_1"},
		"a removed pod that is wanted":          {situationOf(2, 3, "cl_1", "U?U"), entryJoin, ""},
		"a removed pod that is not":             {situationOf(2, 1, "cl_1", "UmU"), entryWait, "does not want"},
		"a removed pod 0, and all else is lost": {situationOf(0, 3, "", "Uee"), entryWait, "was removed"},
		"an uninstall":                          {situationOf(0, 0, "", "e--"), entryWait, "does not want"},
	} {
		if got, err := c.decide(); got != c.want || !strings.Contains(fmt.Sprint(err), c.why) {
			t.Errorf("%s: got %d, %v; want %d, %s", name, got, err, c.want, c.why)
		}
	}
}

func TestEveryCombinationOfVolumesAndSecrets(t *testing.T) {
	const kinds = len(letters)
	for n := range kinds * kinds * kinds {
		volumes := string([]byte{letters[n%kinds], letters[n/kinds%kinds], letters[n/kinds/kinds]})
		for ordinal, own := range volumes {
			if own != 'e' && own != 'U' {
				continue // a pod knows its own volume
			}
			for _, cluster := range []string{"", "cl_1"} {
				for wanted := range 4 {
					want := entryWait
					nothingIsKept := cluster == "" && strings.Trim(volumes, "e-") == ""
					anotherHasData := strings.Contains(volumes[:ordinal]+volumes[ordinal+1:], "U")
					if wanted > ordinal && anotherHasData {
						want = entryJoin
					} else if wanted > 0 && ordinal == 0 && nothingIsKept {
						want = entryCreate
					}
					if got, err := situationOf(ordinal, wanted, cluster, volumes).decide(); got != want || (err != nil) != (want == entryWait) {
						t.Errorf("pod %d of %d, volumes %s, Secrets %q: got %d, %v; want %d", ordinal, wanted, volumes, cluster, got, err, want)
					}
				}
			}
		}
	}
}

// namespace has empty Secrets.
type namespace struct {
	secrets.Store
	replicas int
	claims   bool
	outage   error
}

func (n namespace) Secret(context.Context, string) (*corev1.Secret, error) {
	return &corev1.Secret{}, n.outage
}

func (n namespace) Replicas(context.Context, string) (int, error) { return n.replicas, n.outage }

func (n namespace) HasClaim(context.Context, string) (bool, error) { return n.claims, n.outage }

// newPod returns pod 0, with files in its data directory.
func newPod(t *testing.T, api API, files map[string]string) *Pod {
	p := &Pod{Release: "s", Name: "s-coordinator-0", DataDir: filepath.Join(t.TempDir(), "data"), Peers: make([]string, 3), API: api, Log: slog.New(slog.DiscardHandler)}
	err := os.MkdirAll(filepath.Join(p.DataDir, "tls"), 0o700)
	for name, text := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(p.DataDir, name), []byte(text), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	return p
}

var certified = map[string]string{"tls/identity.pem": ""}

func TestOnlyANewReleaseCreatesACluster(t *testing.T) {
	down := namespace{outage: errors.New("no API")}
	removed := newPod(t, namespace{replicas: 1}, certified)
	if err := removed.setAside(t.Context()); err != nil {
		t.Fatal(err)
	}
	for want, p := range map[string]*Pod{
		"BOOTSTRAP=true": newPod(t, namespace{replicas: 1}, nil),
		"replicas=3":     newPod(t, namespace{replicas: 1, claims: true}, nil),
		"no API":         newPod(t, down, nil),
		"CLUSTER_JOIN=":  newPod(t, down, certified),
		"was removed":    removed,
	} {
		if got := fmt.Sprint(p.enter(t.Context())); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestAPodReportsItsVolumeToTheOthers(t *testing.T) {
	for want, p := range map[volume]*Pod{volumeEmpty: newPod(t, nil, nil), volumeUsed: newPod(t, nil, certified)} {
		probe := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, p.ready().Error(), http.StatusServiceUnavailable)
		}))
		got := askPod(t.Context(), probe.URL)
		probe.Close()
		if got != want {
			t.Errorf("got %d, want %d", got, want)
		}
	}
}

func TestTooFewPodsNameTheValueToSet(t *testing.T) {
	for replicas, want := range map[int]bool{0: false, 1: true, 3: false} {
		p := newPod(t, namespace{replicas: replicas}, map[string]string{endpoint.MembersFile: `["a","b","c"]`})
		if err := p.explainOutage(t.Context(), errors.New("no leader")); strings.Contains(err.Error(), "set coordinators.replicas=3") != want {
			t.Errorf("with %d pods: %v", replicas, err)
		}
	}
}
