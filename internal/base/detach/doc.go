// Package detach starts children that the terminal's signals do not reach.
package detach
