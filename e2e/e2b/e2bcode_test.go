package e2b

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/tooltest"
)

// interpreter is want for the routes of stateful code.
func (s e2bSandbox) interpreter(status int, route, body string, parts ...string) string {
	s.T.Helper()
	text := s.envd(status, route, body, "E2b-Sandbox-Port", "49999")
	devtest.WantInOrder(s.T, route+" "+body, text, parts...)
	return text
}

// running returns the response to code that has printed a line and continues.
func (s e2bSandbox) running(body string) io.ReadCloser {
	s.T.Helper()
	res, err := request(s.E2BAPI, "POST /execute", strings.NewReader(body), s.headers("E2b-Sandbox-Port", "49999")...)
	if err != nil {
		s.T.Fatal(err)
	}
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		if strings.Contains(lines.Text(), `"stdout"`) {
			return res.Body
		}
	}
	s.T.Fatalf("%s: no output, status %s", body, res.Status)
	return nil
}

//skerry:test needs=ipykernel,irkernel,r
func TestE2BInterpreter(t *testing.T) {
	t.Parallel()
	tooltest.Require(t, "ipykernel", "irkernel", "r")
	s := create(devtest.NewE2B(t, "", ""), `{"templateID":"base","envVars":{"A":"sandbox"}}`)
	const execute, forever = "POST /execute", `"code":"import time; print(1, flush=True); time.sleep(600)"}`
	s.interpreter(http.StatusOK, execute, `{"code":"import os; x = [float('nan'), os.environ['A']]; print(x[1]); x","env_vars":{"A":"'\"é"},"language":null}`,
		`"execution_count": 1`, `"stdout", "text": "'\"\u00e9\n"`, `"is_main_result": true`, `"json": [null, `, "end_of_execution")
	s.interpreter(http.StatusOK, execute, `{"code":"os.environ['A']"}`, `"execution_count": 2`, `"text": "sandbox"`)
	s.interpreter(http.StatusBadRequest, execute, `{"code":"1","env_vars":{"A;B":""}}`, "env_vars")
	s.interpreter(http.StatusBadRequest, execute, `{"code":"1","language":"java"}`, "add jjava")
	s.interpreter(http.StatusBadRequest, "POST /contexts", `{"cwd":"/missing"}`, "cwd: ")
	s.interpreter(http.StatusNotFound, execute, `{"code":"1","context_id":"gone"}`, "create it again")

	s.interpreter(http.StatusOK, execute, `{"code":"n <- nchar(Sys.getenv('A'), 'bytes')","language":"R","env_vars":{"A":"'\"é"}}`)
	s.interpreter(http.StatusOK, execute, `{"code":"plot(n); paste(n, Sys.getenv('A'))","language":"r"}`, `4 sandbox`, `"png": "iVBOR`)

	s.running(`{` + forever).Close() // which interrupts it
	s.interpreter(http.StatusOK, execute, `{"code":"len(x)"}`, `"text": "2"`)
	s.D.Kill()
	s.D.Start()
	s.interpreter(http.StatusOK, execute, `{"code":"len(x)"}`, `"text": "2"`)

	var context struct{ ID string }
	if err := json.Unmarshal([]byte(s.interpreter(http.StatusOK, "POST /contexts", `{"cwd":"/tmp"}`)), &context); err != nil {
		t.Fatal(err)
	}
	in := `{"context_id":"` + context.ID + `",`
	s.interpreter(http.StatusOK, "GET /contexts", "", `"id":"python"`, context.ID, `"cwd":"/tmp"`)
	s.interpreter(http.StatusOK, execute, in+`"code":"import os; print(os.getcwd()); x"}`, `/tmp\n`, `"name": "NameError"`)
	busy := s.running(in + forever)
	defer busy.Close()
	s.interpreter(http.StatusOK, "DELETE /contexts/"+context.ID, "")
	if rest, err := io.ReadAll(busy); err != nil || !strings.Contains(string(rest), "restarted or removed") {
		t.Errorf("%s, %v", rest, err)
	}
	s.interpreter(http.StatusNotFound, "POST /contexts/"+context.ID+"/restart", "")

	// A kill breaks the responses, also that of code whose kernel is still starting.
	cut, early := s.running(`{`+forever), make(chan error, 1)
	defer cut.Close()
	s.instance().Prints(`d=~/.local/share/jupyter/kernels/slow; mkdir -p $d; echo '{"argv":["sh","-c","touch /tmp/starting; sleep 600"],"language":"slow","display_name":"s"}' >$d/kernel.json`, "")
	go func() {
		res, err := request(s.E2BAPI, execute, strings.NewReader(`{"code":"1","language":"slow"}`), s.headers("E2b-Sandbox-Port", "49999")...)
		if err == nil {
			defer res.Body.Close()
			_, err = io.ReadAll(res.Body)
		}
		early <- err
	}()
	s.instance().Prints("until [ -e /tmp/starting ]; do sleep 0.05; done", "")
	control(s.E2BAPI, http.StatusNoContent, "DELETE /sandboxes/"+s.SandboxID, "")
	if <-early == nil {
		t.Error("the early response looks complete")
	}
	if rest, err := io.ReadAll(cut); err == nil {
		t.Errorf("the response looks complete: %s", rest)
	}
	s.interpreter(http.StatusBadGateway, execute, `{"code":"1"}`, "was not found")
}
