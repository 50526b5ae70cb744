package compat

import "testing"

//skerry:test slow exempt=cold,restarted: its tests start and replace the daemons of several releases themselves
func TestMain(m *testing.M) { m.Run() }
