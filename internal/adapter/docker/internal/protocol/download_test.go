package protocol

import (
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestAFailedArchiveNeverLooksWhole(t *testing.T) {
	for _, size := range []int{0, 1024, 128 << 10, 1 << 20} {
		for _, failure := range []error{nil, errors.New("cut off")} {
			c := &Cluster{Log: slog.New(slog.DiscardHandler)}
			server := httptest.NewServer(Handler(func(w http.ResponseWriter, r *http.Request) error {
				return c.ServeArchive(w, r, func(to io.Writer) error {
					to.Write(make([]byte, size))
					return failure
				})
			}))
			res, err := server.Client().Get(server.URL)
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(res.Body)
			succeeded := err == nil && res.StatusCode == http.StatusOK
			if succeeded != (failure == nil) || succeeded != (len(body) == size) {
				t.Errorf("%d bytes and %v: got %s, %d bytes and %v", size, failure, res.Status, len(body), err)
			}
			server.Close()
		}
	}
}
