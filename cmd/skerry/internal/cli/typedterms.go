package cli

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"skerry.internal/cmd/skerry/internal/display"
)

// spellings has, for each API field that is not named like its flag, the flags and arguments that can set it.
var spellings = map[string]string{
	"agent": "agent NAME", "allowedCommands": "allow-command allow-command-glob", "allowedDomains": "allow-domain",
	"approvalTools": "require-approval", "artifact": "NAME", "baseVersionId": "base", "before": "REVISION", "after": "after REVISION", "clusterId": "FILE", "conflict": "overwrite",
	"configPath": "config", "content": "LOCAL TEXT", "data": "LOCAL ARCHIVE", "deniedTools": "deny-tool", "environmentId": "env ENV", "executionId": "execution ID EXECUTION",
	"fileLimit": "limit", "fileState": "files", "firstDay": "from", "idempotencyKey": "idempotency-key key", "intervalS": "every", "keepSnapshots": "keep",
	"hosts": "allow-host add-host", "instanceId": "instance ID", "aliases": "alias", "main": "entrypoint COMMAND", "cmd": "COMMAND",
	"healthCheck": "health-cmd", "intervalMs": "health-interval", "timeoutMs": "health-timeout", "retries": "health-retries",
	"startPeriodMs": "health-start-period", "startIntervalMs": "health-start-interval",
	"lastDay": "through", "mappings": "SOURCE_WS", "migrateTo": "to", "name": "name NAME SKILL", "networkPolicies": "network", "newString": "new", "npu": "npu chips",
	"oldString": "old", "pageToken": "page", "parameters": "set-parameter", "path": "path PATH REMOTE", "program": "PROG", "quota": "project agent",
	"policy": "policy tool deny-tool require-approval", "replaceAll": "all", "role": "ROLE admin runner",
	"runner": "runner RUNNER NAME", "runners": "runner-scope", "runnerSelector": "runner-label", "scriptPath": "script", "selector": "label", "source": "SOURCE_WS",
	"sourceBranch": "branch", "sourceSnapshot": "snapshot", "subject": "agent runner admin NAME", "target": "to TARGET_WS", "undoS": "undo-period",
}

var (
	wordStart  = regexp.MustCompile(`[A-Z]`)
	unitSuffix = regexp.MustCompile(`-(s|ms|bytes|id)$`)
	listIndex  = regexp.MustCompile(`\[[^\]]*\]`)
	useWord    = regexp.MustCompile(`(--[a-z-]+ )?\b[A-Z][A-Z_]+\b`)
)

// typedAs returns the flag or argument of cmd that sets an API field, such as --timeout for
// options.timeoutS, or "". It prefers flags that were typed, then an argument.
func typedAs(cmd *cobra.Command, field string) string {
	for _, name := range slices.Backward(strings.Split(listIndex.ReplaceAllString(field, ""), ".")) {
		var typed []string
		var argument, unused string
		for _, spelling := range spellingsOf(name) {
			switch flag := cmd.Flags().Lookup(spelling); {
			case flag != nil && flag.Changed:
				typed = append(typed, "--"+spelling)
			case flag != nil:
				unused = cmp.Or(unused, "--"+spelling)
			case slices.Contains(useWord.FindAllString(cmd.Use, -1), spelling):
				argument = cmp.Or(argument, spelling)
			}
		}
		if found := cmp.Or(strings.Join(typed, " or "), argument, unused); found != "" {
			return found
		}
	}
	return ""
}

// describeField is typedAs with the place inside the value: a list's position from 1, or a JSON pointer.
// It returns "" for a field such as requirements.txt:3, which is in a file.
func describeField(cmd *cobra.Command, field string) string {
	field, pointer, inJSON := strings.Cut(field, "/")
	typed := typedAs(cmd, field)
	if typed == "" || strings.Contains(field, ":") || inJSON && field != "configPath" {
		return ""
	}
	if index, err := strconv.Atoi(strings.Trim(listIndex.FindString(field), "[]")); err == nil {
		typed += fmt.Sprintf(" #%d", index+1)
	}
	if inJSON {
		typed += " at /" + pointer
	}
	return typed
}

// argumentFor returns what was typed for a word of cmd's usage line, if the line leaves no doubt.
func argumentFor(cmd *cobra.Command, word string) (string, bool) {
	words := slices.DeleteFunc(useWord.FindAllString(cmd.Use, -1), func(w string) bool { return strings.HasPrefix(w, "--") })
	args, i := cmd.Flags().Args(), slices.Index(words, word)
	if i < 0 || i >= len(args) || slices.Contains(words[i+1:], word) || strings.Contains(cmd.Use, "...") && len(args) > 1 || word == "COMMAND" {
		return "", false
	}
	return args[i], true
}

func spellingsOf(name string) []string {
	if known, ok := spellings[name]; ok {
		return strings.Fields(known)
	}
	words := strings.ToLower(wordStart.ReplaceAllString(name, "-$0"))
	bare := unitSuffix.ReplaceAllString(words, "")
	one := strings.TrimSuffix(bare, "s")
	all := slices.Compact([]string{words, bare, one, strings.ToUpper(one), strings.ToUpper(strings.ReplaceAll(words, "-", "_"))})
	if strings.HasSuffix(words, "-id") {
		all = append(all, "ID")
	}
	return all
}

// mention matches quoted text, which is left alone, and the ways in which the API's messages name a field.
var mention = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|(?:\b(?:set|omit|only with|one with) [a-z]\w*(?:\.\w+)?| options\.[a-z]\w*| [a-z]+[A-Z]\w*)(?: \(--[a-z-]+\))?`)

var phrases = strings.NewReplacer("use nextPageToken from", "use the page token from", "use nextPageToken", "use the printed page token",
	"pass nextPageToken", "pass the printed page token", "that History shows", "that skerry workspace history shows", "run_npu_job with list_workloads, or ", "",
	"if at is empty", "without --at", "afterMs and at", "--after and --at",
	"name another user, or change", "name another user, such as with --user root, or change")

// unspelled replaces the prefix of a field that the command has no flag or argument for.
var unspelled = map[string]string{"instanceId": "", "header.instanceId": "", "onlySignal": "", "spec.image": "image: "}

// prefixFor returns what replaces the field's name before a message. A message that has the ID needs nothing.
func prefixFor(cmd *cobra.Command, typed, text string) string {
	value, isArgument := argumentFor(cmd, typed)
	named := isArgument && (strings.Contains(text, fmt.Sprintf("%.64q", value)) || strings.Contains(text, " "+value+" "))
	switch {
	case isArgument && !named:
		return fmt.Sprintf("%s %.64q: ", typed, value)
	case named && typed == "ID":
		return ""
	}
	return typed + ": "
}

// inTypedTerms rewrites an error about field so that it names the flags and arguments of cmd.
func inTypedTerms(cmd *cobra.Command, text, field string) string {
	if typed := describeField(cmd, field); typed != "" {
		text = strings.Replace(text, field+": ", prefixFor(cmd, typed, text), 1)
	} else if plain, ok := unspelled[field]; ok {
		text = strings.Replace(text, field+": ", plain, 1)
	}
	return display.WithUnits(mention.ReplaceAllStringFunc(phrases.Replace(text), func(m string) string {
		named, _, _ := strings.Cut(m, " (--") // a message can give the flag too
		start := strings.LastIndex(named, " ") + 1
		name := named[start:]
		own := m[0] == '"' || slices.ContainsFunc(cmd.Flags().Args(), func(arg string) bool { return strings.Contains(arg, name) })
		if flag := typedAs(cmd, name); !own && strings.HasPrefix(flag, "--") {
			return named[:start] + flag
		}
		return m
	}))
}
