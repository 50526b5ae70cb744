//go:build model

package tools

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

// TestRealModel checks the protocol against llama.cpp. The model is too small to
// improve a program, so the scores are only logged.
func TestRealModel(t *testing.T) {
	type m = map[string]any
	dir, address := os.Getenv("SKERRY_MODEL_DIR"), devtest.FreePort(t)
	host, port, _ := net.SplitHostPort(address)
	server := exec.CommandContext(t.Context(), dir+"/llama/bin/llama-server", "--model", dir+"/model.gguf", "--host", host, "--port", port,
		"--jinja", "--temp", "0", "--threads", "1", "--parallel", "1", "--api-key", "the-model-key")
	if err := server.Start(); err != nil {
		t.Fatalf("%v; run make test-model", err)
	}
	t.Cleanup(func() { server.Wait() })
	d := devtest.NewModelDev(t, fmt.Sprintf("tools: {model: {url: 'http://%s/v1', name: small, key_file: '%s', max_output_tokens: 200, evolve_without_approval: true}}",
		address, devtest.WriteFile(t, t.TempDir()+"/key", "the-model-key")))
	d.Eventually("the model is loaded", func() bool {
		res, err := http.Get("http://" + address + "/health")
		return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK
	})
	ada, token := d.Agent("ada")
	s := d.MCPAt(t, token, "?toolsets=all")
	out := s.WantTask("completed", "agent_spawn", m{"agent_id": "general-purpose", "task": "What is the capital of France?", "timeout_seconds": 600}, "Paris", "totalTokens")
	s.WantTask("completed", "agent_send", m{"agent_key": out["agent_key"], "message": "What is the capital of Italy?", "timeout_seconds": 600}, "Rome")
	t.Log(ada.Read(t, out["transcript"].(string)))
	s.WantTask("failed", "task", m{"description": "Too long", "prompt": strings.Repeat("1 ", 10000)}, "HTTP 400", "context")

	proposal := irisProposal(t, ada)
	proposal["workers"], proposal["expansions"] = 1, 4
	s.Good("create_evolve_run", proposal)
	run := evolved(s, "succeeded")
	if t.Log(run); run["candidates"] == 0.0 || run["tokens"].(float64) < 200 || run["bestTestScore"] == nil {
		t.Error("the run scored no rewrite")
	}
}
