package e2btest

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
)

// Event is a message of a process's stream.
type Event struct {
	Event struct {
		Start *struct{ PID int }
		Data  map[string][]byte
		End   *struct {
			ExitCode int
			Status   string
		}
	}
	Error *struct{ Code, Message string }
}

// StreamHeaders are the names and values that a streaming call needs.
var StreamHeaders = []string{"Content-Type", "application/connect+json", "Accept-Encoding", "identity"}

// Frame returns the body of a streaming call.
func Frame(message string) string {
	return string(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message)))) + message
}

// Command returns the request that the SDKs send for a script.
func Command(script string, envs map[string]string) string {
	body, _ := json.Marshal(map[string]any{"process": map[string]any{"cmd": "/bin/bash", "args": []string{"-l", "-c", script}, "envs": envs}, "stdin": false})
	return string(body)
}

// ReadEvents passes a response's events to handle until that returns false, and closes it.
func ReadEvents(res *http.Response, handle func(Event) bool) error {
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(res.Body)
		return fmt.Errorf("status %d: %s", res.StatusCode, text)
	}
	for head := make([]byte, 5); ; {
		var e Event
		if _, err := io.ReadFull(res.Body, head); err != nil {
			return err
		}
		data, err := io.ReadAll(io.LimitReader(res.Body, int64(binary.BigEndian.Uint32(head[1:]))))
		if err == nil {
			err = json.Unmarshal(data, &e)
		}
		switch {
		case err != nil:
			return err
		case e.Error != nil:
			return fmt.Errorf("%s: %s", e.Error.Code, e.Error.Message)
		case head[0]&2 != 0:
			_, err = io.Copy(io.Discard, res.Body)
			return err
		case !handle(e):
			return nil
		}
	}
}
