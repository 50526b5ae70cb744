package cli

import (
	"context"
	"strings"
	"testing"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// rerunStates returns one state for each call.
type rerunStates struct {
	skerryv1connect.RecipeServiceClient
	left []*skerryv1.Rerun
}

func (s *rerunStates) GetRerun(context.Context, *connect.Request[skerryv1.GetRerunRequest]) (*connect.Response[skerryv1.GetRerunResponse], error) {
	next := s.left[0]
	s.left = s.left[1:]
	return connect.NewResponse(&skerryv1.GetRerunResponse{Rerun: next}), nil
}

func TestRerunSaysOnceWhatItWaitsFor(t *testing.T) {
	var stderr strings.Builder
	states := &rerunStates{left: []*skerryv1.Rerun{{Detail: "the disk is full"}, {Detail: "the disk is full"}, {Detail: "it runs"}, {Outcome: skerryv1.RerunSame}}}
	r, err := awaitRerun(t.Context(), &stderr, states, "rerun-1", func() uint32 { return 1 })
	if err != nil || r.GetOutcome() != skerryv1.RerunSame || stderr.String() != "skerry: the disk is full\nskerry: it runs\n" {
		t.Errorf("%v, %v, after %q", r, err, stderr.String())
	}
}
