package model

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
)

const (
	maxStreamBytes = 64 << 20
	maxLineBytes   = 32 << 20
)

var errMalformed = errors.New("the reply is malformed or too large")

// chunk is one event of a streamed chat completion.
type chunk struct {
	Choices []struct {
		Index        count
		FinishReason looseString `json:"finish_reason"`
		Delta        struct {
			Content, Refusal looseString
			ToolCalls        []callDelta `json:"tool_calls"`
			ReasoningContent string      `json:"reasoning_content"`
			Reasoning        string      // newer vLLM, Ollama and OpenRouter, which do not need it back
		}
	}
	Usage tokenCounts
	Error *looseString
}

type callDelta struct {
	Index    count
	ID       looseString
	Function struct{ Name, Arguments looseString }
}

type tokenCounts struct {
	Prompt     count `json:"prompt_tokens"`
	Completion count `json:"completion_tokens"`
	Total      count `json:"total_tokens"`
}

// looseString is a string. A value of another type, such as arguments in an object, becomes its JSON text.
type looseString string

func (s *looseString) UnmarshalJSON(data []byte) error {
	if data[0] == '"' || string(data) == "null" {
		return json.Unmarshal(data, (*string)(s))
	}
	*s = looseString(data)
	return nil
}

// count is an integer that may be quoted or have a fraction. Any other value is zero.
type count int64

func (c *count) UnmarshalJSON(data []byte) error {
	number, _ := strconv.ParseFloat(string(bytes.Trim(data, `"`)), 64)
	*c = count(number)
	return nil
}

// readChunks calls add for each complete server-sent event, until [DONE] or the end of the stream.
func readChunks(r io.Reader, add func(chunk) error) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLineBytes)
	var data []byte
	for size := 0; lines.Scan(); {
		value, isData := bytes.CutPrefix(lines.Bytes(), []byte("data:"))
		switch {
		case isData:
			size += len(value) + 1
			if size > maxStreamBytes {
				return errMalformed
			}
			data = append(data, bytes.TrimPrefix(value, []byte(" "))...)
			data = append(data, '\n')
		case len(value) > 0 || len(data) == 0: // a comment, another field or a spare blank line
		case bytes.HasPrefix(data, []byte("[DONE]")):
			return nil
		default:
			c, err := parseChunk(data)
			if err != nil {
				return err
			}
			if err := add(c); err != nil {
				return err
			}
			data = data[:0]
		}
	}
	return lines.Err()
}

// parseChunk ignores a field of an unexpected type, because servers differ in the optional ones.
func parseChunk(data []byte) (chunk, error) {
	var c chunk
	err := json.Unmarshal(data, &c)
	if err != nil && !errors.As(err, new(*json.UnmarshalTypeError)) {
		return chunk{}, err
	}
	if c.Error != nil {
		return chunk{}, fmt.Errorf("received error while streaming: %s", *c.Error)
	}
	return c, nil
}
