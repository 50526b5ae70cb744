//go:build long

package networks

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const importTiny = "; skerry sh --env e 'python -c \"import tiny; print(tiny.VALUE)\"'"

func (s hardenedSite) docker(t *testing.T) *dockertest.Listener {
	return dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + s.D.Ready.Endpoint, "SKERRY_TOKEN=" + s.Token})
}

func TestNoNetworkNamespacesClientsWithSocketsDenied(t *testing.T) {
	onHardenedHost(t, "deny-sockets", func(t *testing.T, s hardenedSite) {
		name, wheel := devtest.PureWheel("tiny", "1.0")
		s.Client().Prints(t, &skerryv1.RunOptions{Stdin: wheel}, "mkdir wheels; cat >wheels/"+name, "")
		s.user.Expect("skerry env create --name e --language python --manager pip --no-index --find-links wheels tiny >&2"+importTiny, "1.0")
		s.user.Expect("skerry env install e --index-url "+s.index+" other 2>&1 || echo failed", "network.without_namespaces", "failed")
		s.docker(t).Expect("docker run --rm box env", "FALLBACK=no-sockets")
	})
}

func TestNoNetworkNamespacesClientsOnTheHostsNetwork(t *testing.T) {
	onHardenedHost(t, "host", func(t *testing.T, s hardenedSite) {
		s.user.Expect("skerry env create --name e --language python --manager pip --index-url "+s.index+" tiny >&2"+importTiny, "1.0")
		s.user.Dockerfile("FROM box\nRUN busybox wget -O /file http://" + s.page + "\nRUN --network=none env >>/file\n")
		s.user.Expect("skerry image build -t built . >&2; skerry sh --image built 'cat /file'", "the page", "FALLBACK=no-sockets")
		s.docker(t).Expect("docker run --rm box env; docker run --rm --network none box env; docker network create own; fails docker run --rm --network own box true",
			"FALLBACK=host-network", "FALLBACK=no-sockets", setting)
	})
}
