package promtest

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strconv"

	"skerry.internal/internal/testkit/waittest"
)

// Get decodes the data of a response of Prometheus' API.
func (s *Server) Get(path string, query url.Values, data any) error {
	res, err := http.Get(s.URL + path + "?" + query.Encode())
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	var response struct {
		Status, Error string
		Data          json.RawMessage
	}
	if err := json.NewDecoder(res.Body).Decode(&response); err != nil {
		return err
	}
	if response.Status != "success" {
		return fmt.Errorf("%s: %s", response.Status, response.Error)
	}
	return json.Unmarshal(response.Data, data)
}

// Sample is one result of a query.
type Sample struct {
	Labels map[string]string
	Value  float64
}

// Query evaluates an expression now. It leaves out values that are NaN.
func (s *Server) Query(expr string) (out []Sample, err error) {
	var data struct {
		Result []struct {
			Metric map[string]string
			Value  [2]any
		}
	}
	if err := s.Get("/api/v1/query", url.Values{"query": {expr}}, &data); err != nil {
		return nil, err
	}
	for _, r := range data.Result {
		text, _ := r.Value[1].(string)
		v, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return nil, err
		}
		if !math.IsNaN(v) {
			out = append(out, Sample{r.Metric, v})
		}
	}
	return out, nil
}

// Values is Query without the labels.
func (s *Server) Values(expr string) (out []float64, err error) {
	samples, err := s.Query(expr)
	for _, sample := range samples {
		out = append(out, sample.Value)
	}
	return out, err
}

// Await waits until an expression has one sample, with the value want.
func (s *Server) Await(expr string, want float64) {
	s.t.Helper()
	var got []Sample
	var err error
	matched := false
	defer func() {
		if !matched {
			s.t.Logf("%s is %v, %v", expr, got, err)
		}
	}()
	waittest.Until(s.t, fmt.Sprint(expr, " = ", want), func() bool {
		got, err = s.Query(expr)
		matched = len(got) == 1 && got[0].Value == want
		return matched
	})
}

// Rule is the state of a recording or alerting rule.
type Rule struct {
	Name, Type, Health, LastError, State string
}

// Rules returns all rules.
func (s *Server) Rules() (out []Rule) {
	s.t.Helper()
	var data struct{ Groups []struct{ Rules []Rule } }
	if err := s.Get("/api/v1/rules", nil, &data); err != nil {
		s.t.Fatal(err)
	}
	for _, g := range data.Groups {
		out = append(out, g.Rules...)
	}
	return out
}
