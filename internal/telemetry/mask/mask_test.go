package mask

import (
	"strings"
	"testing"
)

func TestCredentialsAreMasked(t *testing.T) {
	const secret = "A1B2C3D4E5F6G7H8"
	check := func(form, credential string) {
		t.Helper()
		if got, want := Text(strings.Replace(form, "%", credential, 1)), strings.Replace(form, "%", Redacted, 1); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for _, form := range []string{"curl -H 'Authorization: Bearer %' x", "Bearer\n%", "Basic\t%", "authorization: token %", "HF_TOKEN=% run",
		"AWS_SECRET_ACCESS_KEY=%; ls", "x --api-key % y", "/a?token=%&b=1", "password: %", "curl -s -u me:% x", "v1." + secret + ".id.%"} {
		check(form, secret)
	}
	for prefix := range strings.FieldsSeq("sk- sk_live_ sk_test_ AKIA ASIA ghp_ ghs_ github_pat_ glpat- xoxb- AIza ya29. hf_ npm_") {
		check("echo %\npython3 a.py", prefix+secret)
		check("echo % b", prefix+"AB\n"+secret+"\t"+secret)
	}
	check("git clone https://%@example.com/a", "me:p@ss")
	check(`{"password": %}`, `"two words"`)
	check("a % b", "eyJhbGciOi.eyJzdWIi.c2ln")
	check("a % b", "-----BEGIN RSA PRIVATE KEY-----\nabc\n-----END RSA PRIVATE KEY-----")
	check("a %", "-----BEGIN PRIVATE KEY-----\nabc")
}

func TestOrdinaryTextIsKept(t *testing.T) {
	for _, s := range []string{"train --max_tokens=5 --tokenizer bert", "hf_hub_download npm_config_prefix", "task-scheduler-1", "token: is expired",
		"Basic statistics", "https://example.com/a@b", "x --no-token --fast", "--token-file a"} {
		if got := Text(s); got != s {
			t.Errorf("%q became %q", s, got)
		}
	}
}

func TestArgs(t *testing.T) {
	got := strings.Join(Args([]string{"curl", "--password", "a b", "TOKEN=a b", "-u", "me:pw", "x"}), " ")
	if got != "curl --password [redacted] TOKEN=[redacted] -u [redacted] x" {
		t.Error(got)
	}
}
