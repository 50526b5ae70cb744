// Package fleet is a group with no code of its own.
// Its packages keep the links to runners, manage runners and pools, and test whether work fits them.
package fleet
