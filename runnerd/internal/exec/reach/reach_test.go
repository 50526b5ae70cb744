package reach

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"testing"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func listening(t *testing.T) *skerryv1.RankHost {
	t.Helper()
	host := &skerryv1.RankHost{Address: "127.0.0.1", Token: rand.Text()}
	stop, err := Listen(t.Context(), host)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	return host
}

func TestCheckSkipsOlderRunners(t *testing.T) {
	if err := Check(t.Context(), []*skerryv1.RankHost{listening(t), listening(t), {Address: "127.0.0.1"}, listening(t)}); err != nil {
		t.Error(err)
	}
}

// Hosts often have the same address on an interface that does not connect them, such as Docker's.
func TestAnotherHostIsNoConnection(t *testing.T) {
	first, second := listening(t), listening(t)
	elsewhere := func(h *skerryv1.RankHost) *skerryv1.RankHost {
		h = proto.CloneOf(h)
		h.Token = "another"
		return h
	}
	for _, c := range []struct {
		from, to *skerryv1.RankHost
		want     error
	}{{first, second, nil}, {first, elsewhere(second), errStranger}, {elsewhere(first), second, errNoWayBack}} {
		address := net.JoinHostPort(c.to.Address, fmt.Sprint(c.to.CheckPort))
		if err := call(t.Context(), c.from.Address, address, greeting{idOf(c.to), idOf(c.from), uint16(c.from.CheckPort)}); !errors.Is(err, c.want) {
			t.Errorf("got %v, want %v", err, c.want)
		}
	}
}
