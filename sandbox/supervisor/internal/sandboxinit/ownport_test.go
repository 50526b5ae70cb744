package sandboxinit

import (
	"slices"
	"strings"
	"testing"
)

const tcpTable = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000  1000        0 4711 1
   1: 0100007F:1F90 0100007F:9C40 01 00000000:00000000 00:00000000 00000000  1000        0 4712 1
   2: 00000000:0016 00000000:0000 0A 00000000:00000000 00:00000000 00000000 65534        0 4713 1
`

func FuzzListenersOn(f *testing.F) {
	if got := listenersOn(tcpTable, 8080); !slices.Equal(got, []listener{{"1000", "4711"}}) {
		f.Errorf("got %v", got)
	}
	f.Add(tcpTable, uint16(22))
	f.Fuzz(func(t *testing.T, table string, port uint16) {
		if got := listenersOn(table, port); len(got) > strings.Count(table, "0A") {
			t.Errorf("got %v", got)
		}
	})
}
