// Package clients tests Skerry with other SDKs, harnesses and proxies.
package clients

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }
