// Package recipes serves skerry.v1.RecipeService, and reruns recipes.
//
// # Design
//
// A rerun is a fork: a child agent whose workspace starts from the recipe's input, with a copy of
// its environment and image. The command is an ordinary execution of that child, so quotas, pools,
// drains and restarts treat it like any other. Nobody gets the child's token.
//
// The child's record has what the result is compared with, and the runner has the execution, so
// any leader can report the outcome. Only the start is in the leader's memory, because it waits
// for the copy and may have secret variables. A rerun whose leader fails before then is inconclusive.
// A refused start deletes its fork, so only that leader knows the cause.
package recipes
