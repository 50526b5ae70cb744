package visit

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ownPrefix begins the keys of SettingsReport.content that stand for a part of the runner's own host.
const ownPrefix = "own "

// OwnKey returns such a key. user is the key of the policy or workload that uses the part.
func OwnKey(user, part string) string { return ownPrefix + user + " " + part }

func userOf(ownKey string) string {
	user, _, _ := strings.Cut(strings.TrimPrefix(ownKey, ownPrefix), " ")
	return user
}

// otherHost is the obstacle of a server or an asset of which each host has its own.
// An address that only one of the hosts has counts too, because the other may not reach it.
func (c Command) otherHost(home *skerryv1.HomeTerms, there map[string]string) string {
	for _, key := range slices.Sorted(maps.Keys(union(home.GetContent(), there))) {
		differs := there[key] != home.GetContent()[key]
		if !differs || !strings.HasPrefix(key, ownPrefix) || !c.observes(key, home.GetSettings()) {
			continue
		}
		const remedy = "if they are interchangeable, an admin can give the runners the same "
		if policy, found := strings.CutPrefix(userOf(key), PolicyPrefix); found {
			return fmt.Sprintf("the network policy %s allows a runner's own address, which may be another server there than on %s; %s%s.shared_id",
				policy, home.GetRunner(), remedy, userOf(key))
		}
		return fmt.Sprintf("workload %s uses its own servers or unpinned assets instead of those of %s; %snpu.shared_id", c.Workload, home.GetRunner(), remedy)
	}
	return ""
}
