package imagestore

import (
	"testing"
	"time"
)

func TestLayersThatUnpackTogetherCountOnce(t *testing.T) {
	since := time.Now().Add(-time.Hour)
	layer := func(from, to time.Duration) tree { return tree{made: since.Add(to), took: to - from} }
	u := Unpacked{trees: []tree{layer(-9, -5), layer(-2, 1), layer(3, 8), layer(4, 5), layer(6, 10)}}
	if got := u.UnpackingSince(since); got != 8 {
		t.Error(got)
	}
}
