package images

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// has is a runner on which an image got the name "base" on some day.
func has(runner, id, agent, architecture string, day int64) listing {
	return listing{runner, &skerryv1.ListStoredImagesResponse{Images: []*skerryv1.StoredImage{{
		Image: &skerryv1.Image{Id: id, Agent: agent, Architecture: architecture, Names: []string{"base:latest"}, Created: timestamppb.New(time.Unix(-day*86400, 0))},
		Named: []*timestamppb.Timestamp{timestamppb.New(time.Unix(day*86400, 0))},
	}}}}
}

func TestANameMeansTheImageThatGotItLast(t *testing.T) {
	for name, c := range map[string]struct {
		ref      string
		listings []listing
		want     string
	}{
		"own image": {"base", []listing{has("a", "old", "ann", "amd64", 1), has("b", "public", "", "amd64", 9), has("c", "new", "ann", "amd64", 2), {runner: "d"},
			has("e", "new", "ann", "amd64", 2), has("f", "older", "ann", "arm64", 0)}, "new false [c e] [a f b]"},
		"tag":     {"base", []listing{has("a", "old", "", "amd64", 1), has("b", "new", "", "amd64", 3), has("c", "arm", "", "arm64", 2)}, "new true [b c] [a]"},
		"ID":      {"sha256:1", []listing{has("a", "sha256:1", "", "amd64", 1)}, "sha256:1 false [a] []"},
		"unknown": {"base", []listing{{runner: "a"}}, " true [] []"},
	} {
		at := newest(normalized(c.ref), responsesOf(c.ref, c.listings).seen)
		if got := fmt.Sprint(at.Image.GetId(), " ", at.Pullable, slices.Sorted(maps.Keys(at.Holders)), at.outdated); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestMergeJoinsCopiesAndMovesNames(t *testing.T) {
	var got []string
	for _, image := range merge([]listing{has("a", "old", "ann", "amd64", 1), has("b", "new", "ann", "amd64", 2), has("c", "new", "ann", "amd64", 2), has("d", "new", "bob", "amd64", 3)},
		func(*skerryv1.Image, indexedName) bool { return false }) {
		got = append(got, fmt.Sprint(image.Agent, " ", image.Id, image.Names, image.Runners))
	}
	if want := []string{"ann old[] [a]", "ann new[base:latest] [b c]", "bob new[base:latest] [d]"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
