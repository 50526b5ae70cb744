package rpc

import (
	"math"
	"net/http"

	"skerry.internal/internal/format/decodelimit"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// parsing is for dependency files and locks, which can take seconds. A family uses
// only one of its places, so it cannot block the others.
var parsing = decodelimit.NewWideGate(2)

// The process decodes one input of each of these kinds at a time.
var (
	checking  = decodelimit.NewGate() // job configs
	unpacking = decodelimit.NewGate() // skill archives; it also serializes changes of their cache
)

var (
	// An export holds a helper process and an image's layers for as long as its client takes.
	exports = decodelimit.NewBudget(16, math.MaxInt)
	// A scan holds a list of a workspace's files, or of the host's processes.
	scans = decodelimit.NewBudget(4, math.MaxInt)
)

// costlyCalls wait while their family has too many of their kind in flight.
var costlyCalls = map[string]*decodelimit.Budget{
	skerryv1connect.ContentServiceDownloadImageProcedure:         exports,
	skerryv1connect.ContentServiceDownloadInstanceRootProcedure:  exports,
	skerryv1connect.ContentServiceListInstanceChangesProcedure:   exports,
	skerryv1connect.ContentServiceListInstanceProcessesProcedure: scans,
	skerryv1connect.RecipeControlServiceKeepRecipeProcedure:      scans,
	skerryv1connect.RerunControlServiceSearchInputProcedure:      scans,
	skerryv1connect.ReplayControlServiceReplayChangeProcedure:    scans,
	skerryv1connect.ReplayControlServiceCompareRerunProcedure:    scans,
	skerryv1connect.ArtifactControlServiceKeepArtifactsProcedure: scans,
	skerryv1connect.StorageServiceGetStorageProcedure:            scans,
}

// byFamily makes an agent share its turns and budgets with its descendants.
func byFamily(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		family := r.Header.Get(skerryv1.HeaderFamily)
		if budget := costlyCalls[r.URL.Path]; budget != nil {
			reserved, err := budget.Reserve(r.Context(), family, 1)
			if err != nil {
				http.Error(w, "the call has ended while it waited", http.StatusServiceUnavailable)
				return
			}
			defer reserved.Release()
		}
		next.ServeHTTP(w, r.WithContext(decodelimit.WithCaller(r.Context(), family)))
	})
}
