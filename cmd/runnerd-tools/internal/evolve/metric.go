package evolve

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

func finite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }

func number(text string) (float64, bool) {
	x, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	return x, err == nil && finite(x)
}

// measure computes a metric over equally many predictions and targets.
func measure(metric string, predicted, actual []string, seconds float64) (float64, error) {
	switch metric {
	case "seconds":
		return seconds, nil
	case "accuracy":
		return accuracy(predicted, actual), nil
	}
	var absolute, squared, mean, spread float64
	for i := range actual {
		p, ok := number(predicted[i])
		if !ok {
			return 0, fmt.Errorf("prediction %d is %.40q, which is not a finite number", i+1, predicted[i])
		}
		a, _ := number(actual[i])
		absolute, squared = absolute+math.Abs(p-a), squared+(p-a)*(p-a)
		delta := a - mean // Welford's algorithm
		mean += delta / float64(i+1)
		spread += delta * (a - mean)
	}
	n := float64(len(actual))
	value := map[string]float64{"mae": absolute / n, "rmse": math.Sqrt(squared / n), "r2": 1 - squared/spread}[metric]
	if !finite(value) {
		return 0, fmt.Errorf("%s is not finite for these predictions and targets", metric)
	}
	return value, nil
}

// accuracy treats 1 and 1.0, and TRUE and True, as equal, because libraries convert labels.
func accuracy(predicted, actual []string) float64 {
	label := func(text string) any {
		if x, ok := number(text); ok {
			return x
		}
		if text = strings.TrimSpace(text); strings.EqualFold(text, "true") || strings.EqualFold(text, "false") {
			return strings.ToLower(text)
		}
		return text
	}
	right := 0
	for i := range actual {
		if label(predicted[i]) == label(actual[i]) {
			right++
		}
	}
	return float64(right) / float64(len(actual))
}

// normalize maps a metric to a score from 0 to 1, where higher is better.
func (s *spec) normalize(metric float64) float64 {
	metric = max(metric, 0)
	share := min(metric, 1)
	switch s.Normalize {
	case "reciprocal":
		return 1 / (1 + metric)
	case "relative_to_baseline":
		share = metric / (metric + s.Baseline)
	}
	if s.Direction == "minimize" {
		return 1 - share
	}
	return share
}
