package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"time"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

const delegationLife = 24 * time.Hour

// Delegate returns a credential with which a tool worker acts for a token, always as
// an agent. It is signed with a grant key, so it needs no state of its own.
func Delegate(store statestore.Store, id Identity) (string, error) {
	keys := store.Read().GrantKeys()
	if len(keys) == 0 {
		return "", rpcerr.NotLeader("the coordinator has no signing key yet")
	}
	// Rounding lets a worker reuse its connections.
	expiry := strconv.FormatInt(store.Now().Truncate(time.Hour).Add(delegationLife).Unix(), 10)
	return "sk_" + strings.TrimPrefix(id.TokenID, "tk_") + "_" + delegatedSecret(keys[0], id.TokenID, expiry) + "." + expiry, nil
}

func delegatedSecret(key *raftlogv1.GrantKey, tokenID, expiry string) string {
	mac := hmac.New(sha256.New, key.GetSeed())
	mac.Write([]byte("delegation " + tokenID + " " + expiry))
	return hex.EncodeToString(mac.Sum(nil))
}

// validDelegation takes the hash of the credential's secret part.
func validDelegation(view state.Reader, tokenID, expiry string, hash [sha256.Size]byte, now time.Time) bool {
	seconds, err := strconv.ParseInt(expiry, 10, 64)
	return err == nil && now.Unix() < seconds && slices.ContainsFunc(view.GrantKeys(), func(key *raftlogv1.GrantKey) bool {
		want := sha256.Sum256([]byte(delegatedSecret(key, tokenID, expiry)))
		return hmac.Equal(want[:], hash[:])
	})
}
