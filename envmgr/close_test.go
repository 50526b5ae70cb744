package envmgr

import (
	"errors"
	"testing"
	"testing/synctest"
)

// The daemon closes the journal after Close, so no change may be recorded or started later.
func TestCloseWaitsForAChangeThatIsBeingAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var onAccepted func()
		b := newBed(t, func(c *Config) {
			c.Step = func(step string) {
				if step == "change accepted" && onAccepted != nil {
					onAccepted()
				}
			}
		})
		env := b.made("one")
		closed := make(chan struct{})
		onAccepted = func() {
			go func() {
				b.Close()
				close(closed)
			}()
			synctest.Wait()
			select {
			case <-closed:
				t.Error("Close returned before the accepted change had started")
			default:
			}
		}
		rev := b.install(env.ID, "a")
		<-closed

		_, _, err := b.Change(t.Context(), owner, ChangeRequest{Environment: env.ID, Operation: OpInstall, Packages: []string{"b"}})
		if refused, ok := errors.AsType[*Error](err); !ok || refused.Reason != NotReady {
			t.Errorf("a change after Close: %v", err)
		}
		b.restart(b.memory)
		if got := b.ended(rev); got.State != Ready {
			t.Errorf("the next service left the change %s", got.State)
		}
	})
}
