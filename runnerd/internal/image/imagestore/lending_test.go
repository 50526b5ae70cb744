package imagestore

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"skerry.internal/cas"
	"skerry.internal/cas/peer"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/image/loan"
)

// lending connects a borrower to the real peer servers of its lenders. It mounts nothing.
type lending struct {
	*fixture

	key     ed25519.PrivateKey
	lenders map[string]*testLender
}

type testLender struct {
	*fixture

	server *peer.Server
	down   atomic.Bool
	// garbles makes it send wrong bytes.
	garbles  atomic.Bool
	requests atomic.Int32
}

func newLending(t *testing.T, names ...string) *lending {
	public, key, err := ed25519.GenerateKey(nil)
	must(t, err)
	l := &lending{key: key, lenders: map[string]*testLender{}}
	for _, name := range names {
		f := newFixture(t)
		l.lenders[name] = &testLender{fixture: f, server: peer.NewServer(f.cas, peer.ServerConfig{Verifier: peer.Verifier{Keys: []ed25519.PublicKey{public}, Source: name}})}
		t.Cleanup(l.lenders[name].server.Close)
	}
	l.fixture = newFixture(t)
	l.dial = func(source func() *skerryv1.PullSource) loan.Remote {
		return &testRemote{lenders: l.lenders, source: source, store: l.cas}
	}
	l.restart()
	return l
}

func (l *lending) offers(agent, id string) (offers []*skerryv1.ImageLender) {
	for _, name := range slices.Sorted(maps.Keys(l.lenders)) {
		tree, err := l.lenders[name].Lender.Lend(&skerryv1.LendImageRequest{Agent: agent, Id: id, Borrower: "b", KeepS: 3600})
		must(l.t, err)
		offers = append(offers, l.offer(name, tree))
	}
	return offers
}

func (l *lending) offer(name, tree string) *skerryv1.ImageLender {
	root, err := cas.ParseDigest(tree)
	must(l.t, err)
	grant := peer.NewGrant(root, name, "b", time.Now(), time.Hour)
	token, err := grant.Sign(l.key)
	must(l.t, err)
	return &skerryv1.ImageLender{Tree: tree, Source: &skerryv1.PullSource{Runner: name, Grant: token}}
}

func (l *lending) borrow(agent, id string, offers []*skerryv1.ImageLender) error {
	b, release, err := l.Borrower.open(id)
	must(l.t, err)
	defer release()
	b.Lenders.Set(offers)
	return l.working(l.t.Context(), agent, func(j *job) error {
		return j.borrow(l.t.Context(), b, &skerryv1.BorrowImageRequest{Agent: agent, Id: id}, func() error { return nil })
	})
}

// requests returns a request for the start of each file in the root of an image's index.
func (l *lending) requests(agent, id string) map[string]ondemand.Request {
	data, err := readIndex(l.t.Context(), l.cas, l.catalog.byID(id, ""))
	must(l.t, err)
	index, err := ondemand.ParseIndex(data)
	must(l.t, err)
	all := map[string]ondemand.Request{}
	for node := ondemand.RootID + 1; node <= index.Last(); node++ {
		file := index.Attributes(node).File
		all[index.Path(node)] = ondemand.Request{Image: id, Agent: agent, Range: ondemand.Range{Content: index.Files.At(file), File: file, Length: 1}}
	}
	return all
}

func (l *lending) wantRead(r ondemand.Request, file string) {
	l.t.Helper()
	pieces, err := l.Borrower.read(l.t.Context(), r)
	must(l.t, err)
	if string(bytes.Join(pieces, nil)) != file[r.Offset:][:r.Length] {
		l.t.Fatalf("%d bytes at %d of file %d are wrong", r.Length, r.Offset, r.File)
	}
}

// lentImage gives all lenders an image with random files of some sizes, which are named by their numbers.
func (l *lending) lentImage(owners []string, sizes ...int) (id string, files map[string]string) {
	files = map[string]string{}
	var members []imagetest.File
	random := rand.NewChaCha8([32]byte{})
	for i, size := range sizes {
		content := make([]byte, size)
		_, _ = random.Read(content)
		files[fmt.Sprint(i)] = string(content)
		members = append(members, imagetest.Text(fmt.Sprint(i), 0o644, string(content)))
	}
	image := imagetest.Image{}.With(l.t, members[:1]...).With(l.t, members[1:]...)
	for _, lender := range l.lenders {
		for _, owner := range owners {
			id = lender.upload(owner, "app", image).GetId()
		}
	}
	return id, files
}

type testRemote struct {
	lenders map[string]*testLender
	source  func() *skerryv1.PullSource
	store   *cas.Store
}

func (r *testRemote) Fetch(ctx context.Context, b peer.Batch) (peer.Stream, error) {
	from := r.lenders[r.source().GetRunner()]
	from.requests.Add(1)
	if from.down.Load() {
		return nil, io.ErrClosedPipe
	}
	var response testStream
	err := from.server.Fetch(ctx, "b", r.source().GetGrant(), b, func(s peer.Slice) error {
		s.Records = slices.Clone(s.Records)
		if n := len(s.Records); n > 0 && from.garbles.Load() {
			s.Records[n-1]++
		}
		response = append(response, s)
		return nil
	})
	return &response, err
}

func (r *testRemote) Read(ctx context.Context, refs []cas.Ref, _ time.Duration, accept func(peer.Object)) error {
	_, err := peer.ReadObjects(ctx, r, refs, peer.PullOptions{}, accept)
	return err
}

func (r *testRemote) Copy(ctx context.Context, tree cas.Digest, pace func(context.Context) error) (string, error) {
	if err := pace(ctx); err != nil {
		return "", err
	}
	_, err := peer.Pull(ctx, r.store, r, tree, peer.PullOptions{})
	return "", err
}

func (*testRemote) Close() {}

type testStream []peer.Slice

func (s *testStream) Next() (peer.Slice, error) {
	next := (*s)[0]
	*s = (*s)[1:]
	return next, nil
}

func (*testStream) Close() error { return nil }
