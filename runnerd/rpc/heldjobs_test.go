package rpc

import (
	"testing"

	"skerry.internal/npu/manifest"
)

func TestAPinnedAssetCountsByItsPresence(t *testing.T) {
	at := func(host string) string {
		return manifestDigest(manifest.Workload{Assets: []manifest.Asset{{Name: "weights", SHA256: "ab", Host: host}}})
	}
	if at("/a") != at("/b") {
		t.Error("another path changes the digest")
	}
	if at("/a") == at("") {
		t.Error("the removal of the asset keeps the digest")
	}
}
