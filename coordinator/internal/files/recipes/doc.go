// Package recipes serves skerry.v1.RecipeService, and reruns recipes.
//
// # Design
//
// A rerun is a fork: a child agent whose workspace starts from the recipe's input, with a copy of
// its environment and image. The command is an ordinary execution of that child, so quotas, pools,
// drains and restarts treat it like any other. Nobody gets the child's token.
//
// The child's record has what the result is compared with, and the runner has the execution, so
// any leader can report the outcome. The start waits for the copy, so the record has it too, and
// the next leader resumes it. The caller's variables may be secret, so they are not stored, and a
// start that needs them is then refused. A refusal deletes the fork, and stays in the parent's record.
//
// A rerun from the sources starts with an empty fork, which has every step's environment and image.
// The leader works through chain.Plan, and stores its progress in the child's record after each
// action. Commands have idempotency keys, and each copy of files names the snapshot that it starts
// from, so the next leader repeats the last action and continues. Only the caller's variables are
// not stored. The rerun continues after a step that differs, because the result may not depend on it.
package recipes
