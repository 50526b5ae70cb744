package client_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/client"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAnErrorThatIsCutOffIsABrokenConnection(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Content-Length", "99")
		w.WriteHeader(http.StatusNotFound)
		w.(http.Flusher).Flush()
	}))
	server.Config.Protocols = &http.Protocols{}
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	defer server.Close()
	c, err := client.New(client.Config{Endpoint: server.URL, Token: "token"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, err = c.Instances.GetInstance(t.Context(), connect.NewRequest(&skerryv1.GetInstanceRequest{}))
	if connect.CodeOf(err) != connect.CodeUnavailable {
		t.Errorf("got %v, want unavailable", err)
	}
}
