package cluster

import "testing"

//skerry:test slow exempt=cold,restarted: its tests start their own daemons in network namespaces, and choose their own faults
func TestMain(m *testing.M) { m.Run() }
