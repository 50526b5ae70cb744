package occupancy

import "fmt"

// HostLimit is a limit of the kernel, for the host or the daemon's user, of which each instance takes a part.
type HostLimit struct {
	// Name is what an operator must raise.
	Name        string
	Value, Cost int64
	// Assumed means that Value is the kernel's default, because the daemon cannot read it.
	Assumed bool
}

// Fit returns how many instances it allows. A quarter is left for their work and for other programs.
func (l HostLimit) Fit() int { return int(max((l.Value-l.Value/4)/l.Cost, 1)) }

func (l HostLimit) String() string {
	if l.Assumed {
		return fmt.Sprintf("%s, assumed to be %d unless instances.max is changed", l.Name, l.Value)
	}
	return fmt.Sprintf("%s = %d", l.Name, l.Value)
}

// Fit lowers instances.max to what the host allows, and names the limit that decides.
// If the operator has chosen that number, it overrides assumed limits.
func Fit(configured int, chosen bool, limits []HostLimit) (n int, limitedBy string) {
	n, limitedBy = configured, MaxKey
	for _, l := range limits {
		if l.Fit() < n && !(l.Assumed && chosen) {
			n, limitedBy = l.Fit(), l.String()
		}
	}
	return n, limitedBy
}

// MaxKey is the setting that limits instances if the host does not.
const MaxKey = "instances.max"
