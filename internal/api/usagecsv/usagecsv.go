// Package usagecsv writes usage as CSV, for the CLI and the console.
package usagecsv

import (
	"encoding/csv"
	"fmt"
	"io"
	"strconv"

	"skerry.internal/internal/format/termtext"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Write writes a header and the rows of res.
func Write(w io.Writer, res *skerryv1.GetUsageResponse) error {
	number := func(h float64) string { return strconv.FormatFloat(h, 'f', 6, 64) }
	rows := [][]string{{"first_day", "last_day", "project", "agent", "cpu_hours", "memory_gib_hours", "device_hours", "storage_bytes", "executions"}}
	for _, r := range res.Rows {
		first, last, u := res.FirstDay, res.LastDay, r.GetUsed()
		if r.Day != "" {
			first, last = r.Day, r.Day
		}
		rows = append(rows, []string{first, last, textCell(r.Project), textCell(r.Agent), number(u.GetCpuHours()), number(u.GetMemoryGibHours()),
			number(u.GetDeviceHours()), fmt.Sprint(u.GetStorageBytes()), fmt.Sprint(u.GetExecutions())})
	}
	return csv.NewWriter(w).WriteAll(rows)
}

// textCell marks text with an apostrophe if a spreadsheet could read it as a formula, a
// number or a date.
func textCell(text string) string {
	text = termtext.OneLine(text)
	if text == "" || text[0] == '(' || text[0] >= 'a' && text[0] <= 'z' {
		return text
	}
	return "'" + text
}
