package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/pem"
	"errors"
	"log"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestSavedTokenGoesOnlyToItsEndpoints(t *testing.T) {
	t.Setenv("SKERRY_CONTEXT", filepath.Join(t.TempDir(), "new", "context.json"))
	t.Setenv("SKERRY_TOKEN", "")
	path, err := Config{Endpoint: "https://a:1,https://b:2", Token: "saved"}.Save()
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("context file: %v, %v", info, err)
	}
	for endpoint, want := range map[string]string{"": "saved", "https://b:2": "saved", "https://c:3": ""} {
		t.Setenv("SKERRY_ENDPOINT", endpoint)
		if cfg, err := LoadConfig(Config{}); cfg.Token != want || (err != nil) != (want == "") {
			t.Errorf("%q: token %q, %v", endpoint, cfg.Token, err)
		}
	}
}

func TestEmptySettingsAreReported(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	for _, tt := range []struct {
		env, want string
		given     Config
	}{
		{env: "SKERRY_CA_FILE="},
		{env: "SKERRY_TOKEN=", want: "SKERRY_TOKEN"},
		{env: "SKERRY_TOKEN=\ufeff\r\n", want: "SKERRY_TOKEN"},
		{env: "SKERRY_TOKEN=", given: Config{Token: "mine"}},
		{env: "SKERRY_TOKEN=other", given: Config{Token: "\n"}, want: "the token"},
		{env: "SKERRY_ENDPOINT=", want: "SKERRY_ENDPOINT"},
		{env: "SKERRY_CONTEXT=", want: "SKERRY_CONTEXT"},
		{env: "SKERRY_CONTEXT=", given: Config{Token: "mine", Endpoint: "https://b:1"}},
	} {
		t.Run(tt.env, func(t *testing.T) {
			for _, name := range []string{"SKERRY_TOKEN", "SKERRY_ENDPOINT", "SKERRY_CONTEXT"} {
				t.Setenv(name, "") // restores it afterwards
				_ = os.Unsetenv(name)
			}
			if _, err := (Config{Endpoint: "https://a:1", Token: "sk_id_secret"}).Save(); err != nil {
				t.Fatal(err)
			}
			name, value, _ := strings.Cut(tt.env, "=")
			t.Setenv(name, value)
			var logged bytes.Buffer
			defer log.SetOutput(log.Writer())
			log.SetOutput(&logged)
			if _, err := LoadConfig(tt.given); err != nil {
				t.Fatal(err)
			}
			want := "set but empty: " + tt.want + "; acting as token tk_id at https://a:1\n"
			if got := logged.String(); tt.want == "" && got != "" || tt.want != "" && !strings.HasSuffix(got, want) {
				t.Errorf("logged %q", got)
			}
		})
	}
}

// flakyLogs ends the stream after every byte.
type flakyLogs struct {
	skerryv1connect.UnimplementedExecutionServiceHandler
}

func (flakyLogs) FollowExecutionLogs(_ context.Context, req *connect.Request[skerryv1.FollowExecutionLogsRequest], out *connect.ServerStream[skerryv1.FollowExecutionLogsResponse]) error {
	at := req.Msg.Cursor
	return out.Send(&skerryv1.FollowExecutionLogsResponse{Records: []*skerryv1.LogRecord{{Data: []byte{"ab"[at]}}},
		NextCursor: at + 1, End: at == 1, Execution: &skerryv1.Execution{Id: "ex_1"}})
}

func TestFollowLogs(t *testing.T) {
	_, handler := skerryv1connect.NewExecutionServiceHandler(flakyLogs{})
	server := httptest.NewServer(handler)
	defer server.Close()
	c, err := New(Config{Endpoint: server.URL, Token: "x"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	// A handler's error ends the call, even one that looks temporary.
	for want, stop := range map[string]error{"ab": nil, "a": connect.NewError(connect.CodeUnavailable, errors.New("stop"))} {
		req, got := &skerryv1.FollowExecutionLogsRequest{}, ""
		e, err := c.FollowLogs(t.Context(), req, func(page *skerryv1.FollowExecutionLogsResponse) error {
			got += string(page.Records[0].Data)
			return stop
		})
		if got != want || !errors.Is(err, stop) || (e == nil) != (stop != nil) || req.Cursor != 0 {
			t.Errorf("read %q, want %q: %v, %v, request %v", got, want, e, err, req)
		}
	}
}

func (flakyLogs) PortForward(_ context.Context, stream *connect.BidiStream[skerryv1.PortForwardRequest, skerryv1.PortForwardResponse]) error {
	return stream.Send(&skerryv1.PortForwardResponse{Data: []byte(stream.RequestHeader().Get("Authorization"))})
}

func TestPortForwardOverTLS(t *testing.T) {
	_, handler := skerryv1connect.NewExecutionServiceHandler(flakyLogs{})
	server := httptest.NewUnstartedServer(handler)
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := New(Config{Endpoint: server.URL, Token: "x", CAFile: ca})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	stream := c.Executions.PortForward(t.Context())
	defer stream.CloseResponse()
	_ = stream.CloseRequest()
	if res, err := stream.Receive(); string(res.GetData()) != "Bearer x" {
		t.Errorf("%v, %v", res, err)
	}
}

func TestContextHasTheMembers(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("SKERRY_CONTEXT", filepath.Join(dir, "context.json"))
	t.Setenv("SKERRY_ENDPOINT", "")
	t.Setenv("SKERRY_TOKEN", "")
	file := filepath.Join(dir, "coordinators.json")
	for _, tt := range []struct {
		saved         Config
		members, want string
	}{
		{Config{MembersFile: file}, `["https://a:1", "https://b:1", "http://plain:1"]`, "https://a:1,https://b:1"},
		{Config{CAFile: dir + "/tls/identity.pem"}, `["https://b:1"]`, "https://b:1,https://a:1"},
		{Config{MembersFile: file}, `["https://b:1", "https://a:1"]`, "https://a:1,https://b:1"},
		{Config{MembersFile: file, Endpoint: "https://127.0.0.1:1"}, `["https://b:1"]`, "https://127.0.0.1:1,https://b:1"},
		{Config{MembersFile: file}, `["https://b:1"`, "https://a:1"},
		{Config{MembersFile: file + ".missing"}, `["https://b:1"]`, "https://a:1"},
	} {
		tt.saved.Endpoint, tt.saved.Token = cmp.Or(tt.saved.Endpoint, "https://a:1"), "saved"
		_, err := tt.saved.Save()
		if err := errors.Join(err, os.WriteFile(file, []byte(tt.members), 0o600)); err != nil {
			t.Fatal(err)
		}
		if cfg, err := LoadConfig(Config{}); err != nil || cfg.Endpoint != tt.want {
			t.Errorf("%s: endpoints %q, %v; want %q", tt.members, cfg.Endpoint, err, tt.want)
		}
		if cfg, _ := LoadConfig(Config{Endpoint: "https://b:1"}); (cfg.Token == "saved") != strings.Contains(tt.want, "b:1") {
			t.Errorf("%s: a member's token is %q", tt.members, cfg.Token)
		}
	}
}
