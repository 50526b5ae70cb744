package client_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/testkit/waittest"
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

func TestACancelledUploadDoesNotEndInOrder(t *testing.T) {
	began, ended := make(chan bool, 1), make(chan error, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		began <- true
		_, err := io.Copy(io.Discard, r.Body)
		ended <- err
	}))
	defer server.Close()
	c, err := client.New(client.Config{Endpoint: server.URL, Token: "token"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, cancelled := range []bool{false, true} {
		ctx, cancel := waittest.Unnoticed(t)
		upload := c.Files.UploadFile(ctx)
		if err := upload.Send(&skerryv1.UploadFileRequest{Part: &skerryv1.UploadFileRequest_Data{Data: []byte("part")}}); err != nil {
			t.Fatal(err)
		}
		waittest.Receive(t, "the upload's start", began)
		if cancelled {
			cancel()
		}
		_, _ = upload.CloseAndReceive()
		if err := waittest.Receive(t, "the upload's end", ended); (err != nil) != cancelled {
			t.Errorf("cancelled %t: the server's read ended with %v", cancelled, err)
		}
	}
}
