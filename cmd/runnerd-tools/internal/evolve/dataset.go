package evolve

import (
	"bytes"
	"cmp"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"unicode/utf8"

	"skerry.internal/internal/format/textfile"
	"skerry.internal/proto/problem"
)

// dataset scores predictions. The targets of the shards never leave this process.
type dataset struct {
	*spec
	run     executor
	header  []string
	target  int
	heldOut [][]string
	train   [][]string
}

func newDataset(s *spec, run executor) (*dataset, error) {
	table, err := readTable(s.Input)
	if err != nil {
		return nil, err
	}
	d, rows := &dataset{spec: s, run: run, header: table[0]}, table[1:]
	if err := d.findTarget(rows); err != nil {
		return nil, err
	}
	_, shards := s.shards(test)
	held := shards * int(s.Split.ShardRows)
	train := cmp.Or(int(s.Split.TrainRows), max(1, len(rows)-held))
	if held+train > len(rows) {
		return nil, problem.Invalid("split", "lower shardRows or trainRows", "needs %d rows for shards and %d for training, but the data set has %d", held, train, len(rows))
	}
	rand.New(rand.NewPCG(uint64(s.Split.Seed), 0)).Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
	d.heldOut, d.train = rows[:held], rows[held:held+train]
	return d, nil
}

func readTable(data []byte) ([][]string, error) {
	const remedy = "use a comma-separated UTF-8 file with the header on its first line, a target column and at least one other"
	data, err := textfile.Decode(data)
	if err != nil || !utf8.Valid(data) {
		return nil, problem.Invalid("datasetPath", remedy, "is not UTF-8 text")
	}
	if !bytes.Contains(data, []byte("\n")) {
		data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	}
	var first error
	for _, delimiter := range ",;\t" {
		table, err := parseTable(data, delimiter)
		if err == nil {
			return table, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, problem.Invalid("datasetPath", remedy, "%v", first)
}

// parseTable trims cells and skips empty rows.
func parseTable(data []byte, delimiter rune) (table [][]string, err error) {
	r := csv.NewReader(bytes.NewReader(data))
	r.Comma, r.FieldsPerRecord, r.TrimLeadingSpace = delimiter, -1, delimiter != '\t'
	var row []string
	for row, err = r.Read(); err == nil; row, err = r.Read() {
		for i := range row {
			row[i] = strings.TrimSpace(row[i])
		}
		if strings.Join(row, "") == "" {
			continue
		}
		if table = append(table, row); len(row) != len(table[0]) {
			line, _ := r.FieldPos(0)
			return nil, fmt.Errorf("line %d has %d columns, but the first has %d", line, len(row), len(table[0]))
		}
	}
	if !errors.Is(err, io.EOF) {
		return nil, err
	}
	if len(table) < 2 || len(table[0]) < 2 {
		return nil, errors.New("has fewer than two rows or columns")
	}
	return table, nil
}

func (d *dataset) findTarget(rows [][]string) error {
	isTarget := func(name string) bool { return name == strings.TrimSpace(d.TargetColumn) }
	d.target = slices.IndexFunc(d.header, isTarget)
	if d.target < 0 || slices.ContainsFunc(d.header[d.target+1:], isTarget) {
		return problem.Invalid("targetColumn", fmt.Sprintf("the columns are %.500s", strings.Join(d.header, ", ")), "%q must name exactly one column", d.TargetColumn)
	}
	for i, row := range rows {
		if row[d.target] == "" {
			return problem.Invalid("targetColumn", "remove the row", "data row %d has no target", i+1)
		}
		if _, ok := number(row[d.target]); !ok && d.Metric != "accuracy" && d.Metric != "seconds" {
			return problem.Invalid("targetColumn", "write numbers as 1234.5, remove the row, or use the metric accuracy", "data row %d has %.40q, which is not a number", i+1, row[d.target])
		}
	}
	return nil
}

// csv encodes rows with the header, leaving out the column omit if there is one.
func (d *dataset) csv(rows [][]string, omit int) []byte {
	var out bytes.Buffer
	w := csv.NewWriter(&out)
	for _, row := range append([][]string{d.header}, rows...) {
		if omit >= 0 {
			row = slices.Concat(row[:omit], row[omit+1:])
		}
		if len(row) == 1 && row[0] == "" {
			out.WriteString(`""`) // readers skip an empty line
		}
		_ = w.Write(row) // a Buffer cannot fail
		w.Flush()
	}
	return out.Bytes()
}

func (d *dataset) score(ctx context.Context, source string, st stage) (score, error) {
	from, to := d.shards(st)
	rows := d.heldOut[from*int(d.Split.ShardRows) : to*int(d.Split.ShardRows)]
	out, err := d.run(ctx, job{map[string][]byte{"driver.py": driver, "candidate.py": []byte(source),
		"train.csv": d.csv(d.train, -1), "test.csv": d.csv(rows, d.target)}, "python3 driver.py predict"})
	if err != nil {
		return score{}, err
	}
	return d.assess(out, rows), nil
}

func (d *dataset) assess(out outcome, rows [][]string) score {
	var predicted, actual []string
	if json.Unmarshal(out.result, &predicted) != nil {
		return invalid("no predictions: %s", out.log)
	}
	if len(predicted) != len(rows) {
		return invalid("%d predictions for %d rows", len(predicted), len(rows))
	}
	for _, row := range rows {
		actual = append(actual, row[d.target])
	}
	metric, err := measure(d.Metric, predicted, actual, out.seconds)
	if err != nil {
		return invalid("%v", err)
	}
	if d.Normalize == "relative_to_baseline" && d.Baseline == 0 {
		if metric <= 0 {
			return invalid("relative_to_baseline needs a positive baseline, but %s is %g", d.Metric, metric)
		}
		d.Baseline = metric
	}
	return score{Valid: true, Value: d.normalize(metric), Metric: metric, Feedback: fmt.Sprintf("%s = %.6g", d.Metric, metric)}
}

func (d *dataset) damage(context.Context) (string, string, error) {
	if d.Metric == "seconds" { // a constant predictor would be faster, not worse
		return d.Start + "\n__import__('time').sleep(5)\n", "delayed copy", nil
	}
	return "import csv\ndef train_and_predict(train, test):\n    return [0] * (len(list(csv.reader(open(test, encoding='utf-8')))) - 1)\n", "constant predictor", nil
}

func (d *dataset) contract() string {
	return fmt.Sprintf("Write a Python module that defines train_and_predict(train_path, test_path). Both are CSV files; the second lacks the column %q. "+
		"Return one prediction per test row, in order. The goal is to %s %s. The training file has %d rows and begins:\n%.2000s",
		d.TargetColumn, d.Direction, d.Metric, len(d.train), d.csv(d.train[:min(3, len(d.train))], -1))
}
