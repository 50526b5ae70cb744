package cli

import (
	"context"
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

type (
	pullRequest  = connect.Request[skerryv1.PullImageRequest]
	pullResponse = connect.Response[skerryv1.PullImageResponse]
)

// pullServer has the image "old" and the pool "cpu". Its registry lacks "absent".
type pullServer struct {
	rpc.UnimplementedImageServiceHandler
}

func (pullServer) PullImage(_ context.Context, req *pullRequest) (*pullResponse, error) {
	switch m := req.Msg; {
	case m.Pool != "" && m.Pool != "cpu":
		return nil, problem.Connect(problem.Missing("pool", "no such pool"))
	case m.Reference == "absent":
		return nil, problem.Connect(problem.Missing("reference", "no such tag"))
	default:
		return connect.NewResponse(&skerryv1.PullImageResponse{Image: &skerryv1.Image{Id: "id-" + m.Reference + m.Runner + m.Pool}, AlreadyStored: m.IfMissing && m.Reference == "old"}), nil
	}
}

func TestImagePull(t *testing.T) {
	_, handler := rpc.NewImageServiceHandler(pullServer{})
	server := httptest.NewServer(handler)
	defer server.Close()
	t.Chdir(t.TempDir())
	if err := os.WriteFile("list", []byte("old\nnew\nold\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args           string
		code           int
		stdout, stderr string
	}{
		{"old", 0, "id-old\n", ""},
		{"old --runner r", 0, "id-oldr\n", ""},
		{"new --file list --pool cpu", 0, "id-newcpu new\nid-oldcpu old\n", "[1/2] new: pulled\n[2/2] old: already stored\n"},
		{"--file list --refresh", 0, "id-old old\nid-new new\n", "[1/2] old: pulled\n"},
		{"absent new", 125, "id-new new\n", "[1/2] absent: failed\n[2/2] new: pulled\nskerry: absent: "},
		{"old new --json", 0, `{"images":[{"reference":"old","state":"already_stored","id":"id-old"},{"reference":"new","state":"pulled","id":"id-new"}]}` + "\n", ""},
		{"a b --pool typo --json", 125, `{"images":[{"reference":"a","state":"unfinished"},{"reference":"b","state":"not_started"}]}` + "\n", "no such pool"},
		{"--file -", 125, "", "--file -: it lists no images"},
		{"", 125, "", "REFERENCE or --file"},
		{"a --runner r --pool cpu", 125, "", "not both"},
		{"a b --parallel 0", 125, "", "--parallel"},
	} {
		code, stdout, stderr := commandAt(t, server.URL, strings.Fields("image pull --parallel 1 "+c.args)...)
		if code != c.code || stdout != c.stdout || !strings.Contains(stderr, c.stderr) || c.stderr == "" && stderr != "" {
			t.Errorf("%s: exit code %d\n%s%s", c.args, code, stdout, stderr)
		}
	}
}

func TestParseImageList(t *testing.T) {
	for _, text := range []string{"a\nb", "\ufeffa\r\n\r\n\ufeffb\r\n", "a\rb\r", "# caf\xe9\n\ta # first\n b\u00a0\n", "\xff\xfea\x00\r\x00\n\x00b\x00", "\xfe\xff\x00a\x00\n\x00b"} {
		if got, err := parseImageList([]byte(text)); err != nil || !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
	for text, want := range map[string]string{"a\r\n\r\nb c": "line 3", "a,b": "line 1", "a\u200b": `\u200b`, "a\x00\n\x00": "UTF-8", "# a\n": "no images"} {
		if _, err := parseImageList([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

// slowPulls takes a minute for each call. The first calls fail.
type slowPulls struct {
	rpc.ImageServiceClient
	failures         int64
	pullErr, listErr error
	calls            atomic.Int64
}

func (s *slowPulls) PullImage(ctx context.Context, req *pullRequest) (*pullResponse, error) {
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(time.Minute):
	}
	if s.calls.Add(1) <= s.failures {
		return nil, s.pullErr
	}
	return pullServer{}.PullImage(ctx, req)
}

func (s *slowPulls) ListImages(context.Context, *connect.Request[skerryv1.ListImagesRequest]) (*connect.Response[skerryv1.ListImagesResponse], error) {
	return connect.NewResponse(&skerryv1.ListImagesResponse{}), s.listErr
}

func TestLongPullOutlastsAProxy(t *testing.T) {
	cut := connect.NewError(connect.CodeUnavailable, errors.New("504 Gateway Timeout"))
	limited := problem.Connect(problem.New(connect.CodeUnavailable, problem.UpstreamFailed, "retry", "rate limit").Retry())
	for name, c := range map[string]struct {
		pullErr, listErr, want error
		later                  bool
		calls                  int64
	}{
		"a proxy's timeout":      {pullErr: cut, calls: 61},
		"a silent coordinator":   {pullErr: cut, listErr: cut, want: cut, calls: 1},
		"the registry's refusal": {pullErr: limited, want: limited, later: true, calls: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			images := &slowPulls{failures: 60, pullErr: c.pullErr, listErr: c.listErr}
			p := &puller{images: images}
			p.succeeded.Store(c.later)
			if _, err := p.pull(t.Context(), "a"); !errors.Is(err, c.want) || images.calls.Load() != c.calls {
				t.Errorf("%s: %v after %d calls", name, err, images.calls.Load())
			}
		})
	}
}

func TestInterruptedPrefetchFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out, err := os.Create(filepath.Join(t.TempDir(), "out"))
		if err != nil {
			t.Fatal(err)
		}
		defer out.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Second)
		defer cancel()
		err = newPrefetch(&app{stdout: out, stderr: out}, &puller{images: &slowPulls{}}, strings.Fields("a b c d e")).run(ctx, 2)
		printed, _ := os.ReadFile(out.Name())
		if err == nil || !strings.HasPrefix(err.Error(), "3 of 5 ") || !strings.HasSuffix(string(printed), "[2/5] still pulling c, d\nid-a a\nid-b b\nskerry: interrupted; the pulls that have begun continue on the runner; repeat this command to resume\n") {
			t.Errorf("%v\n%s", err, printed)
		}
	})
}
