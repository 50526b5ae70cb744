package compat

import "testing"

//skerry:test slow
func TestMain(m *testing.M) { m.Run() }
