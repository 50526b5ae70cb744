package devtest

import (
	"os"
	"testing"
)

//skerry:test slow
func TestMain(m *testing.M) { os.Exit(Main(m)) }
