package link

import (
	"io"
	"net/http"
	"sync"
	"testing"

	"skerry.internal/internal/testkit/waittest"
)

func TestACancelledUploadDoesNotEndInOrder(t *testing.T) {
	links := make(chan *ClientConn, 1)
	conn, _, err := Dial(t.Context(), DialConfig{Endpoint: serveBoth(t, acceptor(t, links), false).URL, Token: "good", Name: "r1"})
	if err != nil {
		t.Fatal(err)
	}
	began, ended := make(chan bool, 1), make(chan error, 1)
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	calls.Go(func() {
		_ = Serve(t.Context(), conn, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			began <- true
			_, err := io.Copy(io.Discard, r.Body)
			ended <- err
		}))
	})
	client := <-links
	defer func() { _ = client.Close() }()
	for _, cancelled := range []bool{false, true} {
		ctx, cancel := waittest.Unnoticed(t)
		body, upload := io.Pipe()
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, BaseURL+"/upload", body)
		if err != nil {
			t.Fatal(err)
		}
		req.ContentLength = -1 // as in Connect's streams
		calls.Go(func() {
			if res, err := client.Do(req); err == nil {
				_ = res.Body.Close()
			}
		})
		waittest.Receive(t, "the upload's start", began)
		if cancelled {
			cancel()
		}
		_ = upload.Close()
		if err := waittest.Receive(t, "the upload's end", ended); (err != nil) != cancelled {
			t.Errorf("cancelled %t: the runner's read ended with %v", cancelled, err)
		}
	}
}
