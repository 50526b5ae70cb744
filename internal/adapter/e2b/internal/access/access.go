// Package access issues the tokens of a sandbox, and finds the sandbox of a URL that has none.
package access

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/api/bearer"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Purposes of sealed tokens.
const (
	// Full gives commands and files.
	Full = "access"
	// Traffic gives the sandbox's ports.
	Traffic = "traffic"
	// owner is the value of LabelOwner, which only a listener can use.
	owner = "owner"
)

// Labels of a sandbox's instance. Its other labels are its metadata.
const (
	// LabelKind is KindSandbox.
	LabelKind   = "e2b"
	KindSandbox = "sandbox"

	LabelTemplate   = "e2b.template"
	LabelOwner      = "e2b.owner"
	LabelPublic     = "e2b.public"
	LabelAutoResume = "e2b.auto_resume"
	LabelAutoPause  = "e2b.auto_pause"
	LabelMaskHost   = "e2b.mask_host"
	LabelHome       = "e2b.home"
	LabelNPU        = "skerry.npu"
	LabelNPUKind    = "skerry.npu_kind"
)

const (
	// maxKnown bounds the work of checking a signature. The cluster has the sandboxes that are forgotten.
	maxKnown = 1 << 15
	// listEvery limits the calls that requests without a credential can cause.
	listEvery = time.Second
)

// Tokens is safe for concurrent use.
type Tokens struct {
	sealer protocol.Sealer
	api    *client.Client
	// own is the listener's token, or "". It only lists instances.
	own string

	listing sync.Mutex
	listed  time.Time

	mu sync.Mutex
	// known has the access tokens that may have signed a URL.
	known map[string]bool
	// public maps instances to their access tokens.
	public map[string]string
}

// New returns Tokens for a listener whose own token may be empty.
func New(sealer protocol.Sealer, api *client.Client, own string) *Tokens {
	return &Tokens{sealer: sealer, api: api, own: own, known: map[string]bool{}, public: map[string]string{}}
}

// Owner returns LabelOwner for the caller's new sandboxes.
func (t *Tokens) Owner(ctx context.Context) string { return t.sealer.Seal(ctx, owner, nil) }

// Issue returns the caller's tokens for an instance. pending is as in protocol.Sandbox.
func (t *Tokens) Issue(ctx context.Context, in *skerryv1.Instance, pending string) (full, traffic string) {
	labels := in.GetSpec().GetLabels()
	npu, _ := strconv.ParseUint(labels[LabelNPU], 10, 32) // the creation checked it
	s := protocol.Sandbox{Instance: in.Id, HostSystem: in.RootMode == "none", AutoResume: labels[LabelAutoResume] != "",
		NPU: uint32(npu), NPUKind: labels[LabelNPUKind], MaskHost: labels[LabelMaskHost], Home: labels[LabelHome] != "", Pending: pending}
	full = t.sealer.Seal(ctx, Full, s)
	t.remember(full)
	if labels[LabelPublic] != "" {
		t.mu.Lock()
		t.public[in.Id] = full
		t.mu.Unlock()
	}
	return full, t.sealer.Seal(ctx, Traffic, s)
}

func (t *Tokens) remember(full string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.known[full] && len(t.known) >= maxKnown {
		clear(t.known)
		clear(t.public)
	}
	t.known[full] = true
}

// Open returns a context with the sandbox of a token, which acts as the token's holder.
func (t *Tokens) Open(ctx context.Context, purpose, token string) (context.Context, error) {
	var s protocol.Sandbox
	ctx, err := t.sealer.Open(ctx, purpose, token, &s)
	if err != nil {
		return ctx, err
	}
	if purpose == Full {
		t.remember(token)
	}
	return protocol.WithSandbox(ctx, s), nil
}

// Public is Open for a sandbox whose ports need no token.
func (t *Tokens) Public(ctx context.Context, instance string) (context.Context, error) {
	token := t.find(ctx, func() string {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.public[instance]
	})
	if token == "" {
		return ctx, protocol.Errorf(http.StatusForbidden, "the sandbox is not public; send its traffic access token in the header E2B-Traffic-Access-Token")
	}
	return t.Open(ctx, Full, token)
}

// Signed is Open for a signed URL of a file.
func (t *Tokens) Signed(r *http.Request) (context.Context, error) {
	ctx, q, operation, until := r.Context(), r.URL.Query(), "write", ""
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		operation = "read"
	}
	if text := q.Get("signature_expiration"); text != "" {
		if at, err := strconv.ParseInt(text, 10, 64); err != nil || at < time.Now().Unix() {
			return ctx, protocol.Errorf(http.StatusUnauthorized, "signature is already expired")
		}
		until = ":" + text
	}
	// A longer path is invalid, and would make the search slow.
	prefix, want := q.Get("path")+":"+operation+":"+q.Get("username")+":", []byte(q.Get("signature"))
	token := ""
	if len(prefix)+len(until) <= 4300 {
		token = t.find(ctx, func() string { return t.signer(prefix, until, want) })
	}
	if token == "" {
		return ctx, protocol.Errorf(http.StatusUnauthorized, "the signature is invalid, or the listener does not know its sandbox; connect to the sandbox and make the URL again")
	}
	return t.Open(ctx, Full, token)
}

func (t *Tokens) signer(prefix, suffix string, want []byte) string {
	t.mu.Lock()
	known := slices.Collect(maps.Keys(t.known))
	t.mu.Unlock()
	for _, token := range known {
		sum := sha256.Sum256([]byte(prefix + token + suffix))
		if subtle.ConstantTimeCompare([]byte("v1_"+base64.RawStdEncoding.EncodeToString(sum[:])), want) == 1 {
			return token
		}
	}
	return ""
}

// find runs look, and again after asking the cluster.
func (t *Tokens) find(ctx context.Context, look func() string) string {
	if token := look(); token != "" || t.own == "" {
		return token
	}
	asked := time.Now()
	t.listing.Lock()
	if t.listed.Before(asked) && pause.For(ctx, listEvery-time.Since(t.listed)) {
		t.listed = time.Now()
		t.list(ctx)
	}
	t.listing.Unlock()
	return look()
}

// list issues the creators' tokens for the sandboxes that the listener's own token sees.
func (t *Tokens) list(ctx context.Context) {
	ctx = bearer.With(context.WithoutCancel(ctx), t.own)
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req := &skerryv1.ListInstancesRequest{Labels: map[string]string{LabelKind: KindSandbox}, Everybody: true}
	all, err := List(ctx, t.api, req)
	if connect.CodeOf(err) == connect.CodePermissionDenied {
		req.Everybody = false
		all, _ = List(ctx, t.api, req) // the request is then refused as unknown
	}
	for _, in := range all {
		if creator, err := t.sealer.Open(ctx, owner, in.Spec.Labels[LabelOwner], new(any)); err == nil {
			t.Issue(creator, in, "")
		}
	}
}

// List returns all pages. It leaves out the runners that cannot be reached.
func List(ctx context.Context, api *client.Client, req *skerryv1.ListInstancesRequest) (all []*skerryv1.Instance, err error) {
	for req.Limit = cmp.Or(req.Limit, 1000); ; {
		res, err := api.Instances.ListInstances(ctx, connect.NewRequest(req))
		if err != nil {
			return nil, err
		}
		if all, req.PageToken = append(all, res.Msg.Instances...), res.Msg.NextPageToken; req.PageToken == "" {
			return all, nil
		}
	}
}
