package coordinator

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/proto/problem"
)

func TestWorkerCredentials(t *testing.T) {
	virtual(t, func(t *testing.T) {
		e := newEstate(t)
		admin := e.token("admin", "boss")
		id := e.identityOf(admin)
		credential, err := auth.Delegate(e.node, id)
		for ; err != nil; credential, err = auth.Delegate(e.node, id) {
			time.Sleep(10 * time.Millisecond) // until the leader has made its key
		}
		_, expiry, _ := strings.Cut(credential, ".")
		want := func(token, call, body, reason string) {
			t.Helper()
			if got, answer := e.call("/skerry.v1."+call, token, body, time.Minute); got != reason {
				t.Errorf("%s: want %q: %s", call, reason, answer)
			}
		}
		own := `{"tokenId":"` + id.TokenID + `","force":true}`
		want(credential, "TokenService/CreateToken", `{"subject":"helper"}`, "")
		want(credential, "TokenService/CreateToken", `{"subject":"boss","role":"admin"}`, problem.PermissionDenied)
		want(credential, "TokenService/RevokeToken", own, problem.NotFound)
		want(credential, "ApprovalService/ListApprovals", `{}`, problem.PermissionDenied)
		for _, altered := range []string{credential + "0", admin + "." + expiry, strings.TrimSuffix(credential, "."+expiry)} {
			want(altered, "ToolService/ListRecords", `{}`, problem.Unauthenticated)
		}
		for i := range 100 {
			want(credential, "ToolService/RequestApproval", fmt.Sprintf(`{"tool":"%d"}`, i), "")
		}
		want(credential, "ToolService/RequestApproval", `{"tool":"more"}`, problem.LimitExceeded)
		r := &http.Request{Header: http.Header{"Authorization": {"Bearer " + credential}}}
		if _, refusal := e.authorizer.Authenticate(r, time.Now().Add(24*time.Hour)); refusal == nil {
			t.Error("the credential does not expire")
		}
		want(e.token("admin", "other"), "TokenService/RevokeToken", own, "")
		want(credential, "ToolService/ListRecords", `{}`, problem.Unauthenticated)
	})
}

// A runner that has just connected has not reported its services yet.
func TestUnreportedToolServicesAreAssumed(t *testing.T) {
	virtual(t, func(t *testing.T) {
		e := newEstate(t)
		if reported := e.links.Get("near").Inventory().Serves; len(reported) > 0 || !e.placer.Serves(e.identityOf(e.secret), "model") {
			t.Errorf("a runner that reported %q counts as lacking a service", reported)
		}
	})
}
