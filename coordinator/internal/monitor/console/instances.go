package console

import (
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// instancesPage lists all agents' instances for an admin, and otherwise the visitor's.
func instancesPage(v *visit) (any, error) {
	return call(v, v.api.instances.ListInstances, &skerryv1.ListInstancesRequest{Everybody: v.Admin(), Agent: strings.TrimSpace(v.Query("agent")),
		State: v.Query("state"), Runner: strings.TrimSpace(v.Query("runner")), Usage: true, Limit: rowsPerPage, PageToken: v.Query("page")})
}

// faultsPage lists the instances that the cluster has hit in the last week.
func faultsPage(v *visit) (any, error) {
	return call(v, v.api.history.ListInstanceHistory, &skerryv1.ListInstanceHistoryRequest{Everybody: v.Admin(), OnlyFaults: true,
		Since: timestamppb.New(time.Now().AddDate(0, 0, -7)), Limit: rowsPerPage, PageToken: v.Query("page")})
}

// labels returns KEY=VALUE pairs, sorted by key.
func labels(all map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(all)) {
		pairs = append(pairs, key+"="+all[key])
	}
	return strings.Join(pairs, " ")
}

// imageName shortens an image's ID, but not its name.
func imageName(image string) string {
	if strings.HasPrefix(image, "sha256:") {
		return image[:min(len(image), len("sha256:")+12)]
	}
	return image
}

// newestInstances returns a few of an agent's instances, or nil. A page is useful without them.
func newestInstances(v *visit, agent string) *skerryv1.ListInstancesResponse {
	req := &skerryv1.ListInstancesRequest{Limit: 10, Usage: true}
	if v.Admin() {
		req.Everybody, req.Agent = true, agent
	} else if agent != v.Token.GetSubject() {
		return nil
	}
	list, _ := call(v, v.api.instances.ListInstances, req)
	return list
}
