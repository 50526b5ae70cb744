package rpc

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// An instance's root controls the listing.
func FuzzReadListing(f *testing.F) {
	f.Add(`{"Name":"/etc","Mode":16877}` + "\n" + strings.Repeat(`{"Name":"a\ud800","Size":-1,"Modified":"9999-01-01T00:00:00Z","Resolved":{"Attributes":{"a":"\udc00"}}}`+"\n", 5))
	f.Fuzz(func(t *testing.T, text string) {
		out := &skerryv1.ListInstanceFilesResponse{}
		if readListing(strings.NewReader(text), 3, out) != nil {
			return
		}
		if _, err := proto.Marshal(out); err != nil || out.File == nil || len(out.Entries) > 3 {
			t.Errorf("%v: %v", out, err)
		}
	})
}
