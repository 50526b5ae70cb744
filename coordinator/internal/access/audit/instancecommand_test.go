package audit

import (
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAStartRecordsItsCommands(t *testing.T) {
	for want, spec := range map[string]*skerryv1.InstanceSpec{
		"": nil,
		"serve -v CMD ready": {
			Main:        &skerryv1.MainProcess{Entrypoint: []string{"serve"}, Cmd: []string{"-v"}},
			HealthCheck: &skerryv1.HealthCheck{Test: []string{"CMD", "ready"}},
		},
	} {
		e := entry{record: &skerryv1.AuditRecord{}, command: commandOf(&skerryv1.StartInstanceRequest{Spec: spec})}
		if got := e.masked().Command; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
