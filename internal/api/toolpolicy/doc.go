// Package toolpolicy evaluates the tool policies of a token.
//
// A token stores only its own policy, and a call must pass those of all its ancestors. No
// comparison of patterns is needed to keep a child narrower.
package toolpolicy
