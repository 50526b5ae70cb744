package images

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/container"
	"google.golang.org/protobuf/proto"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild/dockerfile"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// sharedImages has one image from a registry for each name. It lists three at most.
type sharedImages struct {
	skerryv1connect.ImageServiceClient
	names []string
}

func idOf(name string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(name))) }

func (s sharedImages) ListImages(_ context.Context, req *connect.Request[skerryv1.ListImagesRequest]) (*connect.Response[skerryv1.ListImagesResponse], error) {
	var found []*skerryv1.Image
	for _, name := range s.names {
		if !strings.HasPrefix(idOf(name), req.Msg.IdPrefix) {
			continue
		}
		if short, _ := familiar(name); slices.Contains([]string{"", short, idOf(name)}, req.Msg.Image) {
			found = append(found, &skerryv1.Image{Id: idOf(name), Names: []string{name}, Architecture: "amd64"})
		}
	}
	return connect.NewResponse(&skerryv1.ListImagesResponse{Images: found[:min(len(found), 3)], Truncated: len(found) > 3}), nil
}

func (sharedImages) DeleteImage(context.Context, *connect.Request[skerryv1.DeleteImageRequest]) (*connect.Response[skerryv1.DeleteImageResponse], error) {
	e := problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "leave it", "it is shared")
	e.Field = "image"
	return nil, problem.Connect(e)
}

// serve returns a function from "METHOD PATH" to "STATUS BODY". A container uses the image "used".
func serve(names ...string) func(string) string {
	c := &protocol.Cluster{API: &client.Client{Images: sharedImages{names: names}}, Events: &protocol.Events{}, Log: slog.New(slog.DiscardHandler)}
	mux := http.NewServeMux()
	for pattern, handler := range New(c, func(id string) []string { return strings.Fields(map[string]string{idOf("used"): "c0ffee"}[id]) }).Routes() {
		mux.Handle(pattern, handler)
	}
	return func(request string) string {
		method, path, _ := strings.Cut(request, " ")
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest(method, path, nil))
		return fmt.Sprint(w.Code, " ", w.Body)
	}
}

func TestTruncatedListIsCompleted(t *testing.T) {
	names := []string{"build-cache:1", "build-cache:2", "build-cache:3", "build-cache:4"}
	for i := range 30 {
		names = append(names, fmt.Sprintf("task:V%d", 30-i))
	}
	call := serve(append(names, "task", "library/task:old", "other")...)
	for filters, want := range map[string]int{"": 33, `{"reference":["task"]}`: 32, `{"reference":["t*:V1*"]}`: 11, `{"dangling":["true"]}`: 0} {
		if got := call("GET /images/json?filters=" + url.QueryEscape(filters)); got[:3] != "200" || strings.Count(got, `"Id"`) != want {
			t.Errorf("%s: want %d images, got %s", filters, want, got)
		}
	}
}

func TestStatuses(t *testing.T) {
	call := serve("used", "host.example/a/json:1", "library/b")
	for _, c := range [][3]string{
		{"GET /images/host.example/a/json:1/json", "200", `"RepoTags":["host.example/a/json:1"]`},
		{"GET /images/" + shortID(idOf("used")) + "/json", "200", "used:latest"},
		{"GET /images/used@" + idOf("used") + "/history", "200", "used:latest"},
		{"GET /images/used/json?platform=linux/arm64", "404", "linux/amd64"},
		{"GET /images/Used/json", "400", "invalid reference format"},
		{"DELETE /images/used", "409", "container c0ffee"},
		{"DELETE /images/b", "200", `[{"Untagged":"b:latest"},{"Deleted":`},
		{"GET /images/b/json", "404", "No such image: b:latest"},
		{`POST /images/prune?filters={"dangling":["ture"]}`, "400", "invalid filter"},
		{"POST /images/prune", "200", `"ImagesDeleted":null`},
		{`POST /images/prune?filters={"dangling":["false"]}`, "200", "a/json:1"},
		{"POST /images/used/tag?repo=build-cache", "400", "reserved"},
		{"GET /images/used/json", "200", "used:latest"},
		{"POST /build?networkmode=host", "400", "--network=host"},
		{"POST /build", "400", "Cannot locate specified Dockerfile"},
	} {
		if got := call(c[0]); got[:3] != c[1] || !strings.Contains(got, c[2]) {
			t.Errorf("%q: got %s", c, got)
		}
	}
}

func TestCommitConfig(t *testing.T) {
	got := merged(&container.Config{Env: []string{"A=1", "P=80"}, Cmd: []string{"old"}, User: "app"}, &container.Config{Env: []string{"A=2"}, Entrypoint: []string{"new"}})
	err := dockerfile.Change(t.Context(), got, []string{"EXPOSE $P 1:7-8/UDP", "VOLUME /v\nworkdir /w"})
	want := &skerryv1.ImageConfig{Env: []string{"A=2", "P=80"}, Entrypoint: []string{"new"}, User: "app", Workdir: "/w", ExposedPorts: []string{"7-8/udp", "80/tcp"}, Volumes: []string{"/v"}}
	if err != nil || !proto.Equal(got, want) {
		t.Errorf("got %v and %v", got, err)
	}
	if ports, _ := json.Marshal(Config(got).ExposedPorts); string(ports) != `{"7/udp":{},"8/udp":{},"80/tcp":{}}` {
		t.Errorf("got the ports %s", ports)
	}
	for _, change := range []string{"RUN true", "FROM a", "EXPOSE http"} {
		if dockerfile.Change(t.Context(), got, []string{change}) == nil {
			t.Errorf("%s was accepted", change)
		}
	}
}

func TestOutputKeepsSplitCharacters(t *testing.T) {
	w := httptest.NewRecorder()
	out := &stream{w: w}
	out.Write([]byte("a\xe2\x82"))
	out.Write([]byte("\xac"))
	out.println("b")
	if got := strings.NewReplacer(`{"stream":"`, "", "\"}\n", "|").Replace(w.Body.String()); got != `a|€|\n|b\n|` {
		t.Error(got)
	}
}
