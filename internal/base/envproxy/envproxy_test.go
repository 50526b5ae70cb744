package envproxy

import (
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"
)

func TestOnlyLocalTargetsBypassTheProxy(t *testing.T) {
	hostname, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	type direct struct{ onHost, inPod bool }
	targets := map[string]direct{
		strings.ToUpper(hostname):      {true, true},
		"0.0.0.0":                      {true, true},
		"skerry.lab.svc":               {false, true},
		"c-0.c.lab.SVC.cluster.local.": {false, true},
		hostname + ".example":          {},
		"api.svc.example":              {},
		"mysvc":                        {},
		"198.51.100.77":                {},
	}
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, address := range addresses {
		targets[address.(*net.IPNet).IP.String()] = direct{true, true}
	}
	choose := ExceptLocal(http.ProxyURL(&url.URL{Host: "proxy.example"}))
	for host, want := range targets {
		for variable, wantDirect := range map[string]bool{"": want.onHost, "set": want.inPod} {
			t.Setenv("KUBERNETES_SERVICE_HOST", variable)
			proxy, err := choose(&http.Request{URL: &url.URL{Scheme: "https", Host: net.JoinHostPort(host, "7420")}})
			if err != nil || (proxy == nil) != wantDirect {
				t.Errorf("%s with KUBERNETES_SERVICE_HOST=%q: proxy %v, %v", host, variable, proxy, err)
			}
		}
	}
}
