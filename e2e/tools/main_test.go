// Package tools tests the MCP tools, skills and subagents.
package tools

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }
