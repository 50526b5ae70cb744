package console

import (
	"cmp"
	"fmt"
	"mime"
	"net/http"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"skerry.internal/internal/api/usagecsv"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type usageData struct {
	Usage  *skerryv1.GetUsageResponse
	Charts []chart
	// Rows is a page of Usage's rows, largest first.
	Rows   []*skerryv1.UsageRow
	Next   string
	Quotas []*skerryv1.QuotaStatus
	// MoreQuotas counts those that are not shown.
	MoreQuotas int
}

// chart has one bar for each day that used something, in a box 100 high.
type chart struct {
	Title, Total, Peak string
	Bars               []bar
}

type bar struct {
	Day, Value string
	X, Y       int
}

func getUsage(v *visit, daily bool) (*skerryv1.GetUsageResponse, error) {
	return call(v, v.api.usage.GetUsage, &skerryv1.GetUsageRequest{FirstDay: v.Query("from"), LastDay: v.Query("to"), By: v.Query("by"),
		Project: strings.TrimSpace(v.Query("project")), Agent: strings.TrimSpace(v.Query("agent")), Daily: daily})
}

// usageCSV sends all rows of the page, as skerry usage --csv prints them.
func usageCSV(w http.ResponseWriter, v *visit) error {
	usage, err := getUsage(v, v.Query("daily") != "")
	if err != nil {
		return err
	}
	name := "usage-" + usage.FirstDay + "-to-" + usage.LastDay
	if v.Query("daily") != "" {
		name += "-daily"
	}
	if len(usage.UnreachableRunners) > 0 {
		name += "-incomplete"
	}
	w.Header().Set("Content-Type", "text/csv; charset=utf-8")
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name + ".csv"}))
	_ = usagecsv.Write(w, usage) // it fails only if the browser has gone
	return nil
}

func usagePage(v *visit) (any, error) {
	usage, err := getUsage(v, false)
	if err != nil {
		return nil, err
	}
	quotas, err := call(v, v.api.usage.ListQuotas, &skerryv1.ListQuotasRequest{})
	if err != nil {
		return nil, err
	}
	type amounts = *skerryv1.UsageAmounts
	d := usageData{Usage: usage, Charts: []chart{
		chartOf("CPU hours", usage, amounts.GetCpuHours, hours),
		chartOf("Device hours", usage, amounts.GetDeviceHours, hours),
		chartOf("Memory, GiB hours", usage, amounts.GetMemoryGibHours, hours),
		chartOf("Storage", usage, func(a amounts) float64 { return float64(a.GetStorageBytes()) }, func(n float64) string { return humanize.IBytes(uint64(n)) }),
	}}
	slices.SortStableFunc(quotas.Quotas, func(a, b *skerryv1.QuotaStatus) int { return cmp.Compare(len(b.Exceeded), len(a.Exceeded)) })
	d.Quotas = quotas.Quotas[:min(len(quotas.Quotas), rowsPerPage)]
	d.MoreQuotas = len(quotas.Quotas) - len(d.Quotas)
	slices.SortStableFunc(usage.Rows, func(a, b *skerryv1.UsageRow) int {
		return cmp.Or(cmp.Compare(b.Used.GetDeviceHours(), a.Used.GetDeviceHours()), cmp.Compare(b.Used.GetCpuHours(), a.Used.GetCpuHours()))
	})
	d.Rows, d.Next, err = pageOf(v, usage.Rows, rowsPerPage)
	return d, err
}

func chartOf(title string, usage *skerryv1.GetUsageResponse, value func(*skerryv1.UsageAmounts) float64, format func(float64) string) chart {
	peak := 0.0
	for _, day := range usage.Days {
		peak = max(peak, value(day.Used))
	}
	c := chart{Title: title, Total: format(value(usage.Total)), Peak: format(peak)}
	for i, day := range usage.Days {
		if n := value(day.Used); n > 0 {
			c.Bars = append(c.Bars, bar{day.Day, format(n), i, 100 - max(int(100*n/peak), 1)})
		}
	}
	return c
}

func hours(n float64) string {
	switch {
	case n == 0:
		return "0"
	case n < 0.01:
		return "<0.01"
	case n < 100:
		return fmt.Sprintf("%.2f", n)
	}
	return humanize.Comma(int64(n + 0.5))
}
