// Package pstable formats an instance's processes for docker top. Docker passes the client's
// options to the host's ps. This package knows the common ones, and refuses the rest.
package pstable

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The columns of ps -e, -ef, ax and aux.
const (
	plainColumns = "pid,tty=TTY,time,comm=CMD"
	fullColumns  = "user=UID,pid,ppid,c,stime,tty=TTY,time,cmd"
	bsdColumns   = "pid,tty=TTY,stat,bsdtime,args"
	userColumns  = "user,pid,pcpu,pmem,vsz,rss,tty=TTY,stat,stime=START,bsdtime,args"
)

// Format is a choice of columns.
type Format struct{ columns []column }

// Parse reads options of ps. It accepts none that selects only some of a container's processes.
func Parse(args string) (Format, error) {
	var preset string
	var chosen []string
	words := strings.Fields(cmp.Or(args, "-ef"))
	for i := 0; i < len(words); i++ {
		word, dashed := strings.CutPrefix(words[i], "-")
		flags, list, hasList := strings.Cut(word, "o")
		bsd := !dashed || strings.Contains(flags, "x")
		switch {
		case bsd && strings.Trim(flags, "auxw") != "", !bsd && strings.Trim(flags, "aeAfw") != "":
			return Format{}, protocol.Unsupported(fmt.Sprintf("the ps option %.64q", words[i]), "use -ef, aux or -o COLUMNS")
		case strings.Contains(flags, "u"):
			preset = userColumns
		case strings.Contains(flags, "f"):
			preset = fullColumns
		case bsd:
			preset = cmp.Or(preset, bsdColumns)
		}
		if hasList && list == "" && i+1 < len(words) {
			i++
			list = words[i]
		}
		if hasList {
			chosen = append(chosen, list)
		}
	}
	if len(chosen) > 0 {
		return parseColumns(strings.Join(chosen, ","))
	}
	return parseColumns(cmp.Or(preset, plainColumns))
}

func parseColumns(list string) (f Format, _ error) {
	known := columns()
	for item := range strings.SplitSeq(list, ",") {
		name, title, _ := strings.Cut(item, "=")
		c, ok := known[name]
		if !ok {
			return f, protocol.Unsupported(fmt.Sprintf("the ps column %.64q", name), "use "+strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		}
		c.title = cmp.Or(title, c.title)
		f.columns = append(f.columns, c)
	}
	return f, nil
}

// Table formats a list at a time.
func (f Format) Table(list *skerryv1.ListInstanceProcessesResponse, now time.Time) container.TopResponse {
	table := container.TopResponse{Processes: make([][]string, len(list.Processes))}
	for _, c := range f.columns {
		table.Titles = append(table.Titles, c.title)
		for i, p := range list.Processes {
			table.Processes[i] = append(table.Processes[i], fmt.Sprint(c.value(process{p, now, list.MemoryLimitBytes})))
		}
	}
	return table
}
