package hostports

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI7InitCopiesOnlyPublicFilesThroughALink(t *testing.T) {
	t.Parallel()
	m, g := devtest.NewMachines(t, "{}"), devtest.StartGateway(t)
	image := m.Load("box", imagetest.Busybox(t))
	for target, copies := range map[string]string{"/public": "1", "/private": "0", "/proc/$!/fd/3": "0"} {
		x := m.Start(&skerryv1.InstanceSpec{Image: image})
		x.Prints("echo '# mine' | tee /public /deleted >/private; chmod 600 /private; exec 3</deleted; rm /deleted; sleep 3000 >&- 2>&- &\n"+
			"ln -sf "+target+" /etc/hosts; cat /etc/hosts", "# mine\n")
		m.D.ForwardTo(x.ID, g.Port+":8000", "--reverse")
		x.Prints("grep -c mine /etc/hosts; cat /public /private; wget -qO- "+gatewayURL, copies+"\n# mine\n# mine\nhello\n")
	}
}
