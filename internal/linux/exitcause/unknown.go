package exitcause

import "fmt"

// UnknownAccount refines BadUser. It has the name that a sandbox's /etc/passwd or /etc/group lacks.
type UnknownAccount struct {
	User  string `json:"user,omitempty"`
	Group string `json:"group,omitempty"`
}

// UnknownAccountOfReleased reads the detail of a released shim or runner, which
// reports the name only as text. It returns the zero value for any other failure.
func UnknownAccountOfReleased(detail string) UnknownAccount {
	var name string
	if _, err := fmt.Sscanf(detail, "there is no user %q", &name); err == nil {
		return UnknownAccount{User: name}
	}
	if _, err := fmt.Sscanf(detail, "there is no group %q", &name); err == nil {
		return UnknownAccount{Group: name}
	}
	return UnknownAccount{}
}
