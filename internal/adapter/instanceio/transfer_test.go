package instanceio

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
)

var errAway = connect.NewError(connect.CodeUnavailable, errors.New("connection refused"))

func TestADownloadContinuesUnlessItHasChanged(t *testing.T) {
	for later, want := range map[string]error{"first, second": nil, "FIRST, second": errAway, "f": errAway} {
		synctest.Test(t, func(t *testing.T) {
			ctx, began := WithPatience(t.Context(), time.Hour), time.Now()
			content, err := Resume(ctx, func() (io.ReadCloser, error) {
				switch since := time.Since(began); {
				case since == 0:
					return io.NopCloser(io.MultiReader(strings.NewReader("first"), iotest.ErrReader(errAway))), nil
				case since < 100*time.Second:
					return nil, errAway
				}
				return io.NopCloser(strings.NewReader(later)), nil
			})
			if err != nil {
				t.Fatal(err)
			}
			got, err := io.ReadAll(content)
			if !errors.Is(err, want) || !errors.Is(PatienceOf(ctx).Outage(), want) || want == nil && string(got) != later {
				t.Errorf("%s: got %q, %v", later, got, err)
			}
		})
	}
}

//skerry:test norace
func TestAnUploadIsRepeatedIfItWasKept(t *testing.T) {
	for _, c := range []struct {
		size int
		dir  string
		want error
	}{{0, "", nil}, {spoolMemory, "", nil}, {3*spoolMemory + 1, "", nil}, {10, "/missing", nil}, {3 * spoolMemory, "/missing", errAway}} {
		t.Run(fmt.Sprint(c.size, c.dir), func(t *testing.T) {
			t.Setenv("TMPDIR", t.TempDir()+c.dir)
			synctest.Test(t, func(t *testing.T) {
				data, began := make([]byte, c.size), time.Now()
				rand.Read(data)
				s, err := NewSpool(bytes.NewReader(data))
				if err != nil {
					t.Fatal(err)
				}
				err = s.Send(WithPatience(t.Context(), time.Hour), func(r io.Reader) error {
					if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, data) {
						t.Fatalf("sent %d bytes: %v", len(got), err)
					}
					if time.Since(began) < 100*time.Second {
						return errAway
					}
					return nil
				})
				s.Close()
				if !errors.Is(err, c.want) || spooled.Load() != 0 {
					t.Errorf("%v, with %d bytes left", err, spooled.Load())
				}
			})
		})
	}
}
