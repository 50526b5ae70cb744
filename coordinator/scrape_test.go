package coordinator

import (
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/internal/api/tokenrole"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestATokenForMetricsCanDoNothingElse(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		token := k.token(tokenrole.Metrics, "prometheus")
		others := []string{k.token(skerryv1.RoleAgent, "ann"), k.token(skerryv1.RoleRunner, "r1")}
		for path, rule := range rules.All() {
			refused := []string{token}
			if rule.ForMetrics {
				refused = others
				if status, body := k.post(path, "", "{}"); status != http.StatusUnauthorized {
					t.Errorf("%s without a token: %d %s", path, status, body)
				}
			}
			for _, secret := range refused {
				if !rule.Open() {
					status, body := k.post(path, secret, "{}")
					checkRefusal(t, path, status, body, problem.PermissionDenied)
				}
			}
		}
	})
}

func TestAgentsHaveNoHoldOnTokensForMetrics(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		token, namesake := k.token(tokenrole.Metrics, "prometheus"), k.token(skerryv1.RoleAgent, "prometheus")
		_, err := k.as(namesake).tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Role: tokenrole.Metrics, Subject: "mine"}))
		if connect.CodeOf(err) != connect.CodePermissionDenied {
			t.Errorf("an agent creates a token for metrics: %v", err)
		}
		if status, body := k.post("/skerry.v1.AgentService/ArchiveAgent", k.token(skerryv1.RoleAdmin, "root"), `{"agent": "prometheus"}`); status != http.StatusOK {
			t.Fatal(status, body)
		}
		if status, body := k.post(rules.RunnerTargetsPath, token, ""); status != http.StatusOK || body != "[]\n" {
			t.Errorf("after its namesake was archived: %d %s", status, body)
		}
	})
}

func TestScrapesExplainWhatIsWrong(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		k.run(newNamed("r1"))()
		token := k.token(tokenrole.Metrics, "prometheus")
		for _, c := range []struct {
			path   string
			status int
			text   string
		}{
			{rules.RunnerTargetsPath, http.StatusOK, `"instance":"r1"`},
			{rules.RunnerTargetsPath + "?only=pilots", http.StatusOK, "[]"},
			{rules.RunnerTargetsPath + "?only=pilot", http.StatusBadRequest, "only=pilots"},
			{rules.RunnerMetricsPath + "?name=r1", http.StatusServiceUnavailable, "read the metrics of r1"},
			{rules.RunnerMetricsPath + "?name=r2", http.StatusNotFound, rules.RunnerTargetsPath},
			{rules.RunnerMetricsPath + "?name=cpu/7", http.StatusOK, ""}, // a seat of a former leader
		} {
			if status, body := k.post(c.path, token, ""); status != c.status || !strings.Contains(body, c.text) {
				t.Errorf("%s: %d %s, want %d with %q", c.path, status, body, c.status, c.text)
			}
		}
	})
}
