package secrets

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"skerry.internal/client"
	"skerry.internal/coordinator"
	"skerry.internal/proto/enroll"
	"skerry.internal/proto/identity"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type memoryStore struct {
	data    map[string]map[string][]byte
	refusal error
}

func (s *memoryStore) Secret(_ context.Context, name string) (*corev1.Secret, error) {
	return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}, Data: maps.Clone(s.data[name])}, nil
}

func (s *memoryStore) UpdateSecret(_ context.Context, secret *corev1.Secret) error {
	if s.refusal == nil {
		s.data[secret.Name] = maps.Clone(secret.Data)
	}
	return s.refusal
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startCoordinator(t *testing.T) (api *client.Client, endpoint string) {
	cfg := coordinator.DefaultConfig()
	cfg.DataDir, cfg.TLS.Cluster = t.TempDir(), true
	c, err := coordinator.New(t.Context(), cfg, coordinator.Deps{Logger: slog.New(slog.DiscardHandler)})
	check(t, err)
	t.Cleanup(func() { c.Close(context.Background()) })
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	var serving sync.WaitGroup
	serving.Go(func() { c.Serve(t.Context(), ln) })
	t.Cleanup(serving.Wait)
	token, err := c.EnsureToken(t.Context(), cfg.DataDir+"/token", skerryv1.RoleAdmin, "admin")
	check(t, err)
	endpoint = "https://" + ln.Addr().String()
	api, err = client.New(client.Config{Endpoint: endpoint, Token: token, CAFile: cfg.DataDir + "/tls/identity.pem"})
	check(t, err)
	t.Cleanup(api.Close)
	return api, endpoint
}

func TestOnlyTokensThatNoLongerWorkAreReplaced(t *testing.T) {
	api, endpoint := startCoordinator(t)
	ctx, store := t.Context(), &memoryStore{data: map[string]map[string][]byte{}, refusal: errors.New("forbidden")}
	var log strings.Builder
	k := Keeper{Release: "s", ClusterID: "cl_1", Store: store, Joins: api.Joins, Tokens: api.Tokens, Log: slog.New(slog.NewTextHandler(&log, nil))}
	if err := k.Refresh(ctx); !errors.Is(err, store.refusal) || log.Len() > 0 {
		t.Errorf("with Secrets that cannot be written: %v\n%s", err, &log)
	}
	store.refusal = nil
	replaces := func(want ...string) {
		t.Helper()
		before := maps.Clone(store.data)
		check(t, k.Refresh(ctx))
		same := func(name string) bool { return bytes.Equal(before[name][TokenKey], store.data[name][TokenKey]) }
		if got := slices.DeleteFunc(slices.Sorted(maps.Keys(store.data)), same); !slices.Equal(got, want) {
			t.Errorf("replaced %v, want %v", got, want)
		}
	}
	join := func(name string) error {
		id, err := identity.Open(t.TempDir())
		check(t, err)
		return enroll.Join(ctx, id, string(store.data["s-runner-join"][TokenKey]), enroll.Config{Name: name, Endpoints: func() []string { return []string{endpoint} }, Logger: k.Log})
	}
	replaces("s-admin", "s-coordinator-join", "s-metrics", "s-runner-join")
	check(t, errors.Join(join("s-runner-0"), join("s-storage-0")))
	if join("node17") == nil {
		t.Error("the token admits a name outside the release")
	}
	replaces()

	_, err := api.Joins.DenyMember(ctx, connect.NewRequest(&skerryv1.DenyMemberRequest{Role: identity.RoleRunner, Name: "s-runner-0"}))
	check(t, err)
	replaces("s-runner-join")
	check(t, join("s-runner-0"))

	_, err = api.Tokens.RevokeToken(ctx, connect.NewRequest(&skerryv1.RevokeTokenRequest{TokenId: string(store.data["s-admin"][idKey])}))
	check(t, err)
	delete(store.data, "s-metrics")
	replaces("s-admin", "s-metrics")

	_, err = api.Joins.RotateAuthority(ctx, connect.NewRequest(&skerryv1.RotateAuthorityRequest{}))
	check(t, err)
	replaces("s-coordinator-join", "s-runner-join")
	if n := bytes.Count(store.data["s-admin"][CAKey], []byte("BEGIN")); n < 2 {
		t.Errorf("during a rotation, ca.crt has %d certificates", n)
	}
}

func TestAJoinTokenIsReplacedDaysBeforeItExpires(t *testing.T) {
	for days, want := range map[time.Duration]bool{7: true, 4: true, 3: false, -1: false} {
		token := &skerryv1.JoinToken{Created: timestamppb.Now(), Expires: timestamppb.New(time.Now().Add(days * 24 * time.Hour)), MaxUses: joinUses}
		if got := admitsAll(token, &skerryv1.Authority{}); got != want {
			t.Errorf("with %d days left, it is kept: %t", days, got)
		}
	}
}

func TestOnlyForgottenTokensAreRevoked(t *testing.T) {
	api, endpoint := startCoordinator(t)
	ctx, store := t.Context(), &memoryStore{data: map[string]map[string][]byte{}}
	k := Keeper{Release: "s", ClusterID: "cl_1", Store: store, Joins: api.Joins, Tokens: api.Tokens, Log: slog.New(slog.DiscardHandler)}
	check(t, k.Refresh(ctx))
	joinToken, err := k.CoordinatorJoinToken(ctx)
	check(t, err)
	for _, name := range []string{"s-coordinator-0", "s-coordinator-1", "s-coordinator-2"} {
		id, err := identity.Open(t.TempDir())
		check(t, err)
		check(t, enroll.Join(ctx, id, string(joinToken), enroll.Config{Name: name, Endpoints: func() []string { return []string{endpoint} }, Logger: k.Log}))
	}
	_, err = api.Joins.DenyMember(ctx, connect.NewRequest(&skerryv1.DenyMemberRequest{Role: identity.RoleCoordinator, Name: "s-coordinator-2"}))
	check(t, err)
	if _, err := k.CoordinatorJoinToken(ctx); err == nil {
		t.Error("a removed pod got a token that refuses it")
	}
	revoked := map[string]bool{}
	for _, data := range store.data {
		revoked[string(data[idKey])] = true
	}
	for _, c := range []struct {
		role, description string
		revoked           bool
	}{
		{"admin", inPod + "s-coordinator-0", true}, // on a lost volume
		{"admin", inPod + "s-coordinator-1", false},
		{"admin", inPod + "s-coordinator-2", true},
		{"admin", inPod + "of-a-user", false},
		{"admin", fromSocket + "s-coordinator-0", false},
		{"admin", "in the Secret of-a-user", false},
		{"agent", "in the Secret s-admin", false},
		{"agent", inPod + "s-coordinator-2", false},
	} {
		res, err := api.Tokens.CreateToken(ctx, connect.NewRequest(&skerryv1.CreateTokenRequest{Role: c.role, Subject: "a-" + c.role, Description: c.description}))
		check(t, err)
		revoked[res.Msg.Token.Id] = c.revoked
	}
	_, err = api.Joins.CreateJoinToken(ctx, connect.NewRequest(&skerryv1.CreateJoinTokenRequest{Role: identity.RoleCoordinator, NamePattern: "s-coordinator-*"}))
	check(t, err)

	clear(store.data) // a reinstall
	_, err = k.RefreshPod(ctx, "s-coordinator-0")
	check(t, errors.Join(err, k.Refresh(ctx), k.Refresh(ctx)))
	_, tokens, err := k.tokenState(ctx)
	check(t, err)
	for _, token := range tokens {
		if got := token.Revoked != nil; got != revoked[token.Id] {
			t.Errorf("the %s token %q is revoked: %t", token.Role, token.Description, got)
		}
	}
	_, joins, err := k.joinState(ctx)
	check(t, err)
	for _, token := range joins {
		if got := token.Revoked != nil; got != revoked[token.Id] {
			t.Errorf("the join token %v is revoked: %t", token, got)
		}
	}
}

func TestTheSecretsOfAnotherClusterAreLeftAlone(t *testing.T) {
	store := &memoryStore{data: map[string]map[string][]byte{"s-coordinator-join": {ClusterKey: []byte("cl_2")}}}
	err := Keeper{Release: "s", ClusterID: "cl_1", Store: store}.Refresh(t.Context())
	if !errors.Is(err, ErrOtherCluster) || !strings.Contains(err.Error(), "cluster cl_1, but the Secrets have cl_2") {
		t.Errorf("got %v", err)
	}
}
